using Cairn.Crush;

namespace Cairn.Maps.Balancing;

/// <summary>Finds upmap items that put a copy where the pool's CRUSH rule allows none.</summary>
/// <remarks>
/// An item was sound among the OSDs that CRUSH chose then. When CRUSH places the PG's other copies anew, one may come to lie on the host of
/// the item's target; or the target is to be emptied, or belongs to another rule. Source: Ceph, <c>OSDMap::clean_pg_upmaps</c>.
/// </remarks>
public static class UpmapAudit
{
    /// <summary>The PGs whose items are to go, now that <paramref name="map"/> follows on <paramref name="before"/>.</summary>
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
