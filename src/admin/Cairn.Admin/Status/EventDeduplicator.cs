using Cairn.Messaging.Wire;

namespace Cairn.Admin.Status;

/// <summary>
/// Tracks which events have been shown. A stream from another monitor starts with past events, so it overlaps the
/// previous stream. The overlap is detected by epoch, because each leader has its own clock. A single stream contains
/// no duplicates.
/// </summary>
internal sealed class EventDeduplicator
{
    /// <summary>The events that have been shown since <see cref="_shownEpoch"/> last increased.</summary>
    private readonly HashSet<ClusterEvent> _shownInNewestEpoch = [];

    /// <summary>The highest epoch that has been shown.</summary>
    private uint _shownEpoch;

    /// <summary>The time of the latest event without an epoch that has been shown.</summary>
    private long _shownUnixMs;

    // These two fields record what had been shown when the current stream started.
    private uint _overlapEndEpoch;
    private long _overlapEndUnixMs;

    /// <summary>Marks the start of a new stream.</summary>
    public void StartNewStream()
    {
        _overlapEndEpoch = _shownEpoch;
        _overlapEndUnixMs = _shownUnixMs;
    }

    /// <summary>
    /// Records that an event is being shown, so that it is recognized if a monitor replays it after a reconnection. An
    /// event's epoch is the version of the cluster map that it belongs to.
    /// </summary>
    /// <returns>False if the event has already been shown.</returns>
    public bool TryAdd(ClusterEvent clusterEvent)
    {
        if (WasShown(clusterEvent))
        {
            return false;
        }

        // WasShown recognizes older events by their epoch or time alone. The set decides only when those are equal, so
        // it holds every event since the newest epoch began, including those without an epoch.
        if (clusterEvent.Epoch > _shownEpoch)
        {
            _shownInNewestEpoch.Clear();
            _shownEpoch = clusterEvent.Epoch;
        }

        // Leader and health events have no epoch, so their progress is tracked by time.
        if (clusterEvent.Epoch == 0)
        {
            _shownUnixMs = Math.Max(_shownUnixMs, clusterEvent.UnixMs);
        }

        _shownInNewestEpoch.Add(clusterEvent);
        return true;
    }

    private bool WasShown(ClusterEvent clusterEvent)
    {
        // Leader and health events have no epoch, so they are compared by time.
        int order =
            clusterEvent.Epoch > 0
                ? clusterEvent.Epoch.CompareTo(_overlapEndEpoch)
                : clusterEvent.UnixMs.CompareTo(_overlapEndUnixMs);

        // Several events can share an epoch or a time, and the previous stream may have ended among them.
        if (order == 0)
        {
            return _shownInNewestEpoch.Contains(clusterEvent);
        }

        return order < 0;
    }
}
