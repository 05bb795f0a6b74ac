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
        bool isStaleReply = next is not null && next.Epoch != current.Epoch.Next && past?.Epoch != current.Epoch;
        return next is not null && !isStaleReply && MapLineage.IsDescendant(current, next, past);
    }
}
