using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Crush.Mapping;

namespace Cairn.Maps;

/// <summary>Finds the up set and the acting set of a PG. The result is the same as Ceph's, to the last bit.</summary>
/// <remarks>
/// CRUSH gives the raw set, from which OSDs that do not exist are dropped. Upmaps are applied next. Dropping the OSDs that are down gives
/// the up set. Primary affinity and the temp entries come last. A replicated pool closes the gaps. An erasure-coded pool keeps a hole,
/// because each place is a shard there.
/// </remarks>
public static class PgPlacement
{
    private const int Hole = CrushMap.NoItem;

    public static PgMapping Place(OsdMap map, PgId pg)
    {
        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            return new PgMapping([], OsdId.Nobody, [], OsdId.Nobody);
        }

        Span<int> up = stackalloc int[map.MaxPlaces(pool)];
        int count = map.MapUp(pool, pg, up, out int upPrimary);
        return map.ApplyTemps(pool, pg, up[..count], upPrimary);
    }

    /// <summary>Takes the up set of a PG to all of its mapping.</summary>
    public static PgMapping ApplyTemps(this OsdMap map, Pool pool, PgId pg, ReadOnlySpan<int> up, int upPrimary)
    {
        ImmutableArray<OsdId> upSet = ToSet(up);
        ImmutableArray<OsdId> acting = map.TempSet(pool, pg);
        int actingPrimary = FirstReal(acting);
        if (acting.IsEmpty)
        {
            (acting, actingPrimary) = (upSet, upPrimary);
        }

        if (map.PrimaryTemp.TryGetValue(pg, out OsdId primaryTemp))
        {
            actingPrimary = primaryTemp.Value;
        }

        return new PgMapping(upSet, new OsdId(upPrimary), acting, new OsdId(actingPrimary));
    }

    /// <summary>Returns the length of the longest set that a PG of the pool may have. Upmaps can be longer than the pool's size.</summary>
    public static int MaxPlaces(this OsdMap map, Pool pool)
    {
        int max = pool.Size;
        foreach (ImmutableArray<OsdId> upmap in map.PgUpmap.Values)
        {
            max = Math.Max(max, upmap.Length);
        }

        return max;
    }

    /// <summary>Asks CRUSH for the OSDs of a PG, and drops those that do not exist.</summary>
    public static int MapRaw(this OsdMap map, Pool pool, PgId pg, Span<int> raw)
    {
        int count = map.Crush.Mapper.Map(pool.CrushRule, CrushInput(pool, pg), raw[..pool.Size], map.Weights, pool.Id);
        return map.Drop(pool, raw, count, mustBeUp: false);
    }

    /// <summary>Writes the up set of a PG into <paramref name="up"/>, which has <see cref="MaxPlaces"/> places.</summary>
    /// <returns>Its length, holes included.</returns>
    public static int MapUp(this OsdMap map, Pool pool, PgId pg, Span<int> up, out int primary)
    {
        int count = map.MapRaw(pool, pg, up);
        return map.RawToUp(pool, pg, up, count, out primary);
    }

    /// <summary>Takes a raw set to the up set, in place.</summary>
    public static int RawToUp(this OsdMap map, Pool pool, PgId pg, Span<int> set, int count, out int primary)
    {
        if (map.PgUpmap.Count > 0 || map.PgUpmapItems.Count > 0)
        {
            count = map.ApplyUpmap(pg, set, count);
        }

        count = map.Drop(pool, set, count, mustBeUp: true);
        primary = FirstReal(set[..count]);
        if (map.AnyPrimaryAffinity)
        {
            map.ApplyPrimaryAffinity(pool, pg, set[..count], ref primary);
        }

        return count;
    }

    /// <summary>
    /// Returns the input that CRUSH maps for a PG, which is its seed cut to <c>pgp_num</c>. The pool is hashed in, so that pools do not lie
    /// on top of each other.
    /// </summary>
    public static uint CrushInput(Pool pool, PgId pg)
    {
        uint seed = ObjectHash.StableMod(pg.Seed, pool.PgpNum, ObjectHash.MaskFor(pool.PgpNum));
        return pool.Flags.HasFlag(PoolFlags.HashPsPool) ? CrushHash.Hash(seed, (uint)pool.Id) : seed + (uint)pool.Id;
    }

    public static int Drop(this OsdMap map, Pool pool, Span<int> set, int count, bool mustBeUp)
    {
        int kept = 0;
        for (int i = 0; i < count; i++)
        {
            bool stays = (uint)set[i] < (uint)map.Osds.Length && map.Osds[set[i]] is { } osd && (osd.Up || !mustBeUp);
            if (pool.Type == PoolType.Erasure)
            {
                set[i] = stays ? set[i] : Hole;
                kept++;
            }
            else if (stays)
            {
                set[kept++] = set[i];
            }
        }

        return kept;
    }

    public static int ApplyUpmap(this OsdMap map, PgId pg, Span<int> set, int count)
    {
        if (map.PgUpmap.TryGetValue(pg, out ImmutableArray<OsdId> upmap))
        {
            foreach (OsdId osd in upmap)
            {
                if (map.IsOut(osd))
                {
                    return count; // The whole upmap is void, and its items with it.
                }
            }

            count = upmap.Length;
            for (int i = 0; i < count; i++)
            {
                set[i] = upmap[i].Value;
            }
        }

        if (map.PgUpmapItems.TryGetValue(pg, out ImmutableArray<(OsdId From, OsdId To)> items))
        {
            foreach ((OsdId from, OsdId to) in items)
            {
                int at = set[..count].IndexOf(from.Value);
                if (at >= 0 && !map.IsOut(to) && !set[..count].Contains(to.Value))
                {
                    set[at] = to.Value;
                }
            }
        }

        return count;
    }

    // Only an id within the map can be out. An upmap to an id beyond it is kept, and its target is dropped because it does not exist.
    private static bool IsOut(this OsdMap map, OsdId osd) => (uint)osd.Value < (uint)map.Osds.Length && map.Weights[osd.Value] == 0;

    private static void ApplyPrimaryAffinity(this OsdMap map, Pool pool, PgId pg, Span<int> set, ref int primary)
    {
        if (!map.HasLoweredAffinity(set))
        {
            return;
        }

        uint input = CrushInput(pool, pg);
        int chosen = -1;
        for (int i = 0; i < set.Length; i++)
        {
            if (set[i] == Hole)
            {
                continue;
            }

            uint affinity = map.Osds[set[i]]!.PrimaryAffinity;
            if (affinity >= OsdState.FullWeight || CrushHash.Hash(input, (uint)set[i]) >> 16 < affinity)
            {
                chosen = i;
                break;
            }

            chosen = chosen < 0 ? i : chosen; // Declined; it serves if all do.
        }

        if (chosen < 0)
        {
            return;
        }

        primary = set[chosen];
        if (pool.Type != PoolType.Erasure)
        {
            set[..chosen].CopyTo(set[1..]);
            set[0] = primary;
        }
    }

    private static bool HasLoweredAffinity(this OsdMap map, ReadOnlySpan<int> set)
    {
        foreach (int osd in set)
        {
            if (osd != Hole && map.Osds[osd]!.PrimaryAffinity != OsdState.FullWeight)
            {
                return true;
            }
        }

        return false;
    }

    private static ImmutableArray<OsdId> TempSet(this OsdMap map, Pool pool, PgId pg)
    {
        if (!map.PgTemp.TryGetValue(pg, out ImmutableArray<OsdId> temp))
        {
            return [];
        }

        if (pool.Type == PoolType.Erasure)
        {
            return [.. temp.Select(osd => map.IsUp(osd) ? osd : OsdId.None)];
        }

        return [.. temp.Where(map.IsUp)];
    }

    public static ImmutableArray<OsdId> ToSet(ReadOnlySpan<int> osds)
    {
        var set = ImmutableArray.CreateBuilder<OsdId>(osds.Length);
        foreach (int osd in osds)
        {
            set.Add(new OsdId(osd));
        }

        return set.MoveToImmutable();
    }

    private static int FirstReal(ReadOnlySpan<int> set)
    {
        foreach (int osd in set)
        {
            if (osd != Hole)
            {
                return osd;
            }
        }

        return -1;
    }

    private static int FirstReal(ImmutableArray<OsdId> set)
    {
        foreach (OsdId osd in set)
        {
            if (osd != OsdId.None)
            {
                return osd.Value;
            }
        }

        return -1;
    }
}
