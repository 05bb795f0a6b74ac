using System.Collections.Immutable;
using Cairn.Crush;

namespace Cairn.Maps;

/// <summary>
/// All PGs of a pool, mapped: what a daemon or client keeps of an epoch, and takes to the next with <see cref="Update"/>.
/// </summary>
/// <remarks>
/// CRUSH's raw result is kept apart from what upmaps, down OSDs, affinity and temp entries make of it, because it rarely changes between
/// epochs. An OSD that goes down or up does not change it. An OSD whose override weight falls changes only the PGs that were mapped to it:
/// CRUSH accepts an OSD if its weight is above some hash, so it rejects again whatever it rejected before.
/// </remarks>
public sealed class PoolMapping
{
    private readonly int[] _crush;
    private readonly int[] _crushCounts;
    private readonly int[] _up;
    private readonly int[] _upCounts;
    private readonly int[] _upPrimaries;
    private readonly int _places;

    private PoolMapping(OsdMap map, Pool pool, int[] crush, int[] crushCounts, bool mustBeUp = true)
    {
        Map = map;
        Pool = pool;
        _crush = crush;
        _crushCounts = crushCounts;
        _places = map.MaxPlaces(pool);
        _up = new int[pool.PgNum * _places];
        _upCounts = new int[pool.PgNum];
        _upPrimaries = new int[pool.PgNum];
        for (uint seed = 0; seed < pool.PgNum; seed++)
        {
            ComputeUp(seed, mustBeUp);
        }
    }

    /// <summary>Reuses a mapping for a later map in which nothing that affects placement has changed.</summary>
    private PoolMapping(PoolMapping same, OsdMap map)
    {
        (Map, Pool, _places) = (map, same.Pool, same._places);
        (_crush, _crushCounts) = (same._crush, same._crushCounts);
        (_up, _upCounts, _upPrimaries) = (same._up, same._upCounts, same._upPrimaries);
    }

    public OsdMap Map { get; }

    public Pool Pool { get; }

    /// <summary>How many PGs CRUSH was run for: all of them, or those that <see cref="Update"/> had to recompute.</summary>
    public int Recomputed { get; private init; }

    /// <summary>The mapping of a PG, by seed.</summary>
    public PgMapping this[uint seed] => Map.ApplyTemps(Pool, new PgId(Pool.Id, seed), UpOf(seed), _upPrimaries[seed]);

    /// <summary>The mapping of a PG in another map, without running CRUSH.</summary>
    /// <param name="map">One of which <see cref="OsdMap.HasCrushAnswersOf"/> holds with <see cref="Map"/>.</param>
    /// <param name="seed">The PG.</param>
    public PgMapping In(OsdMap map, uint seed)
    {
        var pg = new PgId(Pool.Id, seed);
        Span<int> set = stackalloc int[map.MaxPlaces(Pool)];
        _crush.AsSpan((int)seed * Pool.Size, _crushCounts[seed]).CopyTo(set);
        int count = map.RawToUp(Pool, pg, set, map.Drop(Pool, set, _crushCounts[seed], mustBeUp: false), out int primary);
        return map.ApplyTemps(Pool, pg, set[..count], primary);
    }

    /// <summary>Whether a PG is served by its up set, and has the same mapping as in an earlier epoch. It allocates nothing.</summary>
    public bool IsAt(uint seed, PgMapping earlier)
    {
        ReadOnlySpan<int> up = UpOf(seed);
        bool isSame = earlier.Up == earlier.Acting && earlier.Up.Length == up.Length
            && earlier.UpPrimary == UpPrimaryOf(seed) && earlier.ActingPrimary == earlier.UpPrimary;
        for (int i = 0; isSame && i < up.Length; i++)
        {
            isSame = earlier.Up[i].Value == up[i];
        }

        var pg = new PgId(Pool.Id, seed);
        return isSame && !Map.PgTemp.ContainsKey(pg) && !Map.PrimaryTemp.ContainsKey(pg);
    }

