using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Crush.Mapping;

namespace Cairn.Maps;

/// <summary>Computes the up set and the acting set of a PG. The result is identical to Ceph's.</summary>
/// <remarks>
/// CRUSH produces the raw set, from which nonexistent OSDs are dropped. Upmaps are applied next. Dropping the down OSDs
/// yields the up set. Primary affinity and the temp entries are applied last. A replicated pool closes the gaps. An
/// erasure-coded pool keeps holes, because each position is a shard. Unlike in Ceph, an OSD with a slow disk is passed
/// over as the primary.
/// </remarks>
public static class PgPlacement
{
    private const int Hole = CrushMap.NoItem;
    private const int NoPrimary = -1;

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
        int actingPrimary = map.ChooseTempPrimary(acting);
        if (!acting.Any(static osd => osd.IsValid))
        {
            acting = upSet;
            actingPrimary = upPrimary;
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
        uint input = GetCrushInput(pool, pg);
        int count = map.Crush.Mapper.Map(pool.CrushRule, input, raw[..pool.Size], map.Weights, pool.Id);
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

    /// <summary>
    /// Removes the OSDs that do not exist from a set, in place. An erasure-coded pool gets holes in their positions,
    /// and a replicated pool closes the gaps.
    /// </summary>
    /// <param name="mustBeUp">Whether the OSDs that are down are removed too.</param>
    /// <returns>The new length of the set, including holes.</returns>
    public static int RemoveUnavailableOsds(this OsdMap map, Pool pool, Span<int> set, int count, bool mustBeUp)
    {
        // The set is compacted as it is read. This is the number of positions that have been written.
        int kept = 0;
        for (int i = 0; i < count; i++)
        {
            int id = set[i];
            OsdState? osd = map.GetOsd(new OsdId(id));
            bool isAvailable = osd is not null && (osd.Up || !mustBeUp);
            if (isAvailable)
            {
                set[kept] = id;
                kept++;
            }
            else if (pool.Type == PoolType.Erasure)
            {
                set[kept] = Hole;
                kept++;
            }
        }

        return kept;
    }

    /// <summary>
    /// Applies the upmaps, which are explicit overrides of a PG's placement, to the first <paramref name="count"/> OSD
    /// IDs in the set. <c>pg_upmap</c> replaces all of them, and then <c>pg_upmap_items</c> replaces single OSDs.
    /// </summary>
    /// <returns>The new length of the set.</returns>
    public static int ApplyUpmap(this OsdMap map, PgId pg, Span<int> set, int count)
    {
        if (map.PgUpmap.TryGetValue(pg, out ImmutableArray<OsdId> upmap))
        {
            if (map.IsAnyOut(upmap))
            {
                return count; // The entire upmap is ignored, including its items.
            }

            count = upmap.Length;
            for (int i = 0; i < count; i++)
            {
                set[i] = upmap[i].Value;
            }
        }

        if (map.PgUpmapItems.TryGetValue(pg, out ImmutableArray<(OsdId From, OsdId To)> items))
        {
            ApplyUpmapItems(map, items, set[..count]);
        }

        return count;
    }

    /// <summary>Replaces the source OSD of each pair by its target, in place.</summary>
    private static void ApplyUpmapItems(OsdMap map, ImmutableArray<(OsdId From, OsdId To)> items, Span<int> members)
    {
        foreach ((OsdId from, OsdId to) in items)
        {
            // A pair is ignored if its source is not in the set, or if its target is out or already a member.
            int position = members.IndexOf(from.Value);
            if (position >= 0 && !map.IsOut(to) && !members.Contains(to.Value))
            {
                members[position] = to.Value;
            }
        }
    }

    private static bool IsAnyOut(this OsdMap map, ImmutableArray<OsdId> osds)
    {
        foreach (OsdId osd in osds)
        {
            if (map.IsOut(osd))
            {
                return true;
            }
        }

        return false;
    }

    // Only an ID within the map can be out. An upmap to an ID beyond it is kept, and its target is dropped because it
    // does not exist.
    private static bool IsOut(this OsdMap map, OsdId osd) =>
        (uint)osd.Value < (uint)map.Osds.Length && map.Weights[osd.Value] == 0;

    /// <summary>
    /// Chooses the primary according to the OSDs' affinities. In a replicated pool, it is moved to the front of the
    /// set.
    /// </summary>
    private static void ApplyPrimaryAffinity(this OsdMap map, Pool pool, PgId pg, Span<int> set, ref int primary)
    {
        if (!map.HasNonDefaultAffinity(set))
        {
            return;
        }

        int chosen = map.ChoosePrimaryPosition(set, GetCrushInput(pool, pg));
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

    /// <summary>
    /// Returns the position of the first OSD that passes a pseudorandom test whose probability is its affinity. If all
    /// OSDs fail, the first one that is not slow is chosen, or else the first.
    /// Returns -1 if the set has only holes.
    /// </summary>
    private static int ChoosePrimaryPosition(this OsdMap map, ReadOnlySpan<int> set, uint crushInput)
    {
        for (int i = 0; i < set.Length; i++)
        {
            if (set[i] != Hole && IsAcceptedAsPrimary(map, set[i], crushInput))
            {
                return i;
            }
        }

        for (int i = 0; i < set.Length; i++)
        {
            if (set[i] != Hole && !map.Osds[set[i]]!.IsSlow)
            {
                return i;
            }
        }

        return set.IndexOfAnyExcept(Hole);
    }

    /// <summary>
    /// Makes a pseudorandom decision that succeeds with the probability of the OSD's primary affinity.
    /// </summary>
    private static bool IsAcceptedAsPrimary(OsdMap map, int osd, uint crushInput)
    {
        uint affinity = GetEffectiveAffinity(map.Osds[osd]!);
        if (affinity >= OsdState.FullWeight)
        {
            return true;
        }

        // The upper half of the hash is a fraction in 16.16 fixed point, like the affinity.
        uint draw = CrushHash.Hash(crushInput, (uint)osd) >> 16;
        return draw < affinity;
    }

    private static uint GetEffectiveAffinity(OsdState osd) => osd.IsSlow ? 0 : osd.PrimaryAffinity;

    private static bool HasNonDefaultAffinity(this OsdMap map, ReadOnlySpan<int> set)
    {
        foreach (int osd in set)
        {
            if (osd != Hole && GetEffectiveAffinity(map.Osds[osd]!) != OsdState.FullWeight)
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

    /// <summary>Whether two sets have the same OSDs in the same positions.</summary>
    internal static bool AreSameSet(ImmutableArray<OsdId> osds, ReadOnlySpan<int> ids)
    {
        if (osds.Length != ids.Length)
        {
            return false;
        }

        for (int i = 0; i < ids.Length; i++)
        {
            if (osds[i].Value != ids[i])
            {
                return false;
            }
        }

        return true;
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

        return NoPrimary;
    }

    /// <summary>Returns the first OSD of a <c>pg_temp</c> entry that is not slow, or else its first OSD.</summary>
    private static int ChooseTempPrimary(this OsdMap map, ImmutableArray<OsdId> set)
    {
        int firstSlow = NoPrimary;
        foreach (OsdId osd in set)
        {
            if (osd == OsdId.None)
            {
                continue;
            }

            if (!map.IsSlow(osd))
            {
                return osd.Value;
            }

            if (firstSlow == NoPrimary)
            {
                firstSlow = osd.Value;
            }
        }

        return firstSlow;
    }
}
