using Cairn.Bench;

namespace Cairn.Cli.Commands;

/// <summary>Formats the result of a benchmark as text.</summary>
internal static class BenchReportFormatter
{
    private const int LongestBar = 50;

    /// <summary>Formats the workload, followed by one indented line for each measurement.</summary>
    public static IEnumerable<string> Format(BenchReport report)
    {
        yield return FormatWorkload(report);

        string failures = report.Errors > 0 ? $", {report.Errors} failed: {report.FirstError}" : "";
        yield return $"  ops        {report.Ops}{failures}";
        yield return $"  rate       {report.OpsPerSecond:0} ops/s, {report.MibPerSecond:0.0} MiB/s";
        yield return FormatLatencies(report);
        yield return $"  stall      {FormatMs(report.LongestStallMs)} (longest interval without a completed operation)";

        if (report.Threads > 1)
        {
            double slowestPercent = 100 * report.SlowestThreadShare;
            yield return $"  fairness   the slowest client reached {slowestPercent:0}% of the mean rate";
        }

        yield return $"  CPU        {report.CpuUsPerOp:0.0} us per operation, total for all processes";
        foreach (ProcessResourceUsage process in report.Processes)
        {
            yield return FormatProcess(process);
        }

        bool wasVerified = report.Verified is not null;
        if (wasVerified)
        {
            string firstMismatch = report.Mismatches > 0 ? $": {report.FirstError}" : "";
            yield return $"  verified   {report.Verified} chunks, {report.Mismatches} mismatches{firstMismatch}";
        }
    }

    public static IEnumerable<string> FormatWithHistogram(BenchReport report) =>
        Format(report).Concat(FormatHistogram(report.Histogram));

    private static string FormatWorkload(BenchReport report)
    {
        string line = $"{report.Work}, {report.Pattern}, object size {FormatBytes(report.Size)}";
        if (report.OpSize != report.Size)
        {
            line += $", {FormatBytes(report.OpSize)} per operation";
        }

        line += $", {report.InFlight} in flight";
        if (report.Threads > 1)
        {
            line += $" from {report.Threads} clients";
        }

        return $"{line}, {report.Seconds:0.0} s";
    }

    private static string FormatLatencies(BenchReport report) =>
        $"  latency    mean {FormatMs(report.MeanMs)}  p50 {FormatMs(report.P50Ms)}  p90 {FormatMs(report.P90Ms)}"
        + $"  p99 {FormatMs(report.P99Ms)}  p99.9 {FormatMs(report.P999Ms)}  max {FormatMs(report.MaxMs)}";

    private static string FormatProcess(ProcessResourceUsage usage)
    {
        string cpuAndMemory = $"{usage.CpuSPer1000Ops:0.0000} s per 1000 ops, {usage.PeakMemoryMib:0} MiB peak";
        string collections = $"{usage.Collections} GCs ({usage.FullCollections} full) paused {usage.PauseMs:0} ms";
        string perOperation =
            $"{usage.AllocatedBytesPerOp:0} B allocated, {usage.SendsPerOp:0.00} sends, "
            + $"{usage.ReceivesPerOp:0.00} receives, {usage.WakesPerOp:0.00} wakeups";
        return $"    {usage.Name, -8} {cpuAndMemory}, {collections}; per operation: {perOperation}";
    }

    private static IEnumerable<string> FormatHistogram(IReadOnlyList<HistogramBucket> buckets)
    {
        long largestCount = buckets.Select(static bucket => bucket.Count).DefaultIfEmpty().Max();
        foreach (HistogramBucket bucket in buckets)
        {
            int barLength = (int)(bucket.Count * LongestBar / Math.Max(1, largestCount));
            string bar = new('#', barLength);
            yield return $"  < {bucket.BelowMs, 9:0.###} ms {bucket.Count, 9} {bar}";
        }
    }

    private static string FormatMs(double ms) => ms < 10 ? $"{ms:0.000} ms" : $"{ms:0.0} ms";
}
