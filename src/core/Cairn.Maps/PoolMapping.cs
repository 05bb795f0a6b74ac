using System.Collections.Immutable;
using Cairn.Crush;

namespace Cairn.Maps;

/// <summary>
/// The mappings of all PGs of a pool. A daemon or client caches this for one epoch and advances it to the next with
/// <see cref="Update"/>.
/// </summary>
/// <remarks>
/// The raw CRUSH result is stored separately from the effects of upmaps, down OSDs, affinity and temp entries, because
/// it rarely changes between epochs. An OSD going down or coming up does not change it. Lowering an OSD's override
/// weight changes only the PGs that were mapped to that OSD: CRUSH accepts an OSD if its weight exceeds a hash value,
/// so every earlier rejection still stands.
/// </remarks>
public sealed class PoolMapping
{
    // The raw CRUSH results, with Pool.Size slots for each PG, and the number of slots that each PG uses. The arrays
    // are shared between epochs, and must not be modified.
    private readonly int[] _crush;
    private readonly int[] _crushCounts;

    // The up sets, with _maxSetSize slots for each PG, and the length and the primary of each set.
    private readonly int[] _up;
    private readonly int[] _upCounts;
    private readonly int[] _upPrimaries;
    private readonly int _maxSetSize;

    private PoolMapping(OsdMap map, Pool pool, int[] crush, int[] crushCounts, bool mustBeUp = true)
    {
        Map = map;
        Pool = pool;
        _crush = crush;
        _crushCounts = crushCounts;
        _maxSetSize = map.GetMaxSetSize(pool);
        _up = new int[pool.PgNum * _maxSetSize];
        _upCounts = new int[pool.PgNum];
        _upPrimaries = new int[pool.PgNum];
        for (uint seed = 0; seed < pool.PgNum; seed++)
        {
            ComputeUpSet(seed, mustBeUp);
        }
    }

    /// <summary>Reuses a mapping for a later map in which nothing that affects placement has changed.</summary>
    private PoolMapping(PoolMapping source, OsdMap map)
    {
        Map = map;
        Pool = source.Pool;
        _crush = source._crush;
        _crushCounts = source._crushCounts;
        _maxSetSize = source._maxSetSize;
        _up = source._up;
        _upCounts = source._upCounts;
        _upPrimaries = source._upPrimaries;
    }

    public OsdMap Map { get; }

    public Pool Pool { get; }

    /// <summary>
    /// The number of PGs for which CRUSH was run: all of them, or those that <see cref="Update"/> had to recompute.
    /// </summary>
    public int RecomputedCount { get; private init; }

    /// <summary>The mapping of a PG, by seed.</summary>
    public PgMapping this[uint seed] =>
        Map.ApplyTempMappings(Pool, new PgId(Pool.Id, seed), GetUpSet(seed), _upPrimaries[seed]);

    /// <summary>Returns the mapping of a PG in another map, without running CRUSH.</summary>
    /// <param name="map">
    /// A map for which <see cref="OsdMap.HasSameCrushInputs"/> is true with respect to <see cref="Map"/>.
    /// </param>
    /// <param name="seed">The seed of the PG.</param>
    public PgMapping RecomputeMapping(OsdMap map, uint seed)
    {
        var pg = new PgId(Pool.Id, seed);
        Span<int> set = stackalloc int[map.GetMaxSetSize(Pool)];
        int count = CopyRawSet(map, seed, set);
        count = map.ConvertRawToUp(Pool, pg, set, count, out int primary);
        return map.ApplyTempMappings(Pool, pg, set[..count], primary);
    }

    /// <summary>
    /// Whether a PG is served by its up set and has the same mapping as in an earlier epoch. Does not allocate.
    /// </summary>
    public bool IsUnchanged(uint seed, PgMapping earlier)
    {
        ReadOnlySpan<int> up = GetUpSet(seed);
        bool wasServedByUpSet = earlier.Up == earlier.Acting && earlier.ActingPrimary == earlier.UpPrimary;
        if (!wasServedByUpSet)
        {
            return false;
        }

        if (!PgPlacement.AreSameSet(earlier.Up, up) || earlier.UpPrimary != GetUpPrimary(seed))
        {
            return false;
        }

        var pg = new PgId(Pool.Id, seed);
        return !Map.PgTemp.ContainsKey(pg) && !Map.PrimaryTemp.ContainsKey(pg);
    }

