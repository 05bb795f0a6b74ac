namespace Cairn.Store.Bench;

/// <summary>Measures 4 MiB reads, uncached and cached 4 KiB reads, and sequential reads of an object.</summary>
internal static class ReadBenchmark
{
    private const int Bytes = 4 << 20;
    private const int Objects = 256;
    private const int SequentialBytes = 64 << 10;

    public static async Task RunAsync(BenchOptions options, Report report)
    {
        await using BenchStore bench = await BenchStore.CreateAsync(options.Directory, new StoreOptions());
        using var raw = new RawDisk(options.Directory);
        await using BenchStore without = await BenchStore.CreateAsync(
            options.Directory,
            new StoreOptions { MaxReadaheadBytes = 0 }
        );
        byte[] data = new byte[Bytes];
        Random.Shared.NextBytes(data);
        for (int o = 0; o < Objects; o++)
        {
            await bench.WriteAsync(o, 0, data);
            await without.WriteAsync(o, 0, data);
        }

        await BenchStore.WaitUntilIdleAsync();
        var results = new Dictionary<string, List<BenchmarkResult>>();
        async Task Measure(string name, int readers, Func<Task> work)
        {
            BenchmarkResult benchmarkResult = await BenchStore.RunAsync(readers, options.RoundDuration, work);
            results.TryAdd(name, []);
            results[name].Add(benchmarkResult);
        }

        for (int round = 0; round < options.Rounds; round++)
        {
            await Measure("raw 4m", 4, () => raw.ReadAsync(Bytes));
            await Measure("4m", 4, () => bench.ReadAsync(Random.Shared.Next(Objects), 0, Bytes));
            foreach (int readers in (int[])[1, 16])
            {
                await Measure($"raw 4k {readers}", readers, () => raw.ReadAsync(4096));
                await Measure($"4k {readers}", readers, () =>
                    bench.ReadAsync(Random.Shared.Next(Objects), Random.Shared.Next(Bytes / 4096) * 4096L, 4096)
                );
            }

            await Measure("warm", 1, () =>
                bench.ReadAsync(Random.Shared.Next(8), Random.Shared.Next(256) * 4096L, 4096)
            );
            await Measure("cached", 1, () =>
                bench.ReadAsync(Random.Shared.Next(8), Random.Shared.Next(256) * 4096L, 4096)
            );
            await Measure("raw 64k", 1, () => raw.ReadAsync(SequentialBytes));
            await Measure("one by one", 1, CreateSequentialReader(without));
            await Measure("sequential", 1, CreateSequentialReader(bench));
        }

        IEnumerable<double> GetRates(string name) => results[name].Select(static r => r.PerSecond);
        IEnumerable<double> GetPercentages(string name, string baseline) =>
            GetRates(name).Zip(GetRates(baseline), static (s, d) => 100 * s / d);
        report.Add("read 4 MiB, 4 readers: raw", GetRates("raw 4m").Select(static r => 4 * r), "MiB/s");
        report.Add("read 4 MiB, 4 readers: store / raw rate", GetPercentages("4m", "raw 4m"), "%", 80);
        foreach (int readers in (int[])[1, 16])
        {
            report.Add($"read 4 KiB, {readers} readers: raw", GetRates($"raw 4k {readers}"), "1/s");
            report.Add(
                $"read 4 KiB, {readers} readers: store / raw rate",
                GetPercentages($"4k {readers}", $"raw 4k {readers}"),
                "%",
                70
            );
        }

        report.Add(
            "read 4 KiB from cache, 1 reader: CPU",
            results["cached"].Select(static r => r.Cpu),
            "us",
            2,
            atMost: true
        );
        report.Add("read 4 KiB from cache, 1 reader: rate", GetRates("cached"), "1/s", 500_000);
        report.Add("read 64 KiB, 1 reader: raw", GetRates("raw 64k").Select(static r => r / 16), "MiB/s");
        report.Add(
            "read 64 KiB in sequence, without readahead",
            GetRates("one by one").Select(static r => r / 16),
            "MiB/s"
        );
        report.Add("read 64 KiB in sequence", GetRates("sequential").Select(static r => r / 16), "MiB/s");
        report.Add(
            "read 64 KiB in sequence: CPU without readahead",
            results["one by one"].Select(static r => r.Cpu),
            "us"
        );
        report.Add("read 64 KiB in sequence: CPU", results["sequential"].Select(static r => r.Cpu), "us");
    }

    private static Func<Task> CreateSequentialReader(BenchStore bench)
    {
        long at = 0;
        return () =>
        {
            at += SequentialBytes;
            return bench.ReadAsync((int)(at / Bytes % Objects), at % Bytes, SequentialBytes);
        };
    }
}
