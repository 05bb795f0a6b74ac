namespace Cairn.Buckets.Events;

/// <summary>The part of a process that delivers events. Its methods must be thread-safe, and must not block.</summary>
public interface IEventListener
{
    /// <summary>Returns whether the backlog of a bucket for an endpoint is below its limit.</summary>
    bool HasRoom(BucketRecord bucket, string endpoint);

    /// <summary>Is called after a commit has stored events.</summary>
    void OnRecorded(EventBatch batch);

    /// <summary>
    /// Is called after a deletion has been committed without its events, because the cluster is full.
    /// </summary>
    void OnOmitted(EventBatch batch);
}
