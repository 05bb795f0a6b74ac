using BenchmarkDotNet.Attributes;
using Cairn.Maps;

namespace Cairn.Benchmarks.Crush;

/// <summary>
/// Measures the cost of a new epoch with 10,000 OSDs and a pool of 500,000 PGs of size 3, on one core. Reports the time
/// for the entire pool.
/// </summary>
/// <remarks>Goal: under 1 s from scratch. Ceph's <c>osdmaptool</c> maps 131,000 PGs/s on such a map (3.8 s).</remarks>
[MemoryDiagnoser]
public class PoolMappingBenchmarks
{
    private readonly OsdMap _map = BenchMaps.BuildCluster(25, 20, 20, pgNum: 500_000);
    private OsdMap _oneOut = null!;
    private OsdMap _oneDown = null!;
    private PoolMapping _mapping = null!;

    [GlobalSetup]
    public void Setup()
    {
        OsdState osd = _map.Osds[4321]!;
        _oneOut = _map with { Epoch = _map.Epoch.Next, Osds = _map.Osds.SetItem(4321, osd with { Weight = 0 }) };
        _oneDown = _map with { Epoch = _map.Epoch.Next, Osds = _map.Osds.SetItem(4321, osd with { Up = false }) };
        _mapping = PoolMapping.Compute(_map, 1);
    }

    [Benchmark]
    public int MapEntirePool() => PoolMapping.Compute(_map, 1).RecomputedCount;

    [Benchmark]
    public int AfterOneOsdIsMarkedOut() => _mapping.Update(_oneOut).RecomputedCount;

    [Benchmark]
    public int AfterOneOsdIsDown() => _mapping.Update(_oneDown).RecomputedCount;
}
