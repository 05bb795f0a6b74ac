namespace Cairn.Store.Bench;

/// <summary>Measures durable 4 MiB overwrites of existing objects.</summary>
internal static class LargeWriteBenchmark
{
    private const int Bytes = 4 << 20;
    private const int Objects = 128;

    public static async Task RunAsync(BenchOptions options, Report report)
    {
        await using BenchStore bench = await BenchStore.CreateAsync(
            options.Directory,
            new StoreOptions { CapacityBytes = 4L << 30 }
        );
        using var raw = new RawDisk(options.Directory);
        ReadOnlyMemory<byte> data = BenchStore.CreateAlignedData(Bytes);
        int next = 0;
        Task Write() => bench.WriteAsync(Interlocked.Increment(ref next) % Objects, 0, data);

        // Warm up until segments are reused, since the first write to each is slower.
        await BenchStore.RunAsync(4, 3 * options.RoundDuration, Write);
        var disk = new List<BenchmarkResult>();
        var one = new List<BenchmarkResult>();
        var four = new List<BenchmarkResult>();
        for (int round = 0; round < options.Rounds; round++)
        {
            await BenchStore.WaitUntilIdleAsync();
            disk.Add(await BenchStore.RunAsync(1, options.RoundDuration, () =>
                {
                    raw.Write(Bytes);
                    return Task.CompletedTask;
                }));
            one.Add(await BenchStore.RunAsync(1, options.RoundDuration, Write));
            four.Add(await BenchStore.RunAsync(4, options.RoundDuration, Write));
        }

        report.Add(
            "write 4 MiB: raw, written and synced one by one",
            disk.Select(static r => r.PerSecond * 4),
            "MiB/s"
        );
        report.Add("write 4 MiB, 1 writer: store", one.Select(static r => r.PerSecond * 4), "MiB/s");
        report.Add("write 4 MiB, 4 writers: store", four.Select(static r => r.PerSecond * 4), "MiB/s");
        report.Add(
            "write 4 MiB, 4 writers: store / raw rate",
            four.Zip(disk, static (s, d) => 100 * s.PerSecond / d.PerSecond),
            "%",
            80
        );
        report.Add("write 4 MiB, 4 writers: CPU", four.Select(static r => r.Cpu), "us");
    }
}
