using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>How much more a pool can take.</summary>
public static class PoolRoom
{
    /// <summary>The pool is full when its first OSD is. That is the OSD with the least room for its share of the pool's PGs.</summary>
    /// <param name="pgs">Those of the pool.</param>
    /// <returns>
    /// The bytes of client data, without replicas. It is null if the pool has no OSDs, or some have not reported their size.
    /// </returns>
    public static ulong? BytesOf(OsdMap map, ClusterStats stats, IReadOnlyCollection<PgView> pgs)
    {
        Dictionary<OsdId, uint> shares = [];
        foreach (OsdId osd in pgs.SelectMany(static v => v.Mapping.Acting).Where(static o => o.IsReal))
        {
            shares[osd] = shares.GetValueOrDefault(osd) + 1;
        }

        double least = double.PositiveInfinity;
        foreach ((OsdId osd, uint share) in shares)
        {
            if (stats.OsdStatOf(osd) is not { } stat)
            {
                return null;
            }

            double reserved = stat.CapacityBytes * (1 - map.FullRatio);
            double room = Math.Max(stat.AvailableBytes - reserved, 0);
            least = Math.Min(least, room * pgs.Count / share);
        }

        return double.IsFinite(least) ? (ulong)least : null;
    }
}
