using Cairn.Messaging.Wire;

namespace Cairn.Admin.Status;

/// <summary>
/// Tracks which events have been shown. A stream from another monitor starts with past events, so it overlaps the
/// previous stream. The overlap is detected by epoch, because each leader has its own clock. A single stream contains
/// no duplicates.
/// </summary>
internal sealed class EventDeduplicator
{
    private readonly HashSet<ClusterEvent> _newest = [];
    private (uint Epoch, long UnixMs) _shown;
    private (uint Epoch, long UnixMs) _overlapEnd;

    /// <summary>Marks the start of a new stream.</summary>
    public void StartNewStream() => _overlapEnd = _shown;

    /// <returns>False if the event has already been shown.</returns>
    public bool TryAdd(ClusterEvent clusterEvent)
    {
        // Leader and health events have no epoch, so they are compared by time.
        int order =
            clusterEvent.Epoch > 0
                ? clusterEvent.Epoch.CompareTo(_overlapEnd.Epoch)
                : clusterEvent.UnixMs.CompareTo(_overlapEnd.UnixMs);
        if (order < 0 || (order == 0 && _newest.Contains(clusterEvent)))
        {
            return false;
        }

        if (clusterEvent.Epoch > _shown.Epoch)
        {
            _newest.Clear();
        }

        _newest.Add(clusterEvent);
        _shown = (
            Math.Max(_shown.Epoch, clusterEvent.Epoch),
            clusterEvent.Epoch > 0 ? _shown.UnixMs : Math.Max(_shown.UnixMs, clusterEvent.UnixMs)
        );
        return true;
    }
}
