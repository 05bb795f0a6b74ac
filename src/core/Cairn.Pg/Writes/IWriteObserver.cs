using Cairn.Objects;

namespace Cairn.Pg.Writes;

/// <summary>Observes the progress of the primary's writes.</summary>
internal interface IWriteObserver
{
    /// <summary>Called when the write has been logged and is being sent to the replicas.</summary>
    void OnLogged(ObjectId id);

    /// <summary>Called when every replica has the write and the client has been sent its reply.</summary>
    void OnCommitted(ObjectId id);

    /// <summary>Called after each round of commits, even an empty one, for work that waits on several writes.</summary>
    void OnCommitsProcessed();

    /// <summary>
    /// Called when the interval ends before the write is committed. The next interval's log may or may not contain it.
    /// </summary>
    void OnInterrupted(InFlightWrite write);

    /// <summary>
    /// Called when a replica has become full. Writes that are waiting for an object to be recovered there can now be
    /// rejected immediately.
    /// </summary>
    void OnReplicaFull();
}
