using System.Diagnostics;
using Cairn.Maps.Commands;

namespace Cairn.Benchmarks.Monitors;

/// <summary>What the life of a large cluster costs its leading monitor. Time is simulated; processor time and memory are real.</summary>
internal sealed class LargeCluster
{
    private const double CoresMax = 1;
    private const long MemoryMax = 1 << 30;

    private readonly BenchLeader _leader = new();
    private readonly BenchOsds _osds;
    private readonly TextWriter _output;
    private readonly int _count;
    private bool _holds = true;

    private LargeCluster(int count, TextWriter output) => (_osds, _count, _output) = (new BenchOsds(_leader, count), count, output);

    /// <returns>Whether the cluster did what it should, within one core and 1 GiB.</returns>
    public static bool Run(int osds, TextWriter output) => new LargeCluster(osds, output).Live();

    private bool Live()
    {
        // In a small cluster a fifth of the OSDs stands in for the rack.
        int rack = Math.Min(BenchOsds.PerRack, _count / 5);
        _output.WriteLine($"{"",-20} seconds epochs bytes/epoch     most  full map cores   MiB  most for");
        Phase("OSDs are made", 5, _count, _osds.Create, up: 0);
        Phase("first boot", 25, _count, _osds.Boot, up: _count);
        CreatePools();
        Phase("pools are made", 20, 0, _osds.Boot, up: _count, isHealthy: true);
        Phase("peace", 30, 0, _osds.Boot, up: _count, isHealthy: true);
        Enumerable.Range(0, rack).ToList().ForEach(_osds.Stop);
        Phase("a rack is lost", 35, 0, _osds.Boot, up: _count - rack);
        Phase("the rack is back", 20, rack, _osds.Boot, up: _count, isHealthy: true);
        Enumerable.Range(0, _count).ToList().ForEach(_osds.Stop);
        Phase("all OSDs lose power", 25, 0, _osds.Boot, up: 0);
        Phase("boot storm", 30, _count, _osds.Boot, up: _count, isHealthy: true);
        Phase("a rack is removed", 15, rack, _osds.Remove, up: _count - rack, isHealthy: true);
        _osds.BeginBackfill();
        Phase("backfill begins", 10, 0, _osds.Boot, up: _count - rack);
        Phase("backfill goes on", 10, 40, _ => _osds.EndBackfill(), up: _count - rack);
        _output.WriteLine($"{_count} OSDs, {_leader.Map.Pools.Values.Sum(static p => p.PgNum)} PGs; MiB is the peak of the process so far");
        _output.WriteLine($"{GC.GetTotalMemory(forceFullCollection: true) >> 20} MiB are in use at the end");
        _output.WriteLine(_holds ? "under 1 core and 1 GiB" : "FAILED: see the lines that are marked");
        return _holds;
    }

    /// <summary>Five pools that come to 100 PG copies on each OSD together, as far as a pool's 65,536 PGs allow.</summary>
    private void CreatePools()
    {
        for (int i = 0; i < 5; i++)
        {
            uint pgs = (uint)Math.Min(65_536, _count * 100 / 3 / 5);
            _leader.Propose(new Command { PoolCreate = new PoolCreate { Name = $"pool{i}", Size = 3, PgNum = pgs } });
        }
    }

    /// <summary>Has the first OSDs do something, one after the other within the first two fifths of the time.</summary>
    private void Phase(string name, int seconds, int osds, Action<int> act, int up, bool isHealthy = false)
    {
        int epochsBefore = _leader.IncrementalBytes.Count();
        long steps = seconds * 1000 / BenchLeader.StepMs;
        for (int step = 1, next = 0; step <= steps; step++)
        {
            for (; next < Math.Min(osds, osds * step * 5L / (2 * steps)); next++)
            {
                act(next);
            }

            _osds.Step();
            _leader.Step();
        }

        int[] bytes = [.. _leader.IncrementalBytes.Skip(epochsBefore)];
        double cores = _leader.Costs.Total.TotalSeconds / seconds;
        long memory = Process.GetCurrentProcess().PeakWorkingSet64;
        string? wrong = _leader.Map.Osds.Count(static o => o is { Up: true }) is var are && are != up ? $"{are} OSDs are up, not {up}"
            : isHealthy && _leader.Health().Checks is [var check, ..] ? check.Summary
            : cores >= CoresMax || memory >= MemoryMax ? "over the budget"
            : null;
        _holds &= wrong is null;
        _output.WriteLine(
            $"{name,-20} {seconds,7} {bytes.Length,6} {bytes.DefaultIfEmpty().Average(),11:0} {bytes.DefaultIfEmpty().Max(),8} "
            + $"{_leader.Map.Encode().Length,9} {cores,5:0.00} {memory >> 20,5}  {_leader.Costs.Close()}"
            + (wrong is null ? "" : $" <- {wrong}"));
    }
}
