using Cairn.Metrics;
using Cairn.Osd.Shards;
using Cairn.Store;

namespace Cairn.Osd.Reports;

/// <summary>An OSD's metrics for Prometheus. Figures that the monitors also have are reported by their leader instead.</summary>
internal sealed class OsdMetrics(string name)
{
    private (string, string) Daemon { get; } = ("ceph_daemon", name);

    public MetricPage Describe(
        StoreUsage usage,
        IReadOnlyCollection<ShardCounts> shards,
        IReadOnlyCollection<AnswerCounts> answers,
        (long Objects, long Bytes) recovered)
    {
        MetricPage page = new();
        page.Gauge("ceph_osd_stat_bytes", "Space of an OSD.").Add(usage.TotalBytes, Daemon);
        page.Gauge("ceph_osd_stat_bytes_used", "What is taken of it.").Add(usage.UsedBytes, Daemon);
        page.Gauge("ceph_osd_numpg", "PGs that an OSD has a copy of.").Add(shards.Sum(static s => s.Pgs), Daemon);
        AddOperations(page, [.. answers.Select(static a => a.Reads)], [.. answers.Select(static a => a.Writes)]);
        page.Counter("ceph_osd_recovery_ops", "Objects that an OSD has recovered, as the primary of their PGs.")
            .Add(recovered.Objects, Daemon);
        page.Counter("ceph_osd_recovery_bytes", "Their bytes.").Add(recovered.Bytes, Daemon);
        page.Gauge("cairn_osd_ops_in_flight", "Operations of clients that have no answer yet.")
            .Add(shards.Sum(static s => s.OpsInFlight), Daemon);
        page.Gauge("cairn_osd_ops_queued", "Of them, those that wait for the disk to have done others.")
            .Add(shards.Sum(static s => s.OpsQueued), Daemon);
        page.Gauge("cairn_osd_oldest_op_seconds", "How long the oldest of them has waited.")
            .Add(shards.Max(static s => s.OldestOpMs) / 1000.0, Daemon);
        page.Counter("cairn_osd_read_errors_total", "Times that data could not be read, or did not match its checksum.")
            .Add(shards.Sum(static s => s.ReadErrors), Daemon);
        return page;
    }

    private void AddOperations(MetricPage page, LatencyCounts[] reads, LatencyCounts[] writes)
    {
        page.Counter("ceph_osd_op", "Operations of clients that an OSD has answered.").Add(Operations(reads) + Operations(writes), Daemon);
        page.Counter("ceph_osd_op_r", "Of them, those that only read.").Add(Operations(reads), Daemon);
        page.Counter("ceph_osd_op_w", "Of them, those that wrote.").Add(Operations(writes), Daemon);
        page.Counter("ceph_osd_op_r_out_bytes", "Bytes that clients have read.").Add(reads.Sum(static c => c.Bytes), Daemon);
        page.Counter("ceph_osd_op_w_in_bytes", "Bytes that clients have written.").Add(writes.Sum(static c => c.Bytes), Daemon);
        page.Summary("ceph_osd_op_r_latency", "Seconds from the arrival of a read to its answer.")
            .AddSum(Seconds(reads), Operations(reads), Daemon);
        page.Summary("ceph_osd_op_w_latency", "Seconds from the arrival of a write to its answer.")
            .AddSum(Seconds(writes), Operations(writes), Daemon);
        MetricFamily latency = page.Histogram("cairn_osd_op_latency_seconds", "Time from the arrival of an operation to its answer.");
        latency.AddHistogram(LatencyCounts.Sum(reads), Seconds(reads), Operations(reads), Daemon, ("type", "read"));
        latency.AddHistogram(LatencyCounts.Sum(writes), Seconds(writes), Operations(writes), Daemon, ("type", "write"));
    }

    private static long Operations(LatencyCounts[] counts) => counts.Sum(static c => c.Operations);

    private static double Seconds(LatencyCounts[] counts) => counts.Sum(static c => c.TookUs) / 1e6;
}
