using Cairn.Metrics;
using Cairn.Osd.Reports;
using Cairn.Osd.Shards;
using Cairn.Store;

namespace Cairn.Osd.Tests.Reports;

public sealed class OsdMetricsTests
{
    private static readonly (string, string) s_daemon = ("ceph_daemon", "osd.3");

    /// <summary>What Ceph's alerts and boards ask OSDs for. Nothing may go from this list.</summary>
    [Fact]
    public void Ceph_s_alerts_and_boards_find_what_they_ask_for()
    {
        string[] asked =
        [
            "ceph_osd_numpg", "ceph_osd_op_r", "ceph_osd_op_r_latency_count",
            "ceph_osd_op_r_latency_sum", "ceph_osd_op_r_out_bytes", "ceph_osd_op_w", "ceph_osd_op_w_in_bytes",
            "ceph_osd_op_w_latency_count", "ceph_osd_op_w_latency_sum", "ceph_osd_recovery_ops", "ceph_osd_stat_bytes",
            "ceph_osd_stat_bytes_used",
        ];
        IEnumerable<MetricFamily> families = Describe(new AnswerCounts(nowMs: 0)).Families;
        Assert.Empty(asked.Except(families.SelectMany(static f => f.Samples.Select(s => f.Name + s.Suffix))));
        Assert.All(families.SelectMany(static f => f.Samples), static s => Assert.Contains(s_daemon, s.Labels));
    }

    [Fact]
    public void Reads_and_writes_of_all_shards_are_added_up()
    {
        AnswerCounts one = new(nowMs: 0), other = new(nowMs: 0);
        one.Reads.Add(bytes: 4096, tookUs: 100);
        one.Writes.Add(bytes: 10, tookUs: 1000);
        other.Writes.Add(bytes: 20, tookUs: 2_000_000);
        MetricPage page = Describe(one, other);
        Assert.Equal((1d, 2d), (Value(page, "ceph_osd_op_r"), Value(page, "ceph_osd_op_w")));
        Assert.Equal((4096d, 30d), (Value(page, "ceph_osd_op_r_out_bytes"), Value(page, "ceph_osd_op_w_in_bytes")));
        Assert.Equal(2.001, Value(page, "ceph_osd_op_w_latency"));
    }

    [Theory]
    [InlineData(0, 0.000128)]
    [InlineData(128, 0.000128)]
    [InlineData(129, 0.000256)]
    [InlineData(1_000_000, 1.048576)]
    [InlineData(16_777_216, 16.777216)]
    public void An_operation_is_in_the_bucket_of_the_first_bound_that_it_did_not_exceed(long tookUs, double boundSeconds)
    {
        LatencyCounts counts = new();
        counts.Add(0, tookUs);
        Assert.Equal(boundSeconds, LatencyCounts.Sum([counts]).Single(static b => b.Count > 0).BoundSeconds);
    }

    [Fact]
    public void What_took_longer_than_all_bounds_is_only_in_the_sum()
    {
        LatencyCounts counts = new();
        counts.Add(0, 3_600_000_000);
        Assert.Equal((1L, 0L), (counts.Operations, LatencyCounts.Sum([counts]).Sum(static b => b.Count)));
    }

    private static MetricPage Describe(params AnswerCounts[] shards) => new OsdMetrics("osd.3").Describe(
        new StoreUsage(1000, 100, 90, 1), [new ShardCounts { Pgs = 5 }], shards, (7, 700));

    private static double Value(MetricPage page, string name) => page.Families.Single(f => f.Name == name).Samples[0].Value;
}
