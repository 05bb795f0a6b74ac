using Cairn.Monitor.Feeds;

namespace Cairn.Monitor.Raft;

/// <summary>
/// Advances the cluster time from entry to entry, across leader changes. See <see cref="State.MonitorState.ClockMs"/>.
/// </summary>
/// <remarks>
/// Each monitor uses its monotonic clock to measure the time since it learned of an entry, so a new leader continues
/// where the previous one left off, at most slightly behind. An incorrect or corrected wall clock cannot make the time
/// jump, which could otherwise expire a one-hour blocklist entry immediately.
/// </remarks>
internal sealed class ClusterClock(StateFeed feed, TimeProvider time)
{
    private readonly Lock _gate = new();
    private (long ClockMs, long SeenAt) _anchor;

    /// <summary>The wall clock time, used for display in events and map timestamps.</summary>
    public long WallMs => time.GetUtcNow().ToUnixTimeMilliseconds();

    public TimeProvider Time => time;

    public long NowMs
    {
        get
        {
            lock (_gate)
            {
                Synchronize();
                return _anchor.ClockMs == 0 ? WallMs : ExtrapolatedMs; // At 0, this entry creates the cluster.
            }
        }
    }

    private long ExtrapolatedMs => _anchor.ClockMs + (long)time.GetElapsedTime(_anchor.SeenAt).TotalMilliseconds;

    /// <summary>
    /// Records the time of an entry that was just applied. Doing this later would make the clock lag.
    /// </summary>
    public void OnEntryApplied()
    {
        lock (_gate)
        {
            Synchronize();
        }
    }

    // The clock only moves forward. The leader's own entries are applied slightly later than their timestamps, and have
    // no effect.
    private void Synchronize()
    {
        long clockMs = feed.State.ClockMs;
        if (clockMs > 0 && (_anchor.ClockMs == 0 || clockMs > ExtrapolatedMs))
        {
            _anchor = (clockMs, time.GetTimestamp());
        }
    }
}
