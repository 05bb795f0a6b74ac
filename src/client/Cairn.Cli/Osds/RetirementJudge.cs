using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Osds;

/// <summary>Decides whether the cluster can do without some OSDs.</summary>
internal static class RetirementJudge
{
    /// <summary>
    /// Says why PGs could never have all their copies without these OSDs. Other OSDs count even if they are down, because they may come
    /// back.
    /// </summary>
    /// <returns>Null: they can.</returns>
    public static string? WhyNoPlace(OsdMap map, IReadOnlyList<int> leaving)
    {
        OsdMap after = WithAllUp(map, leaving);
        PgId[] poor = [.. PgsOf(map).Where(pg => after.MapPg(pg).Up.Count(static o => o.IsReal) < map.Pools[pg.Pool].Size)];
        return poor.Length == 0 ? null : $"{poor.Length} PGs, such as {poor[0]}, would lack a copy: CRUSH finds no other place for it";
    }

    /// <summary>The map in which all OSDs are up, and those that leave are out.</summary>
    public static OsdMap WithAllUp(OsdMap map, IReadOnlyList<int> leaving) => map with
    {
        Osds = [.. map.Osds.Select((o, id) => o is null ? null : o with { Up = true, Weight = leaving.Contains(id) ? 0 : o.Weight })],
    };

    /// <summary>
    /// Says why an OSD's disk can't be given up as it is. It can be when every PG is serving, and has at least min_size complete copies on
    /// other OSDs. All PGs are checked, because one that has moved away from the OSD may still need its data.
    /// </summary>
    /// <returns>Null: it can.</returns>
    public static string? WhyNeeded(OsdMap map, OsdId osd, IEnumerable<PgStat> stats)
    {
        Dictionary<PgId, PgStat> byPg = stats.ToDictionary(static s => new PgId(s.Pool, s.Seed));
        string[] needing = [.. PgsOf(map).Select(pg => WhyNeeded(map, osd, pg, byPg.GetValueOrDefault(pg))).OfType<string>()];
        return needing.Length == 0 ? null : $"{needing.Length} PGs may need what {osd} holds, such as {needing[0]}";
    }

    private static string? WhyNeeded(OsdMap map, OsdId osd, PgId pg, PgStat? stat)
    {
        if (stat is null || !map.MapPg(pg).Acting.Select(static o => o.Value).SequenceEqual(stat.Acting))
        {
            return $"{pg}, which has not reported since its last change";
        }

        string[] states = stat.State.Split('+');
        if (!states.Contains("active") || states.Contains("stale") || stat.ObjectsUnfound > 0)
        {
            return $"{pg}, which is {stat.State}";
        }

        // An OSD that is down is in no acting set, and may have the only good copy all the same.
        if (stat.ScrubErrors > (ulong)stat.BadCopies.Where(c => c.Osd == osd.Value).Sum(static c => c.Errors))
        {
            return $"{pg}, which has bad copies on other OSDs: 'cairn scrub --repair {pg}'";
        }

        // Older OSDs do not say which copies are whole. Then all are, if the PG is clean.
        int whole = (stat.WholeCopies.Count == 0 && states.Contains("clean") ? stat.Acting : stat.WholeCopies).Count(o => o != osd.Value);
        int min = map.Pools[pg.Pool].MinSize;
        return whole < min ? $"{pg}, which has {whole} whole copies elsewhere and a min_size of {min}" : null;
    }

    public static IEnumerable<PgId> PgsOf(OsdMap map) =>
        map.Pools.Values.SelectMany(static p => Enumerable.Range(0, (int)p.PgNum).Select(seed => new PgId(p.Id, (uint)seed)));
}
