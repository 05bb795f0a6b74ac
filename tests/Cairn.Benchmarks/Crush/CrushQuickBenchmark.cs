using System.Diagnostics;

namespace Cairn.Benchmarks.Crush;

/// <summary>
/// A quick benchmark that takes seconds rather than minutes. It reports the best of many short runs, which is least
/// affected by other load.
/// </summary>
internal static class CrushQuickBenchmark
{
    public static void Print(TextWriter output)
    {
        output.WriteLine("CRUSH mappings/s, one core, best run of 3 s (goal: 2,688,000 on 5x5x4, 652,000 on 25x20x20)");
        foreach (string map in new[] { "5x5x4", "25x20x20", "25x20x20 uneven" })
        {
            foreach (string mode in new[] { "firstn", "indep" })
            {
                var benchmark = new CrushMappingBenchmarks { Map = map, Mode = mode };
                benchmark.Setup();
                double batchRate = CrushMappingBenchmarks.Inputs / MeasureBest(() => benchmark.Many());
                double singleRate = CrushMappingBenchmarks.Inputs / MeasureBest(() => benchmark.OneByOne());
                output.WriteLine(
                    $"  {map, -16} {mode, -7} batch {batchRate, 12:N0}   individually {singleRate, 12:N0}"
                );
            }
        }

        var pool = new PoolMappingBenchmarks();
        pool.Setup();
        output.WriteLine("500,000 PGs of size 3 on 10,000 OSDs, one core, best run of 3 s (goal: under 1 s)");
        output.WriteLine($"  entire pool {MeasureBest(() => pool.MapEntirePool()) * 1000:N0} ms");
        output.WriteLine(
            $"  after one OSD is marked out {MeasureBest(() => pool.AfterOneOsdIsMarkedOut()) * 1000:N0} ms"
        );
        output.WriteLine($"  after one OSD is down {MeasureBest(() => pool.AfterOneOsdIsDown()) * 1000:N0} ms");
    }

    private static double MeasureBest(Func<int> work)
    {
        double best = double.MaxValue;
        // Run for a fixed time, not a fixed count, because tiered compilation optimizes hot code only after a delay.
        for (long began = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(began).TotalSeconds < 3; )
        {
            long start = Stopwatch.GetTimestamp();
            work();
            best = Math.Min(best, Stopwatch.GetElapsedTime(start).TotalSeconds);
        }

        return best;
    }
}
