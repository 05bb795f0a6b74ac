using System.Diagnostics;
using Cairn.Maps.Commands;

namespace Cairn.Benchmarks.Monitors;

/// <summary>
/// Measures the cost of a large cluster's life cycle to its leader monitor. Time is simulated; CPU time and memory are
/// real.
/// </summary>
internal sealed class LargeClusterBenchmark
{
    private const double CoresMax = 1;
    private const long MemoryMax = 1 << 30;

    private readonly BenchLeader _leader = new();
    private readonly BenchOsds _osds;
    private readonly TextWriter _output;
    private readonly int _count;
    private bool _passed = true;

    private LargeClusterBenchmark(int count, TextWriter output)
    {
        _osds = new BenchOsds(_leader, count);
        _count = count;
        _output = output;
    }

    /// <returns>Whether the cluster behaved as expected, within one core and 1 GiB.</returns>
    public static bool Run(int osds, TextWriter output) => new LargeClusterBenchmark(osds, output).RunPhases();

    private bool RunPhases()
    {
        // In a small cluster a fifth of the OSDs stands in for the rack.
        int rack = Math.Min(BenchOsds.PerRack, _count / 5);
        _output.WriteLine($"{"", -20} seconds epochs bytes/epoch      max  full map cores   MiB  top tasks");
        RunPhase("create OSDs", 5, _count, _osds.Create, up: 0);
        RunPhase("first boot", 25, _count, _osds.Boot, up: _count);
        CreatePools();
        RunPhase("create pools", 20, 0, _osds.Boot, up: _count, isHealthy: true);
        RunPhase("peace", 30, 0, _osds.Boot, up: _count, isHealthy: true);
        StopOsds(rack);
        RunPhase("rack fails", 35, 0, _osds.Boot, up: _count - rack);
        RunPhase("rack returns", 20, rack, _osds.Boot, up: _count, isHealthy: true);
        StopOsds(_count);
        RunPhase("all OSDs lose power", 25, 0, _osds.Boot, up: 0);
        RunPhase("boot storm", 30, _count, _osds.Boot, up: _count, isHealthy: true);
        RunPhase("remove a rack", 15, rack, _osds.Remove, up: _count - rack, isHealthy: true);
        _osds.BeginBackfill();
        RunPhase("backfill starts", 10, 0, _osds.Boot, up: _count - rack);
        RunPhase("backfill continues", 10, 40, _ => _osds.EndBackfill(), up: _count - rack);
        _output.WriteLine(
            $"{_count} OSDs, {_leader.Map.Pools.Values.Sum(static p => p.PgNum)} PGs; MiB is the peak of the process so far"
        );
        _output.WriteLine($"{GC.GetTotalMemory(forceFullCollection: true) >> 20} MiB are in use at the end");
        _output.WriteLine(_passed ? "under 1 core and 1 GiB" : "FAILED: see the marked lines");
        return _passed;
    }

    private void StopOsds(int count)
    {
        for (int osd = 0; osd < count; osd++)
        {
            _osds.Stop(osd);
        }
    }

    /// <summary>
    /// Creates five pools with a total of 100 PG replicas per OSD, within the limit of 65,536 PGs per pool.
    /// </summary>
    private void CreatePools()
    {
        for (int i = 0; i < 5; i++)
        {
            uint pgs = (uint)Math.Min(65_536, _count * 100 / 3 / 5);
            _leader.Propose(
                new Command
                {
                    PoolCreate = new PoolCreate
                    {
                        Name = $"pool{i}",
                        Size = 3,
                        PgNum = pgs,
                    },
                }
            );
        }
    }

    /// <summary>
    /// Runs a phase in which the first OSDs perform an action one after another, within the first two fifths of the
    /// time.
    /// </summary>
    private void RunPhase(string name, int seconds, int osds, Action<int> act, int up, bool isHealthy = false)
    {
        int epochsBefore = _leader.IncrementalBytes.Count();
        long steps = seconds * 1000 / BenchLeader.StepMs;
        int next = 0;
        for (int step = 1; step <= steps; step++)
        {
            long dueByNow = Math.Min(osds, osds * step * 5L / (2 * steps));
            for (; next < dueByNow; next++)
            {
                act(next);
            }

            _osds.Step();
            _leader.Step();
        }

        int[] bytes = [.. _leader.IncrementalBytes.Skip(epochsBefore)];
        double cores = _leader.Costs.Total.TotalSeconds / seconds;
        long memory = Process.GetCurrentProcess().PeakWorkingSet64;
        string? problem = FindProblem(up, isHealthy, isOverBudget: cores >= CoresMax || memory >= MemoryMax);
        _passed &= problem is null;
        _output.WriteLine(
            $"{name, -20} {seconds, 7} {bytes.Length, 6} "
                + $"{bytes.DefaultIfEmpty().Average(), 11:0} {bytes.DefaultIfEmpty().Max(), 8} "
                + $"{_leader.Map.Encode().Length, 9} {cores, 5:0.00} {memory >> 20, 5}  "
                + _leader.Costs.SummarizeAndReset()
                + (problem is null ? "" : $" <- {problem}")
        );
    }

    /// <returns>What is wrong at the end of a phase, or null if nothing is.</returns>
    private string? FindProblem(int expectedUp, bool mustBeHealthy, bool isOverBudget)
    {
        int up = _leader.Map.Osds.Count(static o => o is { Up: true });
        if (up != expectedUp)
        {
            return $"{up} OSDs are up, expected {expectedUp}";
        }

        if (mustBeHealthy && _leader.EvaluateHealth().Checks is [var check, ..])
        {
            return check.Summary;
        }

        return isOverBudget ? "over budget" : null;
    }
}
