using System.Globalization;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Bench;

/// <summary>The results of a benchmark. Latencies are in milliseconds.</summary>
internal sealed record BenchReport
{
    public required string Work { get; init; }

    public required string Pattern { get; init; }

    /// <summary>The size of an object.</summary>
    public required int Size { get; init; }

    public required int OpSize { get; init; }

    public required int InFlight { get; init; }

    public required int Threads { get; init; }

    public required int Namespaces { get; init; }

    public required double WarmUpSeconds { get; init; }

    public required double Seconds { get; init; }

    public required long Ops { get; init; }

    public long Errors { get; init; }

    public string? FirstError { get; init; }

    public required double OpsPerSecond { get; init; }

    public required double MibPerSecond { get; init; }

    public required double MeanMs { get; init; }

    public required double P50Ms { get; init; }

    public required double P90Ms { get; init; }

    public required double P99Ms { get; init; }

    public required double P999Ms { get; init; }

    public required double MaxMs { get; init; }

    /// <summary>The longest time without any operation finishing.</summary>
    public double LongestStallMs { get; init; }

    /// <summary>
    /// The operations that finished in each second, for up to an hour. This shows how an event in the cluster affected the rate.
    /// </summary>
    public IReadOnlyList<long> OpsBySecond { get; init; } = [];

    /// <summary>The slowest client's number of operations, divided by the mean.</summary>
    public required double SlowestThreadShare { get; init; }

    public required IReadOnlyList<HistogramBucket> Histogram { get; init; }

    /// <summary>The resource usage of every process that responded, including the client.</summary>
    public required IReadOnlyList<ProcessResourceUsage> Processes { get; init; }

    public required double ClientCpuUsPerOp { get; init; }

    /// <summary>The CPU time per operation of all processes combined.</summary>
    public required double CpuUsPerOp { get; init; }

    public long? Verified { get; init; }

    public long? Mismatches { get; init; }

    public static BenchReport Create(
        string work, BenchOptions options, TimeSpan elapsed, long done,
        LatencyHistogram latencies, IReadOnlyList<ProcessResourceUsage> costs, long[] doneByThread)
    {
        static double Ms(double microseconds) => Math.Round(microseconds / 1000, 4);
        double rate = done / elapsed.TotalSeconds;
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
            Ops = done,
            OpsPerSecond = Math.Round(rate, 1),
            MibPerSecond = Math.Round(rate * options.OpSize / (1 << 20), 2),
            MeanMs = Ms(latencies.MeanMicroseconds),
            P50Ms = Ms(latencies.GetPercentile(0.50)),
            P90Ms = Ms(latencies.GetPercentile(0.90)),
            P99Ms = Ms(latencies.GetPercentile(0.99)),
            P999Ms = Ms(latencies.GetPercentile(0.999)),
            MaxMs = Ms(latencies.MaxMicroseconds),
            SlowestThreadShare = done == 0 ? 0 : Math.Round(doneByThread.Min() * (double)doneByThread.Length / done, 3),
            Histogram = [.. latencies.GroupByPowersOfTwo().Select(static b => new HistogramBucket(Ms(b.BelowMicroseconds), b.Count))],
            Processes = costs,
            ClientCpuUsPerOp = Math.Round(costs.Where(static c => c.Name == "client").Sum(static c => c.CpuUsPerOp), 2),
            CpuUsPerOp = Math.Round(costs.Sum(static c => c.CpuUsPerOp), 2),
        };
    }

    public void Write(TextWriter output)
    {
        static string Ms(double ms) => ms.ToString(ms < 10 ? "0.000" : "0.0", CultureInfo.InvariantCulture) + " ms";
        string opSizeText = OpSize == Size ? "" : $", {UnitFormatter.FormatBytes(OpSize)} per operation";
        output.WriteLine(
            $"{Work}, {Pattern}, object size {UnitFormatter.FormatBytes(Size)}{opSizeText}, {InFlight} in "
            + $"flight{(Threads > 1 ? $" from {Threads} clients" : "")}, {UnitFormatter.FormatNumber(Seconds, "0.0")} s");
        output.WriteLine($"  ops        {Ops}{(Errors > 0 ? $", {Errors} failed: {FirstError}" : "")}");
        output.WriteLine(
            $"  rate       {UnitFormatter.FormatNumber(OpsPerSecond, "0")} ops/s, {UnitFormatter.FormatNumber(MibPerSecond, "0.0")} MiB/s");
        output.WriteLine(
            $"  latency    mean {Ms(MeanMs)}  p50 {Ms(P50Ms)}  p90 {Ms(P90Ms)}  p99 {Ms(P99Ms)}  p99.9 {Ms(P999Ms)}  max {Ms(MaxMs)}");
        output.WriteLine($"  stall      {Ms(LongestStallMs)} (longest interval without a completed operation)");
        if (Threads > 1)
        {
            output.WriteLine(
                $"  fairness   the slowest client reached {UnitFormatter.FormatNumber(100 * SlowestThreadShare, "0")}% of the mean rate");
        }

        output.WriteLine($"  CPU        {UnitFormatter.FormatNumber(CpuUsPerOp, "0.0")} us per operation, total for all processes");
        foreach (ProcessResourceUsage cost in Processes)
        {
            output.WriteLine(
                $"    {cost.Name,-8} {UnitFormatter.FormatNumber(cost.CpuSPer1000Ops, "0.0000")} s per 1000 ops, "
                + $"{UnitFormatter.FormatNumber(cost.PeakMemoryMib, "0")} MiB peak, {cost.Collections} GCs ({cost.FullCollections} full) "
                + $"paused {UnitFormatter.FormatNumber(cost.PauseMs, "0")} ms; per operation: "
                + $"{UnitFormatter.FormatNumber(cost.AllocatedBytesPerOp, "0")} B allocated, {UnitFormatter.FormatNumber(cost.SendsPerOp)} "
                + $"sends, {UnitFormatter.FormatNumber(cost.ReceivesPerOp)} receives, "
                + $"{UnitFormatter.FormatNumber(cost.WakesPerOp)} wakeups");
        }

        if (Verified is { } verified)
        {
            output.WriteLine($"  verified   {verified} chunks, {Mismatches} mismatches{(Mismatches > 0 ? $": {FirstError}" : "")}");
        }
    }

    /// <summary>Writes the latency histogram.</summary>
    public void WriteHistogram(TextWriter output)
    {
        const int BarMax = 50;
        long most = Math.Max(1, Histogram.Select(static b => b.Count).DefaultIfEmpty().Max());
        foreach (HistogramBucket bar in Histogram)
        {
            output.WriteLine(
                $"  < {UnitFormatter.FormatNumber(bar.BelowMs, "0.###"),9} ms {bar.Count,9} "
                + $"{new string('#', (int)(bar.Count * BarMax / most))}");
        }
    }
}

/// <param name="Count">The number of operations with a latency below this bucket's limit and at or above the previous one's.</param>
internal sealed record HistogramBucket(double BelowMs, long Count);
