using Cairn.Metrics;
using Cairn.Osd.Shards;
using Cairn.Store;

namespace Cairn.Osd.Reports;

/// <summary>
/// An OSD's Prometheus metrics. Values that the monitors also have are exported by the leader instead.
/// </summary>
internal sealed class OsdMetrics(string name)
{
    /// <summary>The label that identifies this OSD in every sample.</summary>
    private (string, string) Daemon { get; } = ("ceph_daemon", name);

    public MetricPage BuildPage(
        StoreUsage usage,
        IReadOnlyCollection<ShardStats> shards,
        IReadOnlyCollection<OpCounters> opCounters,
        (long Objects, long Bytes) recovered
    )
    {
        MetricPage page = new();
        page.AddGauge("ceph_osd_stat_bytes", "Total capacity of the OSD in bytes.").Add(usage.TotalBytes, Daemon);
        page.AddGauge("ceph_osd_stat_bytes_used", "Used capacity of the OSD in bytes.").Add(usage.UsedBytes, Daemon);
        page.AddGauge("ceph_osd_numpg", "Number of PGs on the OSD.").Add(shards.Sum(static s => s.Pgs), Daemon);

        OpLatencyHistogram[] reads = [.. opCounters.Select(static counters => counters.Reads)];
        OpLatencyHistogram[] writes = [.. opCounters.Select(static counters => counters.Writes)];
        AddOpCounters(page, reads, writes);
        AddOpLatencies(page, reads, writes);

        page.AddCounter("ceph_osd_recovery_ops", "Number of objects recovered by the OSD as primary.")
            .Add(recovered.Objects, Daemon);
        page.AddCounter("ceph_osd_recovery_bytes", "Number of bytes recovered by the OSD as primary.")
            .Add(recovered.Bytes, Daemon);

        AddShardMetrics(page, shards);
        return page;
    }

    private void AddShardMetrics(MetricPage page, IReadOnlyCollection<ShardStats> shards)
    {
        page.AddGauge("cairn_osd_ops_in_flight", "Number of client operations in flight.")
            .Add(shards.Sum(static s => s.OpsInFlight), Daemon);
        page.AddGauge("cairn_osd_ops_queued", "Number of client operations waiting in the disk scheduler's queue.")
            .Add(shards.Sum(static s => s.OpsQueued), Daemon);
        page.AddGauge("cairn_osd_oldest_op_seconds", "Age of the oldest client operation in flight, in seconds.")
            .Add(shards.Max(static s => s.OldestOpMs) / 1000.0, Daemon);
        page.AddCounter("cairn_osd_read_errors_total", "Number of reads that failed with an I/O or checksum error.")
            .Add(shards.Sum(static s => s.ReadErrors), Daemon);
    }

    private void AddOpCounters(MetricPage page, OpLatencyHistogram[] reads, OpLatencyHistogram[] writes)
    {
        page.AddCounter("ceph_osd_op", "Number of completed client operations.")
            .Add(SumOperations(reads) + SumOperations(writes), Daemon);
        page.AddCounter("ceph_osd_op_r", "Number of completed client read operations.")
            .Add(SumOperations(reads), Daemon);
        page.AddCounter("ceph_osd_op_w", "Number of completed client write operations.")
            .Add(SumOperations(writes), Daemon);
        page.AddCounter("ceph_osd_op_r_out_bytes", "Number of bytes read by clients.")
            .Add(reads.Sum(static c => c.Bytes), Daemon);
        page.AddCounter("ceph_osd_op_w_in_bytes", "Number of bytes written by clients.")
            .Add(writes.Sum(static c => c.Bytes), Daemon);
    }

    private void AddOpLatencies(MetricPage page, OpLatencyHistogram[] reads, OpLatencyHistogram[] writes)
    {
        page.AddSummary("ceph_osd_op_r_latency", "Latency of client reads in seconds, from arrival to reply.")
            .AddSummary(SumLatencySeconds(reads), SumOperations(reads), Daemon);
        page.AddSummary("ceph_osd_op_w_latency", "Latency of client writes in seconds, from arrival to reply.")
            .AddSummary(SumLatencySeconds(writes), SumOperations(writes), Daemon);

        MetricFamily latency = page.AddHistogram(
            "cairn_osd_op_latency_seconds",
            "Latency of client operations in seconds, from arrival to reply."
        );
        AddLatencyHistogram(latency, reads, "read");
        AddLatencyHistogram(latency, writes, "write");
    }

    private void AddLatencyHistogram(MetricFamily family, OpLatencyHistogram[] histograms, string type)
    {
        family.AddHistogram(
            OpLatencyHistogram.Sum(histograms),
            SumLatencySeconds(histograms),
            SumOperations(histograms),
            Daemon,
            ("type", type)
        );
    }

    private static long SumOperations(OpLatencyHistogram[] histograms) => histograms.Sum(static h => h.Operations);

    private static double SumLatencySeconds(OpLatencyHistogram[] histograms) =>
        histograms.Sum(static h => h.TotalLatencyUs) / 1e6;
}
