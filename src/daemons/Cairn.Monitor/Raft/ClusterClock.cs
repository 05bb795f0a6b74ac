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

    /// <summary>The cluster time from which the current time is extrapolated, or 0 if none is known yet.</summary>
    private long _anchorClockMs;

    /// <summary>The monotonic timestamp at which this monitor learned of <see cref="_anchorClockMs"/>.</summary>
    private long _anchorTimestamp;

    /// <summary>The wall clock time, used for display in events and map timestamps.</summary>
    public long WallMs => time.GetUtcNow().ToUnixTimeMilliseconds();

    public TimeProvider Time => time;

    /// <summary>The current cluster time.</summary>
    public long NowMs
    {
        get
        {
            lock (_gate)
            {
                Synchronize();

                // There is no cluster time before the entry that creates the cluster, so that entry uses the wall
                // clock.
                return _anchorClockMs == 0 ? WallMs : ExtrapolatedMs;
            }
        }
    }

    private long ExtrapolatedMs => _anchorClockMs + (long)time.GetElapsedTime(_anchorTimestamp).TotalMilliseconds;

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

    /// <summary>
    /// Moves the clock forward to the time of the last applied entry, if that is ahead. The leader's own entries are
    /// applied slightly later than their timestamps, so they have no effect. The caller holds the lock.
    /// </summary>
    private void Synchronize()
    {
        long appliedClockMs = feed.State.ClockMs;
        if (appliedClockMs <= 0)
        {
            return;
        }

        if (_anchorClockMs == 0 || appliedClockMs > ExtrapolatedMs)
        {
            _anchorClockMs = appliedClockMs;
            _anchorTimestamp = time.GetTimestamp();
        }
    }
}
