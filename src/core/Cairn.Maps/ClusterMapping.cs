using System.Collections.Immutable;

namespace Cairn.Maps;

/// <summary>The placement of all PGs of a map. Most of it stays the same from one epoch to the next.</summary>
public sealed class ClusterMapping
{
    private readonly ImmutableDictionary<long, PoolMapping> _pools;

    private ClusterMapping(OsdMap map, ImmutableDictionary<long, PoolMapping> pools)
    {
        Map = map;
        _pools = pools;
    }

    public OsdMap Map { get; }

    /// <summary>The mapping of a pool, which must be in the map.</summary>
    public PoolMapping this[long pool] => _pools[pool];

    /// <param name="map">The map.</param>
    /// <param name="previous">
    /// The mapping of another epoch, if available. Only the parts that may have changed are then recomputed.
    /// </param>
    public static ClusterMapping Compute(OsdMap map, ClusterMapping? previous)
    {
        var pools = ImmutableDictionary.CreateBuilder<long, PoolMapping>();
        foreach (long pool in map.Pools.Keys)
        {
            PoolMapping? earlier = previous?._pools.GetValueOrDefault(pool);
            pools[pool] = earlier is null ? PoolMapping.Compute(map, pool) : earlier.Update(map);
        }

        return new ClusterMapping(map, pools.ToImmutable());
    }
}
