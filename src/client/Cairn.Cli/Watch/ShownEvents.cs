using Cairn.Messaging.Wire;

namespace Cairn.Cli.Watch;

/// <summary>
/// Remembers which events were shown. A stream from another monitor begins with past events, so it overlaps with the previous stream. The
/// overlap is found by epoch, because each leading monitor has its own clock. Within one stream nothing is repeated.
/// </summary>
internal sealed class ShownEvents
{
    private readonly HashSet<ClusterEvent> _newest = [];
    private (uint Epoch, long UnixMs) _shown;
    private (uint Epoch, long UnixMs) _overlapEnds;

    /// <summary>Another stream begins.</summary>
    public void BeginAnew() => _overlapEnds = _shown;

    /// <returns>False: it was shown before.</returns>
    public bool Add(ClusterEvent at)
    {
        // Events about the leader and about health have no epoch, so they are compared by time.
        int order = at.Epoch > 0 ? at.Epoch.CompareTo(_overlapEnds.Epoch) : at.UnixMs.CompareTo(_overlapEnds.UnixMs);
        if (order < 0 || (order == 0 && _newest.Contains(at)))
        {
            return false;
        }

        if (at.Epoch > _shown.Epoch)
        {
            _newest.Clear();
        }

        _newest.Add(at);
        _shown = (Math.Max(_shown.Epoch, at.Epoch), at.Epoch > 0 ? _shown.UnixMs : Math.Max(_shown.UnixMs, at.UnixMs));
        return true;
    }
}
