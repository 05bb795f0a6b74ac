using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Crush.Mapping;

namespace Cairn.Maps;

/// <summary>Computes the up set and the acting set of a PG. The result is identical to Ceph's.</summary>
/// <remarks>
/// CRUSH produces the raw set, from which nonexistent OSDs are dropped. Upmaps are applied next. Dropping the down OSDs
/// yields the up set. Primary affinity and the temp entries are applied last. A replicated pool closes the gaps. An
/// erasure-coded pool keeps holes, because each position is a shard.
/// </remarks>
public static class PgPlacement
{
    private const int Hole = CrushMap.NoItem;

    public static PgMapping ComputeMapping(OsdMap map, PgId pg)
    {
        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            return new PgMapping([], OsdId.NoPrimary, [], OsdId.NoPrimary);
        }

        Span<int> up = stackalloc int[map.GetMaxSetSize(pool)];
        int count = map.ComputeUpSet(pool, pg, up, out int upPrimary);
        return map.ApplyTempMappings(pool, pg, up[..count], upPrimary);
    }

    /// <summary>Computes the full mapping of a PG from its up set.</summary>
    public static PgMapping ApplyTempMappings(this OsdMap map, Pool pool, PgId pg, ReadOnlySpan<int> up, int upPrimary)
    {
        ImmutableArray<OsdId> upSet = ToOsdIds(up);
        ImmutableArray<OsdId> acting = map.GetPgTempOsds(pool, pg);
        int actingPrimary = FindFirstOsd(acting);
        if (!acting.Any(static osd => osd.IsValid))
        {
            (acting, actingPrimary) = (upSet, upPrimary);
        }

        if (map.PrimaryTemp.TryGetValue(pg, out OsdId primaryTemp))
        {
            actingPrimary = primaryTemp.Value;
        }

        return new PgMapping(upSet, new OsdId(upPrimary), acting, new OsdId(actingPrimary));
    }

    /// <summary>
    /// Returns the length of the longest set that a PG of the pool may have. Upmaps can be longer than the pool's size.
    /// </summary>
    public static int GetMaxSetSize(this OsdMap map, Pool pool)
    {
        int max = pool.Size;
        foreach (ImmutableArray<OsdId> upmap in map.PgUpmap.Values)
        {
            max = Math.Max(max, upmap.Length);
        }

        return max;
    }

    /// <summary>Runs CRUSH for a PG and drops the OSDs that do not exist.</summary>
    public static int ComputeRawSet(this OsdMap map, Pool pool, PgId pg, Span<int> raw)
    {
        int count = map.Crush.Mapper.Map(
            pool.CrushRule,
            GetCrushInput(pool, pg),
            raw[..pool.Size],
            map.Weights,
            pool.Id
        );
        return map.RemoveUnavailableOsds(pool, raw, count, mustBeUp: false);
    }

    /// <summary>
    /// Writes the up set of a PG into <paramref name="up"/>, whose length must be <see cref="GetMaxSetSize"/>.
    /// </summary>
    /// <returns>The length of the set, including holes.</returns>
    public static int ComputeUpSet(this OsdMap map, Pool pool, PgId pg, Span<int> up, out int primary)
    {
        int count = map.ComputeRawSet(pool, pg, up);
        return map.ConvertRawToUp(pool, pg, up, count, out primary);
    }

    /// <summary>Converts a raw set to the up set, in place.</summary>
    public static int ConvertRawToUp(this OsdMap map, Pool pool, PgId pg, Span<int> set, int count, out int primary)
    {
        if (map.PgUpmap.Count > 0 || map.PgUpmapItems.Count > 0)
        {
            count = map.ApplyUpmap(pg, set, count);
        }

        count = map.RemoveUnavailableOsds(pool, set, count, mustBeUp: true);
        primary = FindFirstOsd(set[..count]);
        if (map.HasPrimaryAffinity)
        {
            map.ApplyPrimaryAffinity(pool, pg, set[..count], ref primary);
        }

        return count;
    }

    /// <summary>
    /// Returns the CRUSH input for a PG, which is its seed reduced to <c>pgp_num</c>. The pool ID is hashed in so that
    /// pools do not overlap on the same OSDs.
    /// </summary>
    public static uint GetCrushInput(Pool pool, PgId pg)
    {
        uint seed = ObjectHash.StableMod(pg.Seed, pool.PgpNum, ObjectHash.GetPgNumMask(pool.PgpNum));
        return pool.Flags.HasFlag(PoolFlags.HashPsPool) ? CrushHash.Hash(seed, (uint)pool.Id) : seed + (uint)pool.Id;
    }

    public static int RemoveUnavailableOsds(this OsdMap map, Pool pool, Span<int> set, int count, bool mustBeUp)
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
                    return count; // The entire upmap is ignored, including its items.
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

    // Only an id within the map can be out. An upmap to an id beyond it is kept, and its target is dropped because it
    // does not exist.
    private static bool IsOut(this OsdMap map, OsdId osd) =>
        (uint)osd.Value < (uint)map.Osds.Length && map.Weights[osd.Value] == 0;

    private static void ApplyPrimaryAffinity(this OsdMap map, Pool pool, PgId pg, Span<int> set, ref int primary)
    {
        if (!map.HasNonDefaultAffinity(set))
        {
            return;
        }

        uint input = GetCrushInput(pool, pg);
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

            chosen = chosen < 0 ? i : chosen; // Rejected, but used as the fallback if all are rejected.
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

    private static bool HasNonDefaultAffinity(this OsdMap map, ReadOnlySpan<int> set)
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

    private static ImmutableArray<OsdId> GetPgTempOsds(this OsdMap map, Pool pool, PgId pg)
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

    public static ImmutableArray<OsdId> ToOsdIds(ReadOnlySpan<int> osds)
    {
        var set = ImmutableArray.CreateBuilder<OsdId>(osds.Length);
        foreach (int osd in osds)
        {
            set.Add(new OsdId(osd));
        }

        return set.MoveToImmutable();
    }

    private static int FindFirstOsd(ReadOnlySpan<int> set)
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

    private static int FindFirstOsd(ImmutableArray<OsdId> set)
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
