using Cairn.Messaging.Wire;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// Determines whether peers can connect to this OSD by asking them to try. Behind a firewall, an OSD may reach its
/// peers while they cannot reach it. Without this check, it would boot again every time it is marked down, and each
/// time its clients would block until the failure is detected.
/// </summary>
internal sealed class ReachabilityCheck(int peerCount)
{
    private readonly TaskCompletionSource<bool> _isReachable = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _failures;

    /// <summary>Records one peer's attempt. One success decides the check, and so do failures of all peers.</summary>
    public void RecordResult(DialBackResult reach)
    {
        if (reach == DialBackResult.Reachable)
        {
            _isReachable.TrySetResult(true);
        }
        else if (reach == DialBackResult.Unreachable)
        {
            int failures = Interlocked.Increment(ref _failures);
            if (failures == peerCount)
            {
                _isReachable.TrySetResult(false);
            }
        }
    }

    /// <returns>
    /// False only if at least one peer tried and all that tried failed. An OSD that has no peers, or has lost them,
    /// must not wait for a reply.
    /// </returns>
    public async Task<bool> IsReachableAsync(TimeSpan timeout, TimeProvider time, CancellationToken cancellationToken)
    {
        if (peerCount == 0)
        {
            return true;
        }

        try
        {
            return await _isReachable.Task.WaitAsync(timeout, time, cancellationToken);
        }
        catch (TimeoutException)
        {
            return Volatile.Read(ref _failures) == 0;
        }
    }
}
