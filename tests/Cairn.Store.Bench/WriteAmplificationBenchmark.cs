using Cairn.Objects.Transactions;

namespace Cairn.Store.Bench;

/// <summary>
/// Measures the write amplification (including WAL, destaging, index and cleaning) and latency of continuous random 4
/// KiB overwrites at several fill levels.
/// </summary>
internal static class WriteAmplificationBenchmark
{
    private const int Writers = 16;

    public static async Task RunAsync(BenchOptions options, Report report)
    {
        var store = new StoreOptions { CapacityBytes = options.Quick ? 512L << 20 : 2L << 30 };
        double emptyLatency = 0;
        foreach (int percent in (int[])[5, 50, 80, 90])
        {
            await using BenchStore bench = await BenchStore.CreateAsync(options.Directory, store);
            int objects = await FillAsync(bench, bench.Store.Usage.TotalBytes / 100 * percent);
            byte[] piece = new byte[4096];
            Task Write() => bench.WriteAsync(Random.Shared.Next(objects), (ulong)Random.Shared.Next(256) * 4096, piece);

            // Warm up until the sequentially written data is fragmented, since only then does the cleaner reach a
            // steady state. Count writes rather than time, because the cleaner works in bursts.
            long writesPerPass = objects * 256L;
            await BenchStore.RunAsync(Writers, writesPerPass * 3 / 2, Write);
            var latency = new List<double>();
            var factor = new List<double>();
            for (int round = 0; round < options.Rounds; round++)
            {
                long before = bench.Store.BytesWritten;
                BenchmarkResult benchmarkResult = await BenchStore.RunAsync(Writers, writesPerPass / 2, Write);
                latency.Add(benchmarkResult.P50);
                factor.Add((bench.Store.BytesWritten - before) / (benchmarkResult.Count * 4096.0));
            }

            // The first fill level stands for an empty store, with which the others are compared.
            if (percent == 5)
            {
                emptyLatency = latency.Order().ElementAt(latency.Count / 2);
            }

            report.Add(
                $"{percent} % full: bytes written for each",
                factor,
                "x",
                percent == 80 ? 3 : null,
                atMost: true
            );
            report.Add(
                $"{percent} % full: median latency / empty",
                latency.Select(l => l / emptyLatency),
                "x",
                percent == 80 ? 2 : null,
                atMost: true
            );
        }
    }

    private static async Task<int> FillAsync(BenchStore bench, long bytes)
    {
        byte[] data = new byte[1 << 20];
        Random.Shared.NextBytes(data);
        int objects = 0;
        for (; bench.Store.Usage.DataBytes < bytes; objects++)
        {
            try
            {
                await bench.WriteAsync(objects, 0, data);
            }
            catch (StoreFullException e)
            {
                Console.WriteLine($"  store full early, at {objects} MiB: {e.Message}");
                break;
            }
        }

        return objects;
    }
}
