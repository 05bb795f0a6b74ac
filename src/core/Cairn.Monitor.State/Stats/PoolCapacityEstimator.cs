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
        Dictionary<OsdId, uint> pgsByOsd = CountPgsByOsd(pgs);

        double bytesUntilFirstOsdIsFull = double.PositiveInfinity;
        foreach ((OsdId osd, uint pgsOnOsd) in pgsByOsd)
        {
            OsdStat? stat = stats.GetOsdStat(osd);
            if (stat is null)
            {
                return null;
            }

            // New data spreads evenly over the PGs, so this OSD receives the fraction pgsOnOsd / pgs.Count of it.
            double bytesUntilFull = GetBytesBelowFullRatio(map, stat) * pgs.Count / pgsOnOsd;
            bytesUntilFirstOsdIsFull = Math.Min(bytesUntilFirstOsdIsFull, bytesUntilFull);
        }

        bool hasOsds = double.IsFinite(bytesUntilFirstOsdIsFull);
        if (!hasOsds)
        {
            return null;
        }

        // In an erasure-coded pool, an OSD stores only 1 / DataShards of each of its PGs, so that many times more data
        // fits. DataShards is 0 for a replicated pool.
        Pool pool = map.Pools[pgs.First().Pg.Pool];
        return (ulong)(bytesUntilFirstOsdIsFull * Math.Max(1, pool.DataShards));
    }

    /// <summary>Returns an OSD's free space, without the space above the full ratio, which cannot be used.</summary>
    private static double GetBytesBelowFullRatio(OsdMap map, OsdStat stat)
    {
        double reserved = stat.CapacityBytes * (1 - map.FullRatio);
        return stat.Full ? 0 : Math.Max(stat.AvailableBytes - reserved, 0);
    }

    private static Dictionary<OsdId, uint> CountPgsByOsd(IReadOnlyCollection<PgView> pgs)
    {
        Dictionary<OsdId, uint> pgsByOsd = [];
        foreach (OsdId osd in pgs.SelectMany(static view => view.Mapping.Acting))
        {
            if (osd.IsValid)
            {
                pgsByOsd[osd] = pgsByOsd.GetValueOrDefault(osd) + 1;
            }
        }

        return pgsByOsd;
    }
}
