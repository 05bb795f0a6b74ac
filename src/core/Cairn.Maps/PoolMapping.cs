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
    private readonly int[] _crush;
    private readonly int[] _crushCounts;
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
        (Map, Pool, _maxSetSize) = (map, source.Pool, source._maxSetSize);
        (_crush, _crushCounts) = (source._crush, source._crushCounts);
        (_up, _upCounts, _upPrimaries) = (source._up, source._upCounts, source._upPrimaries);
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
        _crush.AsSpan((int)seed * Pool.Size, _crushCounts[seed]).CopyTo(set);
        int count = map.ConvertRawToUp(
            Pool,
            pg,
            set,
            map.RemoveUnavailableOsds(Pool, set, _crushCounts[seed], mustBeUp: false),
            out int primary
        );
        return map.ApplyTempMappings(Pool, pg, set[..count], primary);
    }

    /// <summary>
    /// Whether a PG is served by its up set and has the same mapping as in an earlier epoch. Does not allocate.
    /// </summary>
    public bool IsUnchanged(uint seed, PgMapping earlier)
    {
        ReadOnlySpan<int> up = GetUpSet(seed);
        bool isSame =
            earlier.Up == earlier.Acting
            && earlier.Up.Length == up.Length
            && earlier.UpPrimary == GetUpPrimary(seed)
            && earlier.ActingPrimary == earlier.UpPrimary;
        for (int i = 0; isSame && i < up.Length; i++)
        {
            isSame = earlier.Up[i].Value == up[i];
        }

        var pg = new PgId(Pool.Id, seed);
        return isSame && !Map.PgTemp.ContainsKey(pg) && !Map.PrimaryTemp.ContainsKey(pg);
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

    private static PoolMapping Compute(OsdMap map, long pool, bool mustBeUp)
    {
        Pool found = map.Pools[pool];
        var crush = new int[found.PgNum * found.Size];
        var counts = new int[found.PgNum];
        var inputs = new uint[found.PgNum];
        for (uint seed = 0; seed < found.PgNum; seed++)
        {
            inputs[seed] = PgPlacement.GetCrushInput(found, new PgId(pool, seed));
        }

        map.Crush.Mapper.MapMany(found.CrushRule, inputs, found.Size, crush, counts, map.Weights, pool);
        return new PoolMapping(map, found, crush, counts, mustBeUp) { RecomputedCount = inputs.Length };
    }

    /// <summary>Returns the mapping for a later map, recomputing only what may have changed.</summary>
    /// <param name="next">A map that still has the pool.</param>
    public PoolMapping Update(OsdMap next)
    {
        Pool pool = next.Pools[Pool.Id];
        bool isSame =
            ReferenceEquals(pool, Pool)
            && next.Osds == Map.Osds
            && ReferenceEquals(next.Crush, Map.Crush)
            && ReferenceEquals(next.PgUpmap, Map.PgUpmap)
            && ReferenceEquals(next.PgUpmapItems, Map.PgUpmapItems);
        if (isSame)
        {
            return new PoolMapping(this, next); // This is common, because most snapshots create their own epoch.
        }

        bool samePlacement =
            ReferenceEquals(Map.Crush, next.Crush)
            && pool.PgNum == Pool.PgNum
            && pool.PgpNum == Pool.PgpNum
            && pool.Size == Pool.Size
            && pool.CrushRule == Pool.CrushRule
            && pool.Type == Pool.Type
            && pool.Flags == Pool.Flags;
        if (!samePlacement || !TryFindLoweredWeights(next, out HashSet<int> lowered))
        {
            return Compute(next, Pool.Id);
        }

        if (lowered.Count == 0)
        {
            return new PoolMapping(next, pool, _crush, _crushCounts);
        }

        int[] crush = [.. _crush];
        int[] counts = [.. _crushCounts];
        List<int> affected = FindAffectedPgs(lowered);
        var inputs = new uint[affected.Count];
        for (int i = 0; i < inputs.Length; i++)
        {
            inputs[i] = PgPlacement.GetCrushInput(pool, new PgId(pool.Id, (uint)affected[i]));
        }

        var results = new int[inputs.Length * pool.Size];
        var resultCounts = new int[inputs.Length];
        next.Crush.Mapper.MapMany(pool.CrushRule, inputs, pool.Size, results, resultCounts, next.Weights, pool.Id);
        for (int i = 0; i < inputs.Length; i++)
        {
            results.AsSpan(i * pool.Size, pool.Size).CopyTo(crush.AsSpan(affected[i] * pool.Size));
            counts[affected[i]] = resultCounts[i];
        }

        return new PoolMapping(next, pool, crush, counts) { RecomputedCount = inputs.Length };
    }

    // Returns false if any override weight increased, which can move any PG to that OSD.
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
        int count = _crushCounts[seed];
        _crush.AsSpan((int)seed * Pool.Size, count).CopyTo(set);
        count = Map.RemoveUnavailableOsds(Pool, set, count, mustBeUp: false);
        _upCounts[seed] = mustBeUp
            ? Map.ConvertRawToUp(Pool, pg, set, count, out _upPrimaries[seed])
            : Map.ApplyUpmap(pg, set, count);
    }
}
