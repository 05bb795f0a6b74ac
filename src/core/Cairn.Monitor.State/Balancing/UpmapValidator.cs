using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Balancing;

/// <summary>Finds upmap items that place a replica in violation of the pool's CRUSH rule.</summary>
/// <remarks>
/// An item is valid for the OSDs that CRUSH chose when it was created. CRUSH may later place another replica on the
/// host of the item's target. The target may also be drained or moved to another rule. Source: Ceph,
/// <c>OSDMap::clean_pg_upmaps</c>.
/// </remarks>
public static class UpmapValidator
{
    /// <summary>
    /// Returns the PGs whose items must be removed, now that <paramref name="map"/> follows <paramref name="before"/>.
    /// </summary>
    public static IReadOnlyList<PgId> FindInvalid(OsdMap before, OsdMap map)
    {
        List<PgId> invalid = [];
        if (map.PgUpmapItems.IsEmpty || HasSamePlacement(before, map))
        {
            return invalid;
        }

        foreach (IGrouping<long, PgId> pgs in map.PgUpmapItems.Keys.GroupBy(pg => pg.Pool))
        {
            Pool pool = map.Pools[pgs.Key];
            if (map.Crush.Rules.TryGetValue(pool.CrushRule, out CrushRule? rule))
            {
                RuleTopology topology = new(map.Crush, rule, map);
                invalid.AddRange(pgs.Where(pg => !IsValid(map, pool, topology, pg)));
            }
        }

        return invalid;
    }

    // This check usually avoids the validation, because OSDs go down and come up far more often than the inputs of
    // CRUSH change.
    private static bool HasSamePlacement(OsdMap before, OsdMap map) =>
        ReferenceEquals(before.PgUpmapItems, map.PgUpmapItems) && map.HasSameCrushInputs(before);

    /// <summary>
    /// Whether a placement group (PG) still satisfies its pool's placement rule after its upmap items are applied. Each
    /// item replaces one OSD of the computed (CRUSH) placement with another.
    /// </summary>
    private static bool IsValid(OsdMap map, Pool pool, RuleTopology topology, PgId pg)
    {
        if (map.PgUpmap.ContainsKey(pg))
        {
            return true; // A pg_upmap entry for the entire PG was set by an administrator.
        }

        Span<int> buffer = stackalloc int[map.GetMaxSetSize(pool)];
        int count = map.ComputeRawSet(pool, pg, buffer);
        Span<int> chosenByCrush = buffer[..count];

        Span<int> members = stackalloc int[count];
        chosenByCrush.CopyTo(members);
        map.ApplyUpmap(pg, members, count);

        for (int i = 0; i < count; i++)
        {
            bool isReplaced = members[i] != chosenByCrush[i];
            if (isReplaced && !topology.IsValidSubstitute(members, i, chosenByCrush[i]))
            {
                return false;
            }
        }

        return true;
    }
}
