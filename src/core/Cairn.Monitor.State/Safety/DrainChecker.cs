using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>Checks whether the remaining OSDs can take the data of those that are drained, including data that is already moving.</summary>
internal static class DrainChecker
{
    /// <param name="after">The map in which the OSDs have no weight.</param>
    /// <param name="mustBecomeClean">Whether PGs that are already undersized count as well.</param>
    /// <returns>The reason why CRUSH cannot place the PGs, or null if it can.</returns>
    public static string? CheckPlacement(OsdMap before, OsdMap after, bool mustBecomeClean)
    {
        (Func<PgId, OsdId[]> was, Func<PgId, OsdId[]> will) =
            (SafetyPolicy.GetEventualPlacement(before), SafetyPolicy.GetEventualPlacement(after));
        PgId[] undersized =
        [
            .. after.EnumeratePgs()
                .Where(pg => will(pg).Length is var count && count < after.Pools[pg.Pool].Size
                    && (mustBecomeClean || count < was(pg).Length)),
        ];
        return undersized.Length == 0
            ? null
            : $"{undersized.Length} PG(s) (for example {undersized[0]}) would become undersized, "
                + "because CRUSH cannot map them to enough other OSDs";
    }

    /// <param name="before">If given, OSDs that this map would fill anyway are accepted as long as it gets no worse.</param>
    /// <returns>The reason why the data does not fit, or null if it does.</returns>
    public static string? CheckCapacity(OsdMap after, ClusterObservation seen, OsdMap? before = null) =>
        EstimateFullest(after, seen, before ?? after) is var (osd, full) && full > after.BackfillfullRatio
        && (before is null || full > EstimateFullest(before, seen, before).Full)
            ? $"{osd} would be {100 * full:0}% full, which exceeds backfillfull_ratio ({after.BackfillfullRatio:0.##})"
            : null;

    /// <summary>
    /// Estimates the highest utilization among the OSDs that receive data, assuming that all PGs of an OSD are the same size. Free space
    /// helps only where the CRUSH rule can use it: with three hosts, all data from a disk stays on its host. OSDs that
    /// gain weight are left out: they add capacity, and one that returns may still hold the data that it would receive.
    /// </summary>
    private static (OsdId Osd, double Full) EstimateFullest(OsdMap after, ClusterObservation seen, OsdMap before)
    {
        static double GetWeight(OsdMap map, OsdId osd) =>
            (double)(map.GetOsd(osd)?.Weight ?? 0) * (map.Crush.Tree.GetWeight(osd.Value) ?? 0);
        Dictionary<OsdId, OsdStat> stats = seen.Osds.ToDictionary(static s => new OsdId(s.Osd));
        Dictionary<OsdId, int> pgCounts = seen.Pgs.SelectMany(static v => v.Mapping.Acting).CountBy(static o => o).ToDictionary();
        Func<PgId, OsdId[]> place = SafetyPolicy.GetEventualPlacement(after);
        Dictionary<OsdId, double> growth = [];
        foreach (PgView view in seen.Pgs)
        {
            OsdId[] target = place(view.Pg);
            (OsdId[] leaving, OsdId[] joining) = ([.. view.Mapping.Acting.Except(target)], [.. target.Except(view.Mapping.Acting)]);
            foreach ((OsdId from, OsdId to) in leaving.Zip(joining))
            {
                double bytes = (double)(stats.GetValueOrDefault(from)?.UsedBytes ?? 0) / pgCounts[from];
                (growth[from], growth[to]) = (growth.GetValueOrDefault(from) - bytes, growth.GetValueOrDefault(to) + bytes);
            }

            foreach (OsdId additional in joining.Skip(leaving.Length))
            {
                growth[additional] = growth.GetValueOrDefault(additional) + (view.Stat?.Bytes ?? 0);
            }
        }

        return growth.Where(g => g.Value > 0 && stats.GetValueOrDefault(g.Key)?.CapacityBytes > 0)
            .Where(g => GetWeight(after, g.Key) <= GetWeight(before, g.Key))
            .Select(g => (Osd: g.Key, Full: (stats[g.Key].UsedBytes + g.Value) / stats[g.Key].CapacityBytes))
            .DefaultIfEmpty().Max(Comparer<(OsdId Osd, double Full)>.Create(static (a, b) => (a.Full, a.Osd).CompareTo((b.Full, b.Osd))));
    }

    /// <summary>
    /// Checks whether an OSD's data can be discarded without draining it. Every PG must be active and have at least min_size complete
    /// replicas on other OSDs. All PGs are checked, because one that has moved off the OSD may still need its data.
    /// </summary>
    /// <returns>The reason why the data is still needed, or null if it is not.</returns>
    public static string? CheckDiscard(OsdMap map, OsdId osd, IEnumerable<PgView> pgs)
    {
        string? GetBlocker(PgView view) =>
            view.Stat is not { ObjectsUnfound: 0 } stat || (view.States & (PgStates.Active | PgStates.Stale)) != PgStates.Active
                ? $"{view.Pg}, which is {view.State}"

            // An OSD that is down is not in any acting set, but may still have the only good replica.
            : stat.ScrubErrors > (ulong)stat.ScrubErrorsByOsd.Where(c => c.Osd == osd.Value).Sum(static c => c.Errors)
                ? $"{view.Pg}, which has inconsistent replicas on other OSDs (run 'cairn scrub --repair {view.Pg}')"
            : view.CompleteReplicas.Count(o => o != osd) is var count && map.Pools[view.Pg.Pool].MinSize is var min && count < min
                ? $"{view.Pg}, which has {count} complete replica(s) on other OSDs (min_size is {min})"
            : null;
        string[] dependent = [.. pgs.Select(GetBlocker).OfType<string>()];
        return dependent.Length == 0 ? null : $"{dependent.Length} PG(s) may still depend on {osd}, for example {dependent[0]}";
    }
}