    /// <summary>
    /// Returns the up set of a PG, in which <see cref="CrushMap.NoItem"/> is a hole. Does not allocate.
    /// </summary>
    public ReadOnlySpan<int> GetUpSet(uint seed) => _up.AsSpan((int)seed * _maxSetSize, _upCounts[seed]);

    public OsdId GetUpPrimary(uint seed) => new(_upPrimaries[seed]);

    /// <param name="map">The map.</param>
    /// <param name="pool">The pool, which must exist in the map.</param>
    public static PoolMapping Compute(OsdMap map, long pool) => Compute(map, pool, mustBeUp: true);

    /// <summary>
    /// Applies CRUSH and upmaps only, to find where PGs belong regardless of which OSDs are down. It computes no
    /// primaries.
    /// </summary>
    public static PoolMapping ComputeRaw(OsdMap map, long pool) => Compute(map, pool, mustBeUp: false);

    private static PoolMapping Compute(OsdMap map, long poolId, bool mustBeUp)
    {
        Pool pool = map.Pools[poolId];
        var crush = new int[pool.PgNum * pool.Size];
        var counts = new int[pool.PgNum];
        var inputs = new uint[pool.PgNum];
        for (uint seed = 0; seed < pool.PgNum; seed++)
        {
            inputs[seed] = PgPlacement.GetCrushInput(pool, new PgId(poolId, seed));
        }

        map.Crush.Mapper.MapMany(pool.CrushRule, inputs, pool.Size, crush, counts, map.Weights, poolId);
        return new PoolMapping(map, pool, crush, counts, mustBeUp) { RecomputedCount = inputs.Length };
    }

    /// <summary>
    /// Returns the mapping for a later map, recomputing only what may have changed. A mapping has two stages: CRUSH
    /// chooses each PG's OSDs, which is expensive, and the up set then applies overrides and omits OSDs that are down.
    /// </summary>
    /// <param name="next">A map that still has the pool.</param>
    public PoolMapping Update(OsdMap next)
    {
        Pool pool = next.Pools[Pool.Id];
        if (HasSameUpSetInputs(next, pool))
        {
            // Both stages are reused. This case is common, because most snapshots create their own epoch.
            return new PoolMapping(this, next);
        }

        // A change of the CRUSH settings can move any PG.
        if (!HasSameCrushSettings(next, pool))
        {
            return Compute(next, Pool.Id);
        }

        // An OSD with a higher weight can attract any PG.
        bool hasRaisedWeight = !TryFindLoweredWeights(next, out HashSet<int> lowered);
        if (hasRaisedWeight)
        {
            return Compute(next, Pool.Id);
        }

        // If no weight has changed, the CRUSH results are still valid, and only the up sets are derived again.
        if (lowered.Count == 0)
        {
            return new PoolMapping(next, pool, _crush, _crushCounts);
        }

        // A lower weight can move only the PGs that were mapped to that OSD.
        return RerunCrush(next, pool, FindAffectedPgs(lowered));
    }

    /// <summary>Whether everything that determines the up sets is the same instance in the next map.</summary>
    private bool HasSameUpSetInputs(OsdMap next, Pool pool) =>
        ReferenceEquals(pool, Pool)
        && next.Osds == Map.Osds
        && ReferenceEquals(next.Crush, Map.Crush)
        && ReferenceEquals(next.PgUpmap, Map.PgUpmap)
        && ReferenceEquals(next.PgUpmapItems, Map.PgUpmapItems);

    /// <summary>Whether CRUSH has the same inputs in the next map, apart from the override weights.</summary>
    private bool HasSameCrushSettings(OsdMap next, Pool pool) =>
        ReferenceEquals(Map.Crush, next.Crush)
        && pool.PgNum == Pool.PgNum
        && pool.PgpNum == Pool.PgpNum
        && pool.Size == Pool.Size
        && pool.CrushRule == Pool.CrushRule
        && pool.Type == Pool.Type
        && pool.Flags == Pool.Flags;

