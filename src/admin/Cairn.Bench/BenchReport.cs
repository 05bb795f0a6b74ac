namespace Cairn.Bench;

/// <summary>The results of a benchmark. Latencies are in milliseconds.</summary>
public sealed record BenchReport
{
    private const int BytesPerMib = 1 << 20;

    /// <summary>The workload: "write", "read" or "mixed".</summary>
    public required string Work { get; init; }

    /// <summary>The access pattern, in lowercase.</summary>
    public required string Pattern { get; init; }

    /// <summary>The size of an object.</summary>
    public required int Size { get; init; }

    /// <summary>The size of an operation.</summary>
    public required int OpSize { get; init; }

    /// <summary>The number of concurrent operations.</summary>
    public required int InFlight { get; init; }

    /// <summary>The number of clients.</summary>
    public required int Threads { get; init; }

    /// <summary>The number of namespaces.</summary>
    public required int Namespaces { get; init; }

    /// <summary>The time before the measurement.</summary>
    public required double WarmUpSeconds { get; init; }

    /// <summary>The duration of the measurement.</summary>
    public required double Seconds { get; init; }

    /// <summary>The number of operations that succeeded.</summary>
    public required long Ops { get; init; }

    /// <summary>The number of operations that failed.</summary>
    public long Errors { get; init; }

    /// <summary>The message of the first failure or mismatch.</summary>
    public string? FirstError { get; init; }

    /// <summary>The rate of operations.</summary>
    public required double OpsPerSecond { get; init; }

    /// <summary>The throughput.</summary>
    public required double MibPerSecond { get; init; }

    /// <summary>The mean latency.</summary>
    public required double MeanMs { get; init; }

    /// <summary>The median latency.</summary>
    public required double P50Ms { get; init; }

    /// <summary>The 90th percentile of the latency.</summary>
    public required double P90Ms { get; init; }

    /// <summary>The 99th percentile of the latency.</summary>
    public required double P99Ms { get; init; }

    /// <summary>The 99.9th percentile of the latency.</summary>
    public required double P999Ms { get; init; }

    /// <summary>The highest latency.</summary>
    public required double MaxMs { get; init; }

    /// <summary>The longest time without any operation finishing.</summary>
    public double LongestStallMs { get; init; }

    /// <summary>
    /// The operations that finished in each second, for up to an hour. This shows how an event in the cluster affected
    /// the rate.
    /// </summary>
    public IReadOnlyList<long> OpsBySecond { get; init; } = [];

    /// <summary>The slowest client's number of operations, divided by the mean.</summary>
    public required double SlowestThreadShare { get; init; }

    /// <summary>The latencies, grouped by powers of two.</summary>
    public required IReadOnlyList<HistogramBucket> Histogram { get; init; }

    /// <summary>The resource usage of every process that responded, including the client.</summary>
    public required IReadOnlyList<ProcessResourceUsage> Processes { get; init; }

    /// <summary>The client's CPU time per operation.</summary>
    public required double ClientCpuUsPerOp { get; init; }

    /// <summary>The CPU time per operation of all processes combined.</summary>
    public required double CpuUsPerOp { get; init; }

    /// <summary>The number of writes that were read back, or null if none were to be.</summary>
    public long? Verified { get; init; }

    /// <summary>The number of those that returned other data.</summary>
    public long? Mismatches { get; init; }

    /// <summary>Computes the rates and the rounded latencies of a run from its raw measurements.</summary>
    /// <param name="completed">The number of measured operations that succeeded.</param>
    internal static BenchReport Create(
        string work,
        BenchOptions options,
        TimeSpan elapsed,
        long completed,
        LatencyHistogram latencies,
        IReadOnlyList<ProcessResourceUsage> processes,
        long[] completedByThread
    )
    {
        static double ToMs(double microseconds) => Math.Round(microseconds / 1000, 4);

        double opsPerSecond = completed / elapsed.TotalSeconds;

        double slowestThreadShare = GetSlowestThreadShare(completedByThread, completed);
        double clientCpuUsPerOp = processes.Where(static c => c.Name == "client").Sum(static c => c.CpuUsPerOp);
        IEnumerable<HistogramBucket> histogram = latencies
            .GroupByPowersOfTwo()
            .Select(static b => new HistogramBucket(ToMs(b.BelowMicroseconds), b.Count));

        return new BenchReport
        {
            Work = work,
            Pattern = options.Pattern.ToString().ToLowerInvariant(),
            Size = options.Size,
            OpSize = options.OpSize,
            InFlight = options.InFlight,
            Threads = options.Threads,
            Namespaces = options.Namespaces,
            WarmUpSeconds = options.WarmUp.TotalSeconds,
            Seconds = Math.Round(elapsed.TotalSeconds, 3),
            Ops = completed,
            OpsPerSecond = Math.Round(opsPerSecond, 1),
            MibPerSecond = Math.Round(opsPerSecond * options.OpSize / BytesPerMib, 2),
            MeanMs = ToMs(latencies.MeanMicroseconds),
            P50Ms = ToMs(latencies.GetPercentile(0.50)),
            P90Ms = ToMs(latencies.GetPercentile(0.90)),
            P99Ms = ToMs(latencies.GetPercentile(0.99)),
            P999Ms = ToMs(latencies.GetPercentile(0.999)),
            MaxMs = ToMs(latencies.MaxMicroseconds),
            SlowestThreadShare = Math.Round(slowestThreadShare, 3),
            Histogram = [.. histogram],
            Processes = processes,
            ClientCpuUsPerOp = Math.Round(clientCpuUsPerOp, 2),
            CpuUsPerOp = Math.Round(processes.Sum(static c => c.CpuUsPerOp), 2),
        };
    }

    /// <summary>Returns the slowest client's number of operations, divided by the mean of all clients.</summary>
    private static double GetSlowestThreadShare(long[] completedByThread, long completed) =>
        completed == 0 ? 0 : completedByThread.Min() * (double)completedByThread.Length / completed;
}

/// <summary>A range of latencies.</summary>
/// <param name="Count">
/// The number of operations with a latency below this bucket's limit and at or above the previous one's.
/// </param>
public sealed record HistogramBucket(double BelowMs, long Count);
