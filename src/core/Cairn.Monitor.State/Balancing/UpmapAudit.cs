using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Balancing;

/// <summary>Finds upmap items that put a copy where the pool's CRUSH rule allows none.</summary>
/// <remarks>
/// An item was valid for the OSDs that CRUSH chose when it was made. Later CRUSH may put another copy on the host of the item's target. The
/// target may also be drained, or belong to another rule. Source: Ceph, <c>OSDMap::clean_pg_upmaps</c>.
/// </remarks>
public static class UpmapAudit
{
    /// <summary>Returns the PGs whose items must be removed, now that <paramref name="map"/> follows <paramref name="before"/>.</summary>
    public static IReadOnlyList<PgId> FindBroken(OsdMap before, OsdMap map)
    {
        List<PgId> broken = [];
        if (map.PgUpmapItems.IsEmpty || IsPlacedAlike(before, map))
        {
            return broken;
        }

        foreach (IGrouping<long, PgId> pgs in map.PgUpmapItems.Keys.GroupBy(pg => pg.Pool))
        {
            Pool pool = map.Pools[pgs.Key];
            if (map.Crush.Rules.TryGetValue(pool.CrushRule, out CrushRule? rule))
            {
                RuleShape shape = new(map.Crush, rule, map);
                broken.AddRange(pgs.Where(pg => !IsSound(map, pool, shape, pg)));
            }
        }

        return broken;
    }

    // A shortcut: OSDs go down and up far more often than CRUSH's inputs change.
    private static bool IsPlacedAlike(OsdMap before, OsdMap map) =>
        ReferenceEquals(before.PgUpmapItems, map.PgUpmapItems) && map.HasCrushAnswersOf(before);

    private static bool IsSound(OsdMap map, Pool pool, RuleShape shape, PgId pg)
    {
        if (map.PgUpmap.ContainsKey(pg))
        {
            return true; // An upmap for the whole PG was set by an admin.
        }

        Span<int> set = stackalloc int[map.MaxPlaces(pool)];
        set = set[..map.MapRaw(pool, pg, set)];
        Span<int> raw = stackalloc int[set.Length];
        set.CopyTo(raw);
        map.ApplyUpmap(pg, set, set.Length);
        for (int i = 0; i < set.Length; i++)
        {
            if (set[i] != raw[i] && !shape.MayStandIn(set, i, raw[i]))
            {
                return false;
            }
        }

        return true;
    }
}
