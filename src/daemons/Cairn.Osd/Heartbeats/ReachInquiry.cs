using Cairn.Messaging.Wire;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// Finds out whether peers can connect to this OSD, by asking them to try. Behind a firewall, an OSD may hear its peers and not be heard by
/// them. Without this question it would boot again each time that it is marked down, and each time its clients would wait until its silence
/// is noticed.
/// </summary>
internal sealed class ReachInquiry(int asked)
{
    private readonly TaskCompletionSource<bool> _isReached = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _notReached;

    public void Add(Reach reach)
    {
        if (reach == Reach.Reached || (reach == Reach.NotReached && Interlocked.Increment(ref _notReached) == asked))
        {
            _isReached.TrySetResult(reach == Reach.Reached);
        }
    }

    /// <returns>
    /// False only if some peers have tried, and all of these in vain. An OSD without peers, or one that has lost them, must not wait for an
    /// answer.
    /// </returns>
    public async Task<bool> IsReachedAsync(TimeSpan patience, TimeProvider time, CancellationToken cancellationToken)
    {
        try
        {
            return asked == 0 || await _isReached.Task.WaitAsync(patience, time, cancellationToken);
        }
        catch (TimeoutException)
        {
            return Volatile.Read(ref _notReached) == 0;
        }
    }
}
