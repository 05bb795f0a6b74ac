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
    /// <param name="after">The map in which the OSDs have no weight.</param>
    /// <param name="mustBecomeClean">Whether PGs that are already undersized count as well.</param>
    /// <returns>The reason why CRUSH cannot place the PGs, or null if it can.</returns>
    public static string? CheckPlacement(OsdMap before, OsdMap after, bool mustBecomeClean)
    {
        (Func<PgId, OsdId[]> was, Func<PgId, OsdId[]> will) = (
            SafetyPolicy.GetEventualPlacement(before),
            SafetyPolicy.GetEventualPlacement(after)
        );
        PgId[] undersized =
        [
            .. after
                .EnumeratePgs()
                .Where(pg =>
                    will(pg).Length is var count
                    && count < after.Pools[pg.Pool].Size
                    && (mustBecomeClean || count < was(pg).Length)
                ),
        ];
        return undersized.Length == 0
            ? null
            : $"{undersized.Length} PG(s) (for example {undersized[0]}) would become undersized, "
                + "because CRUSH cannot map them to enough other OSDs";
    }

    /// <param name="before">
    /// If given, OSDs that this map would fill anyway are accepted as long as it gets no worse.
    /// </param>
    /// <returns>The reason why the data does not fit, or null if it does.</returns>
    public static string? CheckCapacity(OsdMap after, ClusterObservation seen, OsdMap? before = null) =>
        EstimateFullest(after, seen) is var (full, osd)
        && full > after.BackfillfullRatio
        && (before is null || full > EstimateFullest(before, seen).Full)
            ? $"{osd} would be {100 * full:0}% full, which exceeds backfillfull_ratio ({after.BackfillfullRatio:0.##})"
            : null;

    /// <summary>
    /// Estimates the highest eventual utilization among the OSDs that have yet to receive data. It adds up the PGs that
    /// each will hold, so it does not matter which OSDs are down or how far recovery has come.
    /// </summary>
    private static (double Full, OsdId Osd) EstimateFullest(OsdMap map, ClusterObservation seen)
    {
        Dictionary<OsdId, OsdStat> stats = seen
            .Osds.Where(static s => s.CapacityBytes > 0)
            .ToDictionary(static s => new OsdId(s.Osd));

        // A PG's logical size includes holes and excludes omap, so it serves only to divide the real usage of the OSDs
        // that hold it.
        double GetShare(PgView view) =>
            1.0
            + (
                ((view.Stat?.Bytes ?? 0) + (view.Stat?.SnapshotBytes ?? 0))
                / Math.Max(1.0, map.Pools[view.Pg.Pool].DataShards)
            );
        Dictionary<OsdId, double> shares = seen
            .Pgs.SelectMany(static v => v.CompleteReplicas, (v, osd) => (osd, GetShare(v)))
            .AggregateBy(static s => s.osd, 0.0, static (sum, s) => sum + s.Item2)
            .ToDictionary();
        Func<PgId, OsdId[]> place = SafetyPolicy.GetEventualPlacement(map);
        (Dictionary<OsdId, double> used, HashSet<OsdId> receiving) = ([], []);
        foreach (PgView view in seen.Pgs)
        {
            OsdId[] holders = [.. view.CompleteReplicas];
            double[] sizes =
            [
                .. holders
                    .Where(stats.ContainsKey)
                    .Select(o => stats[o].UsedBytes * GetShare(view) / shares[o])
                    .Order(),
            ];
            foreach (OsdId target in place(view.Pg).Where(stats.ContainsKey))
            {
                used[target] =
                    used.GetValueOrDefault(target)
                    + (sizes.Length == 0 ? GetShare(view) : sizes[(sizes.Length - 1) / 2]);
                _ = !holders.Contains(target) && receiving.Add(target);
            }
        }

        return receiving.Select(o => (used[o] / stats[o].CapacityBytes, o)).DefaultIfEmpty().Max();
    }

    /// <summary>
    /// Checks whether an OSD's data can be discarded without draining it. Every PG must be active and have at least
    /// min_size complete replicas on other OSDs. All PGs are checked, because one that has moved off the OSD may still
    /// need its data.
    /// </summary>
    /// <returns>The reason why the data is still needed, or null if it is not.</returns>
    public static string? CheckDiscard(OsdMap map, OsdId osd, IEnumerable<PgView> pgs)
    {
        string? GetBlocker(PgView view) =>
            view.Stat is not { ObjectsUnfound: 0 } stat
            || (view.States & (PgStates.Active | PgStates.Stale)) != PgStates.Active
                ? $"{view.Pg}, which is {view.State}"
            // An OSD that is down is not in any acting set, but may still have the only good replica.
            : stat.ScrubErrors > (ulong)stat.ScrubErrorsByOsd.Where(c => c.Osd == osd.Value).Sum(static c => c.Errors)
                ? $"{view.Pg}, which has inconsistent replicas on other OSDs (run 'cairn scrub --repair {view.Pg}')"
            : view.CompleteReplicas.Count(o => o != osd) is var count
            && map.Pools[view.Pg.Pool].MinSize is var min
            && count < min
                ? $"{view.Pg}, which has {count} complete replica(s) on other OSDs (min_size is {min})"
            : null;
        string[] dependent = [.. pgs.Select(GetBlocker).OfType<string>()];
        return dependent.Length == 0
            ? null
            : $"{dependent.Length} PG(s) may still depend on {osd}, for example {dependent[0]}";
    }
}
