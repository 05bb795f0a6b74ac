using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Checks whether the data fits where a map puts it, including data that is already moving. Commands, the automatic
/// mark-out and the balancer all use it. Each estimate maps every PG with CRUSH.
/// </summary>
internal static class CapacityChecker
{
    /// <summary>Checks that no OSD that receives data would end up above <c>backfillfull_ratio</c>.</summary>
    /// <param name="before">
    /// If given, only the OSDs to which the change from this map adds data count. Each OSD is judged separately, so one
    /// that fills up regardless neither prevents the change nor excuses filling another.
    /// </param>
    /// <returns>The reason why the data does not fit, or null if it does.</returns>
    public static string? Check(OsdMap after, ClusterObservation seen, OsdMap? before = null)
    {
        var overfull = EstimateReceivers(after, seen)
            .Where(receiver => receiver.Value > after.BackfillfullRatio)
            .OrderByDescending(static receiver => receiver.Value)
            .ToList();
        if (overfull.Count == 0)
        {
            return null;
        }

        Dictionary<OsdId, double> withoutChange = before is null ? [] : EstimateReceivers(before, seen);
        foreach ((OsdId osd, double utilization) in overfull)
        {
            if (utilization > withoutChange.GetValueOrDefault(osd))
            {
                return DescribeOverfull(after, osd, utilization);
            }
        }

        return null;
    }

    /// <summary>Lists the OSDs that receive data and would end up above <c>backfillfull_ratio</c>.</summary>
    public static IEnumerable<OsdId> FindOverfullReceivers(OsdMap after, ClusterObservation seen)
    {
        return EstimateReceivers(after, seen)
            .Where(receiver => receiver.Value > after.BackfillfullRatio)
            .Select(static receiver => receiver.Key);
    }

    private static string DescribeOverfull(OsdMap map, OsdId osd, double utilization) =>
        $"{osd} would be {100 * utilization:0}% full, which exceeds backfillfull_ratio ({map.BackfillfullRatio:0.##})";

    /// <summary>
    /// Estimates the eventual utilization of each OSD that has yet to receive data. It adds up the PGs that each will
    /// hold, so it does not matter which OSDs are down or how far recovery has come.
    /// </summary>
    private static Dictionary<OsdId, double> EstimateReceivers(OsdMap map, ClusterObservation seen)
    {
        Dictionary<OsdId, OsdStat> stats = seen
            .Osds.Where(static stat => stat.CapacityBytes > 0)
            .ToDictionary(static stat => new OsdId(stat.Osd));
        Dictionary<OsdId, double> logicalBytesByOsd = SumLogicalBytesByOsd(map, seen.Pgs);
        OsdMap eventualMap = SafetyPolicy.GetEventualMap(map);

        // Each PG is charged to the OSDs that will hold it. Those that do not have a complete replica yet are
        // receivers.
        Dictionary<OsdId, double> eventualBytes = [];
        HashSet<OsdId> receivers = [];
        foreach (PgView view in seen.Pgs)
        {
            // A replica's size on disk is estimated as the PG's share, by logical size, of its holders' used space.
            OsdId[] holders = [.. view.CompleteReplicas];
            double replicaBytes = EstimateReplicaBytes(GetLogicalBytes(map, view), holders, stats, logicalBytesByOsd);
            var copies = ListEventualCopies(eventualMap, view, holders);
            foreach ((OsdId target, bool isNew) in copies.Where(copy => stats.ContainsKey(copy.Osd)))
            {
                eventualBytes[target] = eventualBytes.GetValueOrDefault(target) + replicaBytes;
                if (isNew)
                {
                    receivers.Add(target);
                }
            }
        }

        return receivers.ToDictionary(static osd => osd, osd => eventualBytes[osd] / stats[osd].CapacityBytes);
    }

    /// <summary>Lists the replicas or shards that a PG will have, and whether each has yet to be written.</summary>
    private static List<(OsdId Osd, bool IsNew)> ListEventualCopies(OsdMap eventualMap, PgView view, OsdId[] holders)
    {
        ImmutableArray<OsdId> up = eventualMap.MapPg(view.Pg).Up;
        if (eventualMap.Pools[view.Pg.Pool].Type == PoolType.Replicated)
        {
            return [.. up.Select(osd => (osd, IsNew: !holders.Contains(osd)))];
        }

        // Each position has a different shard. A PG with a vacant position cannot become clean, and until then its old
        // shards are not removed, so one OSD may hold two.
        bool keepsOldShards = up.Any(static osd => !osd.IsValid);
        ImmutableArray<OsdId> acting = view.Mapping.Acting;
        List<(OsdId Osd, bool IsNew)> copies = [];
        for (int shard = 0; shard < up.Length; shard++)
        {
            OsdId? holder = shard < acting.Length && holders.Contains(acting[shard]) ? acting[shard] : null;
            bool moves = holder != up[shard];
            copies.Add((up[shard], IsNew: moves));
            if (moves && keepsOldShards && holder is not null)
            {
                copies.Add((holder.Value, IsNew: false));
            }
        }

        return copies;
    }

    /// <summary>
    /// Estimates the space that one replica of a PG takes. A PG's logical size includes holes and excludes omap, so it
    /// serves only to divide the real usage of each OSD among the PGs on it. The estimate is the median over the OSDs
    /// that hold the PG, or the logical size if none of them has reported.
    /// </summary>
    private static double EstimateReplicaBytes(
        double logicalBytes,
        OsdId[] holders,
        Dictionary<OsdId, OsdStat> stats,
        Dictionary<OsdId, double> logicalBytesByOsd
    )
    {
        List<double> estimates = [];
        foreach (OsdId holder in holders)
        {
            if (stats.TryGetValue(holder, out OsdStat? stat))
            {
                double shareOfUsedBytes = stat.UsedBytes * logicalBytes / logicalBytesByOsd[holder];
                estimates.Add(shareOfUsedBytes);
            }
        }

        if (estimates.Count == 0)
        {
            return logicalBytes;
        }

        estimates.Sort();
        return estimates[(estimates.Count - 1) / 2];
    }

    /// <summary>Returns the total logical size of the complete replicas on each OSD.</summary>
    private static Dictionary<OsdId, double> SumLogicalBytesByOsd(OsdMap map, IReadOnlyList<PgView> pgs)
    {
        Dictionary<OsdId, double> totals = [];
        foreach (PgView view in pgs)
        {
            foreach (OsdId osd in view.CompleteReplicas)
            {
                totals[osd] = totals.GetValueOrDefault(osd) + GetLogicalBytes(map, view);
            }
        }

        return totals;
    }

    /// <summary>
    /// Returns the logical size of one replica or shard of a PG, plus one byte so that it is never 0.
    /// </summary>
    private static double GetLogicalBytes(OsdMap map, PgView view)
    {
        ulong pgBytes = view.Stat?.Bytes ?? 0;
        double dataShards = Math.Max(1.0, map.Pools[view.Pg.Pool].DataShards);
        return 1.0 + (pgBytes / dataShards);
    }
}