    /// <summary>The up set of a PG; <see cref="CrushMap.NoItem"/> is a hole. Nothing is allocated.</summary>
    public ReadOnlySpan<int> UpOf(uint seed) => _up.AsSpan((int)seed * _places, _upCounts[seed]);

    public OsdId UpPrimaryOf(uint seed) => new(_upPrimaries[seed]);

    /// <param name="map">The map.</param>
    /// <param name="pool">The pool, which must exist in the map.</param>
    public static PoolMapping Compute(OsdMap map, long pool) => Compute(map, pool, mustBeUp: true);

    /// <summary>
    /// Applies CRUSH and upmaps only, to find where PGs belong regardless of which OSDs are down. It computes no primaries.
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
            inputs[seed] = PgPlacement.CrushInput(found, new PgId(pool, seed));
        }

        map.Crush.Mapper.MapMany(found.CrushRule, inputs, found.Size, crush, counts, map.Weights, pool);
        return new PoolMapping(map, found, crush, counts, mustBeUp) { Recomputed = inputs.Length };
    }

    /// <summary>The mapping in a later map. Only what may have changed is recomputed.</summary>
    /// <param name="next">A map that still has the pool.</param>
    public PoolMapping Update(OsdMap next)
    {
        Pool pool = next.Pools[Pool.Id];
        bool isSame = ReferenceEquals(pool, Pool) && next.Osds == Map.Osds && ReferenceEquals(next.Crush, Map.Crush)
            && ReferenceEquals(next.PgUpmap, Map.PgUpmap) && ReferenceEquals(next.PgUpmapItems, Map.PgUpmapItems);
        if (isSame)
        {
            return new PoolMapping(this, next); // This is common: most snapshots make an epoch of their own.
        }

        bool samePlacement = ReferenceEquals(Map.Crush, next.Crush) && pool.PgNum == Pool.PgNum && pool.PgpNum == Pool.PgpNum
            && pool.Size == Pool.Size && pool.CrushRule == Pool.CrushRule && pool.Type == Pool.Type && pool.Flags == Pool.Flags;
        if (!samePlacement || !TryFindLowered(next, out HashSet<int> lowered))
        {
            return Compute(next, Pool.Id);
        }

        if (lowered.Count == 0)
        {
            return new PoolMapping(next, pool, _crush, _crushCounts);
        }

        int[] crush = [.. _crush];
        int[] counts = [.. _crushCounts];
        List<int> affected = FindAffected(lowered);
        var inputs = new uint[affected.Count];
        for (int i = 0; i < inputs.Length; i++)
        {
            inputs[i] = PgPlacement.CrushInput(pool, new PgId(pool.Id, (uint)affected[i]));
        }

        var results = new int[inputs.Length * pool.Size];
        var resultCounts = new int[inputs.Length];
        next.Crush.Mapper.MapMany(pool.CrushRule, inputs, pool.Size, results, resultCounts, next.Weights, pool.Id);
        for (int i = 0; i < inputs.Length; i++)
        {
            results.AsSpan(i * pool.Size, pool.Size).CopyTo(crush.AsSpan(affected[i] * pool.Size));
            counts[affected[i]] = resultCounts[i];
        }

        return new PoolMapping(next, pool, crush, counts) { Recomputed = inputs.Length };
    }

    // False if some in-weight rose, which may draw any PG to that OSD.
    private bool TryFindLowered(OsdMap next, out HashSet<int> lowered)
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

    private List<int> FindAffected(HashSet<int> lowered)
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

    private void ComputeUp(uint seed, bool mustBeUp)
    {
        var pg = new PgId(Pool.Id, seed);
        Span<int> set = _up.AsSpan((int)seed * _places, _places);
        int count = _crushCounts[seed];
        _crush.AsSpan((int)seed * Pool.Size, count).CopyTo(set);
        count = Map.Drop(Pool, set, count, mustBeUp: false);
        _upCounts[seed] = mustBeUp
            ? Map.RawToUp(Pool, pg, set, count, out _upPrimaries[seed])
            : Map.ApplyUpmap(pg, set, count);
    }
}
