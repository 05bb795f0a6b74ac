using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>Estimates how much more data a pool can store.</summary>
public static class PoolCapacityEstimator
{
    /// <summary>
    /// Returns the pool's available capacity. A pool is full as soon as one of its OSDs is, so the limit is the OSD
    /// with the least free space relative to its share of the pool's PGs.
    /// </summary>
    /// <param name="pgs">The PGs of the pool.</param>
    /// <returns>
    /// The number of bytes of client data before replication, or null if the pool has no OSDs or some have not reported
    /// their size.
    /// </returns>
    public static ulong? GetAvailableBytes(OsdMap map, ClusterStats stats, IReadOnlyCollection<PgView> pgs)
    {
        Dictionary<OsdId, uint> shares = [];
        foreach (OsdId osd in pgs.SelectMany(static v => v.Mapping.Acting).Where(static o => o.IsValid))
        {
            shares[osd] = shares.GetValueOrDefault(osd) + 1;
        }

        double least = double.PositiveInfinity;
        foreach ((OsdId osd, uint share) in shares)
        {
            if (stats.GetOsdStat(osd) is not { } stat)
            {
                return null;
            }

            double reserved = stat.CapacityBytes * (1 - map.FullRatio);
            double available = stat.Full ? 0 : Math.Max(stat.AvailableBytes - reserved, 0);
            least = Math.Min(least, available * pgs.Count / share);
        }

        return double.IsFinite(least) ? (ulong)(least * Math.Max(1, map.Pools[pgs.First().Pg.Pool].DataShards)) : null;
    }
}
