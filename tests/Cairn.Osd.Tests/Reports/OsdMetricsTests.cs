using Cairn.Metrics;
using Cairn.Osd.Reports;
using Cairn.Osd.Shards;
using Cairn.Store;

namespace Cairn.Osd.Tests.Reports;

public sealed class OsdMetricsTests
{
    private static readonly (string, string) Daemon = ("ceph_daemon", "osd.3");

    /// <summary>The OSD metrics that Ceph's alerts and dashboards query. None may be removed from this list.</summary>
    [Fact]
    public void All_metrics_used_by_Ceph_alerts_and_dashboards_are_exported()
    {
        string[] required =
        [
            "ceph_osd_numpg",
            "ceph_osd_op_r",
            "ceph_osd_op_r_latency_count",
            "ceph_osd_op_r_latency_sum",
            "ceph_osd_op_r_out_bytes",
            "ceph_osd_op_w",
            "ceph_osd_op_w_in_bytes",
            "ceph_osd_op_w_latency_count",
            "ceph_osd_op_w_latency_sum",
            "ceph_osd_recovery_ops",
            "ceph_osd_stat_bytes",
            "ceph_osd_stat_bytes_used",
        ];
        IEnumerable<MetricFamily> families = BuildPage(new OpCounters(nowMs: 0)).Families;
        Assert.Empty(required.Except(families.SelectMany(static f => f.Samples.Select(s => f.Name + s.Suffix))));
        Assert.All(families.SelectMany(static f => f.Samples), static s => Assert.Contains(Daemon, s.Labels));
    }

    [Fact]
    public void Reads_and_writes_are_added_up_across_shards()
    {
        OpCounters one = new(nowMs: 0),
            other = new(nowMs: 0);
        one.Reads.Add(bytes: 4096, latencyUs: 100);
        one.Writes.Add(bytes: 10, latencyUs: 1000);
        other.Writes.Add(bytes: 20, latencyUs: 2_000_000);
        MetricPage page = BuildPage(one, other);
        Assert.Equal((1d, 2d), (GetValue(page, "ceph_osd_op_r"), GetValue(page, "ceph_osd_op_w")));
        Assert.Equal(
            (4096d, 30d),
            (GetValue(page, "ceph_osd_op_r_out_bytes"), GetValue(page, "ceph_osd_op_w_in_bytes"))
        );
        Assert.Equal(2.001, GetValue(page, "ceph_osd_op_w_latency"));
    }

    [Theory]
    [InlineData(0, 0.000128)]
    [InlineData(128, 0.000128)]
    [InlineData(129, 0.000256)]
    [InlineData(1_000_000, 1.048576)]
    [InlineData(16_777_216, 16.777216)]
    public void An_operation_is_counted_in_the_first_bucket_whose_bound_it_does_not_exceed(
        long tookUs,
        double boundSeconds
    )
    {
        OpLatencyHistogram counts = new();
        counts.Add(0, tookUs);
        Assert.Equal(boundSeconds, OpLatencyHistogram.Sum([counts]).Single(static b => b.Count > 0).BoundSeconds);
    }

    [Fact]
    public void An_operation_above_all_bounds_is_counted_only_in_the_total()
    {
        OpLatencyHistogram counts = new();
        counts.Add(0, 3_600_000_000);
        Assert.Equal((1L, 0L), (counts.Operations, OpLatencyHistogram.Sum([counts]).Sum(static b => b.Count)));
    }

    private static MetricPage BuildPage(params OpCounters[] shards) =>
        new OsdMetrics("osd.3").BuildPage(
            new StoreUsage(1000, 100, 90, 1),
            [new ShardStats { Pgs = 5 }],
            shards,
            (7, 700)
        );

    private static double GetValue(MetricPage page, string name) =>
        page.Families.Single(f => f.Name == name).Samples[0].Value;
}