    /// <summary>
    /// Runs CRUSH for the PGs with the given seeds (their numbers within the pool), and keeps the results of all other
    /// PGs. A result is a row of pool.Size OSD IDs in a flat array, and its count is the number of IDs in use.
    /// </summary>
    private PoolMapping RerunCrush(OsdMap next, Pool pool, List<int> seeds)
    {
        uint[] inputs = GetCrushInputs(pool, seeds);
        var newResults = new int[inputs.Length * pool.Size];
        var newCounts = new int[inputs.Length];
        next.Crush.Mapper.MapMany(pool.CrushRule, inputs, pool.Size, newResults, newCounts, next.Weights, pool.Id);

        // The arrays are shared with earlier epochs, so the new results go into copies.
        int[] allResults = [.. _crush];
        int[] allCounts = [.. _crushCounts];
        for (int i = 0; i < inputs.Length; i++)
        {
            int seed = seeds[i];
            Span<int> result = newResults.AsSpan(i * pool.Size, pool.Size);
            result.CopyTo(allResults.AsSpan(seed * pool.Size));
            allCounts[seed] = newCounts[i];
        }

        return new PoolMapping(next, pool, allResults, allCounts) { RecomputedCount = inputs.Length };
    }

    private static uint[] GetCrushInputs(Pool pool, List<int> seeds)
    {
        var inputs = new uint[seeds.Count];
        for (int i = 0; i < inputs.Length; i++)
        {
            inputs[i] = PgPlacement.GetCrushInput(pool, new PgId(pool.Id, (uint)seeds[i]));
        }

        return inputs;
    }

    /// <summary>Finds the OSDs whose override weight is lower in the next map.</summary>
    /// <returns>False if any override weight increased, which can move any PG to that OSD.</returns>
    private bool TryFindLoweredWeights(OsdMap next, out HashSet<int> lowered)
    {
        lowered = [];
        ReadOnlySpan<uint> old = Map.Weights;
        ReadOnlySpan<uint> now = next.Weights;
        for (int osd = 0; osd < Math.Max(old.Length, now.Length); osd++)
        {
            uint before = osd < old.Length ? old[osd] : 0;
            uint after = osd < now.Length ? now[osd] : 0;
            if (after > before)
            {
                return false;
            }

            if (after < before)
            {
                lowered.Add(osd);
            }
        }

        return true;
    }

    /// <summary>Returns the seeds of the PGs that CRUSH mapped to any of the given OSDs.</summary>
    private List<int> FindAffectedPgs(HashSet<int> lowered)
    {
        var affected = new List<int>();
        for (int seed = 0; seed < _crushCounts.Length; seed++)
        {
            foreach (int osd in _crush.AsSpan(seed * Pool.Size, _crushCounts[seed]))
            {
                if (lowered.Contains(osd))
                {
                    affected.Add(seed);
                    break;
                }
            }
        }

        return affected;
    }

    private void ComputeUpSet(uint seed, bool mustBeUp)
    {
        var pg = new PgId(Pool.Id, seed);
        Span<int> set = _up.AsSpan((int)seed * _maxSetSize, _maxSetSize);
        int count = CopyRawSet(Map, seed, set);
        if (mustBeUp)
        {
            _upCounts[seed] = Map.ConvertRawToUp(Pool, pg, set, count, out int primary);
            _upPrimaries[seed] = primary;
        }
        else
        {
            _upCounts[seed] = Map.ApplyUpmap(pg, set, count);
        }
    }

    /// <summary>Copies a PG's CRUSH result into a set, and drops the OSDs that do not exist in the map.</summary>
    /// <returns>The length of the set, including holes.</returns>
    private int CopyRawSet(OsdMap map, uint seed, Span<int> set)
    {
        int count = _crushCounts[seed];
        _crush.AsSpan((int)seed * Pool.Size, count).CopyTo(set);
        return map.RemoveUnavailableOsds(Pool, set, count, mustBeUp: false);
    }
}
