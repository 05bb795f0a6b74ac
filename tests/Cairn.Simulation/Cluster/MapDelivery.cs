using Cairn.Maps;
using Cairn.Maps.History;

namespace Cairn.Simulation.Cluster;

/// <summary>Which maps a subscriber takes.</summary>
internal static class MapDelivery
{
    /// <summary>
    /// Whether there is a newer map among them, of the history that this one is of. Others are left: the right monitors will be back.
    /// </summary>
    public static bool IsFollowedBy(this OsdMap mine, IReadOnlyList<OsdMap> maps, MapPoint? past)
    {
        OsdMap? next = maps.FirstOrDefault(m => m.Epoch > mine.Epoch);
        bool answersOlderQuestion = next is not null && next.Epoch != mine.Epoch.Next && past?.Epoch != mine.Epoch;
        return next is not null && !answersOlderQuestion && Lineage.Descends(mine, next, past);
    }
}
