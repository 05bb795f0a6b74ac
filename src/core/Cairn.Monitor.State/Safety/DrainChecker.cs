using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Checks whether the remaining OSDs can take the data of those that are drained, including data that is already
/// moving.
/// </summary>
internal static class DrainChecker
{
    /// <summary>Checks that CRUSH can still find enough OSDs for every PG once the drain has begun.</summary>
    /// <param name="after">The map in which the OSDs have no weight.</param>
    /// <param name="mustBecomeClean">Whether PGs that are already undersized count as well.</param>
    /// <returns>The reason why CRUSH cannot place the PGs, or null if it can.</returns>
    public static string? CheckPlacement(OsdMap before, OsdMap after, bool mustBecomeClean)
    {
        // The eventual placement is the one that results once all down OSDs, except destroyed ones, are back up.
        Func<PgId, OsdId[]> getEventualOsdsBefore = SafetyPolicy.GetEventualPlacement(before);
        Func<PgId, OsdId[]> getEventualOsdsAfter = SafetyPolicy.GetEventualPlacement(after);
        List<PgId> undersized = [];
        foreach (PgId pg in after.EnumeratePgs())
        {
            int placed = getEventualOsdsAfter(pg).Length;
            if (placed >= after.Pools[pg.Pool].Size)
            {
                continue;
            }

            // Unless it must become clean, an undersized PG counts only if the drain leaves it with fewer OSDs.
            if (mustBecomeClean || placed < getEventualOsdsBefore(pg).Length)
            {
                undersized.Add(pg);
            }
        }

        if (undersized.Count == 0)
        {
            return null;
        }

        return $"{undersized.Count} PG(s) (for example {undersized[0]}) would become undersized, "
            + "because CRUSH cannot map them to enough other OSDs";
    }

    /// <summary>Checks that no OSD that receives data would end up above <c>backfillfull_ratio</c>.</summary>
    /// <param name="before">
    /// If given, OSDs that this map would fill anyway are accepted as long as it gets no worse.
    /// </param>
    /// <returns>The reason why the data does not fit, or null if it does.</returns>
    public static string? CheckCapacity(OsdMap after, ClusterObservation seen, OsdMap? before = null)
    {
        (double utilization, OsdId osd) = EstimateFullest(after, seen);
        bool isTooFull = utilization > after.BackfillfullRatio;
        if (!isTooFull)
        {
            return null;
        }

        bool getsWorse = before is null || utilization > EstimateFullest(before, seen).Utilization;
        if (!getsWorse)
        {
            return null;
        }

        return $"{osd} would be {100 * utilization:0}% full, "
            + $"which exceeds backfillfull_ratio ({after.BackfillfullRatio:0.##})";
    }

    /// <summary>
    /// Checks whether an OSD's data can be discarded without draining it. Every PG must be active and have at least
    /// min_size complete replicas on other OSDs. All PGs are checked, because one that has moved off the OSD may still
    /// need its data.
    /// </summary>
    /// <returns>The reason why the data is still needed, or null if it is not.</returns>
    public static string? CheckDiscard(OsdMap map, OsdId osd, IEnumerable<PgView> pgs)
    {
        string[] dependent = [.. pgs.Select(view => DescribeDependency(map, osd, view)).OfType<string>()];
        if (dependent.Length == 0)
        {
            return null;
        }

        return $"{dependent.Length} PG(s) may still depend on {osd}, for example {dependent[0]}";
    }

    /// <summary>Describes why a PG may still need the data of an OSD, or returns null if it does not.</summary>
    private static string? DescribeDependency(OsdMap map, OsdId osd, PgView view)
    {
        PgStat? stat = view.Stat;
        bool isActive = view.States.HasFlag(PgStates.Active) && !view.States.HasFlag(PgStates.Stale);
        if (stat is null || stat.ObjectsUnfound > 0 || !isActive)
        {
            return $"{view.Pg}, which is {view.State}";
        }

        // An OSD that is down is not in any acting set, but may still have the only good replica.
        if (HasScrubErrorsOnOtherOsds(stat, osd))
        {
            return $"{view.Pg}, which has inconsistent replicas on other OSDs (run 'cairn scrub --repair {view.Pg}')";
        }

        int otherReplicas = view.CompleteReplicas.Count(replica => replica != osd);
        int minSize = map.Pools[view.Pg.Pool].MinSize;
        if (otherReplicas < minSize)
        {
            return $"{view.Pg}, which has {otherReplicas} complete replica(s) on other OSDs (min_size is {minSize})";
        }

        return null;
    }

    private static bool HasScrubErrorsOnOtherOsds(PgStat stat, OsdId osd)
    {
        long errorsOnOsd = stat
            .ScrubErrorsByOsd.Where(count => count.Osd == osd.Value)
            .Sum(static count => count.Errors);
        return stat.ScrubErrors > (ulong)errorsOnOsd;
    }

    /// <summary>
    /// Estimates the highest eventual utilization among the OSDs that have yet to receive data. It adds up the PGs that
    /// each will hold, so it does not matter which OSDs are down or how far recovery has come.
    /// </summary>
    /// <returns>The utilization and its OSD. The utilization is 0 if no OSD receives data.</returns>
    private static (double Utilization, OsdId Osd) EstimateFullest(OsdMap map, ClusterObservation seen)
    {
        Dictionary<OsdId, OsdStat> stats = seen
            .Osds.Where(static stat => stat.CapacityBytes > 0)
            .ToDictionary(static stat => new OsdId(stat.Osd));
        Dictionary<OsdId, double> logicalBytesByOsd = SumLogicalBytesByOsd(map, seen.Pgs);
        Func<PgId, OsdId[]> getEventualOsds = SafetyPolicy.GetEventualPlacement(map);

        // Each PG is charged to the OSDs that will hold it. Those that do not have a complete replica yet are
        // receivers.
        Dictionary<OsdId, double> eventualBytes = [];
        HashSet<OsdId> receivers = [];
        foreach (PgView view in seen.Pgs)
        {
            // A replica's size on disk is estimated as the PG's share, by logical size, of its holders' used space.
            OsdId[] holders = [.. view.CompleteReplicas];
            double replicaBytes = EstimateReplicaBytes(GetLogicalBytes(map, view), holders, stats, logicalBytesByOsd);
            foreach (OsdId target in getEventualOsds(view.Pg).Where(stats.ContainsKey))
            {
                eventualBytes[target] = eventualBytes.GetValueOrDefault(target) + replicaBytes;
                if (!holders.Contains(target))
                {
                    receivers.Add(target);
                }
            }
        }

        return FindFullest(receivers, eventualBytes, stats);
    }

    /// <summary>
    /// Returns the receiver with the highest eventual utilization, or a utilization of 0 if there is none.
    /// </summary>
    private static (double Utilization, OsdId Osd) FindFullest(
        HashSet<OsdId> receivers,
        Dictionary<OsdId, double> eventualBytes,
        Dictionary<OsdId, OsdStat> stats
    )
    {
        if (receivers.Count == 0)
        {
            return (Utilization: 0, Osd: default);
        }

        // The tuples are compared by utilization first.
        return receivers.Max(osd => (Utilization: eventualBytes[osd] / stats[osd].CapacityBytes, Osd: osd));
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
        ulong pgBytes = view.Stat is null ? 0 : view.Stat.Bytes + view.Stat.SnapshotBytes;
        double dataShards = Math.Max(1.0, map.Pools[view.Pg.Pool].DataShards);
        return 1.0 + (pgBytes / dataShards);
    }
}
