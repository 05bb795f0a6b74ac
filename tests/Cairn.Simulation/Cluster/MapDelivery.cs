using Cairn.Maps;
using Cairn.Maps.History;

namespace Cairn.Simulation.Cluster;

/// <summary>Determines which maps a subscriber accepts.</summary>
internal static class MapDelivery
{
    /// <summary>
    /// Whether the maps include a newer one from the same history. Other maps are ignored, because the correct monitors
    /// will return.
    /// </summary>
    public static bool IsFollowedBy(this OsdMap current, IReadOnlyList<OsdMap> maps, MapVersion? past)
    {
        OsdMap? next = maps.FirstOrDefault(m => m.Epoch > current.Epoch);
        if (next is null)
        {
            return false;
        }

        // Maps that skip epochs are accepted only if the history point that came with them is the current epoch.
        bool skipsEpochs = next.Epoch != current.Epoch.Next;
        bool isStaleReply = skipsEpochs && past?.Epoch != current.Epoch;
        return !isStaleReply && MapLineage.IsDescendant(current, next, past);
    }
}
