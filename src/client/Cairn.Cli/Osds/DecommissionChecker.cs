using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Osds;

/// <summary>Decides whether OSDs can be taken out of service safely.</summary>
internal static class DecommissionChecker
{
    /// <summary>
    /// Checks whether every PG can still have all its replicas without these OSDs. Other OSDs count even if they are down, because they may
    /// come back.
    /// </summary>
    /// <returns>The reason why not, or null if they can.</returns>
    public static string? GetPlacementBlocker(OsdMap map, IReadOnlyList<int> leaving)
    {
        OsdMap after = SimulateAllOsdsUp(map, leaving);
        PgId[] undersized = [.. EnumeratePgs(map).Where(pg => after.MapPg(pg).Up.Count(static o => o.IsValid) < map.Pools[pg.Pool].Size)];
        return undersized.Length == 0
            ? null
            : $"{undersized.Length} PG(s) (for example {undersized[0]}) would become undersized, "
                + "because CRUSH cannot map them to enough other OSDs";
    }

    /// <summary>Returns a copy of the map in which all OSDs are up and the departing ones are out.</summary>
    public static OsdMap SimulateAllOsdsUp(OsdMap map, IReadOnlyList<int> leaving) => map with
    {
        Osds = [.. map.Osds.Select((o, id) => o is null ? null : o with { Up = true, Weight = leaving.Contains(id) ? 0 : o.Weight })],
    };

    /// <summary>
    /// Checks whether an OSD's data can be discarded now. That requires every PG to be active and to have at least min_size complete
    /// replicas on other OSDs. All PGs are checked, because one that has moved off the OSD may still need its data.
    /// </summary>
    /// <returns>The reason why the data is still needed, or null if it is not.</returns>
    public static string? GetDestroyBlocker(OsdMap map, OsdId osd, IEnumerable<PgStat> stats)
    {
        Dictionary<PgId, PgStat> byPg = stats.ToDictionary(static s => new PgId(s.Pool, s.Seed));
        string[] dependent =
            [.. EnumeratePgs(map).Select(pg => GetDestroyBlocker(map, osd, pg, byPg.GetValueOrDefault(pg))).OfType<string>()];
        return dependent.Length == 0 ? null : $"{dependent.Length} PG(s) may still depend on {osd}, for example {dependent[0]}";
    }

    private static string? GetDestroyBlocker(OsdMap map, OsdId osd, PgId pg, PgStat? stat)
    {
        if (stat is null || !map.MapPg(pg).Acting.Select(static o => o.Value).SequenceEqual(stat.Acting))
        {
            return $"{pg}, which has not reported statistics for its current acting set";
        }

        string[] states = stat.State.Split('+');
        if (!states.Contains("active") || states.Contains("stale") || stat.ObjectsUnfound > 0)
        {
            return $"{pg}, which is {stat.State}";
        }

        // An OSD that is down is not in any acting set, but may still have the only good replica.
        if (stat.ScrubErrors > (ulong)stat.ScrubErrorsByOsd.Where(c => c.Osd == osd.Value).Sum(static c => c.Errors))
        {
            return $"{pg}, which has inconsistent replicas on other OSDs (run 'cairn scrub --repair {pg}')";
        }

        // OSDs of older releases do not report which replicas are complete. In that case all of them are, if the PG is clean.
        int completeCount = (stat.CompleteReplicas.Count == 0 && states.Contains("clean") ? stat.Acting : stat.CompleteReplicas).Count(
            o => o != osd.Value);
        int min = map.Pools[pg.Pool].MinSize;
        return completeCount < min ? $"{pg}, which has {completeCount} complete replica(s) on other OSDs (min_size is {min})" : null;
    }

    public static IEnumerable<PgId> EnumeratePgs(OsdMap map) =>
        map.Pools.Values.SelectMany(static p => Enumerable.Range(0, (int)p.PgNum).Select(seed => new PgId(p.Id, (uint)seed)));
}
