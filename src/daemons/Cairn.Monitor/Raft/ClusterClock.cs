using Cairn.Monitor.Feeds;

namespace Cairn.Monitor.Raft;

/// <summary>Advances the cluster's own clock from entry to entry, whoever leads: see <see cref="State.MonitorState.ClockMs"/>.</summary>
/// <remarks>
/// Each monitor measures on its monotonic clock how much time has passed since it learned of an entry. So a new leader continues where the
/// last one was, at most a little behind. A wrong or corrected wall clock can't make the time jump, which could end an hour's ban at once.
/// </remarks>
internal sealed class ClusterClock(StateFeed feed, TimeProvider time)
{
    private readonly Lock _gate = new();
    private (long ClockMs, long SeenAt) _known;

    /// <summary>The wall clock, for what people read: events, and when the map was modified.</summary>
    public long WallMs => time.GetUtcNow().ToUnixTimeMilliseconds();

    public TimeProvider Time => time;

    public long NowMs
    {
        get
        {
            lock (_gate)
            {
                Learn();
                return _known.ClockMs == 0 ? WallMs : CountedMs; // At 0, this entry creates the cluster.
            }
        }
    }

    private long CountedMs => _known.ClockMs + (long)time.GetElapsedTime(_known.SeenAt).TotalMilliseconds;

    /// <summary>Notes the time of an entry that was just applied. If that were done later, the clock would lag.</summary>
    public void OnApplied()
    {
        lock (_gate)
        {
            Learn();
        }
    }

    // The clock only moves forward. The leader's own entries come back to it a little late, and change nothing.
    private void Learn()
    {
        long clockMs = feed.State.ClockMs;
        if (clockMs > 0 && (_known.ClockMs == 0 || clockMs > CountedMs))
        {
            _known = (clockMs, time.GetTimestamp());
        }
    }
}
