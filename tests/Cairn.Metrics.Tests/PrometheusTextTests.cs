namespace Cairn.Metrics.Tests;

public sealed class PrometheusTextTests
{
    [Fact]
    public void Each_family_is_written_with_its_help_text_type_and_samples()
    {
        MetricPage page = new(("instance", "x"));
        MetricFamily up = page.AddGauge("ceph_osd_up", "Whether it is up.");
        up.Add(1, ("ceph_daemon", "osd.0"));
        up.Add(0, ("ceph_daemon", "osd.1"));
        up.Add(1, ("ceph_daemon", "osd.2"), ("instance", "y"));
        page.AddCounter("reads_total", "Reads.").Add(12345678901);
        Assert.Equal(
            """
            # HELP ceph_osd_up Whether it is up.
            # TYPE ceph_osd_up gauge
            ceph_osd_up{ceph_daemon="osd.0",instance="x"} 1
            ceph_osd_up{ceph_daemon="osd.1",instance="x"} 0
            ceph_osd_up{ceph_daemon="osd.2",instance="y"} 1
            # HELP reads_total Reads.
            # TYPE reads_total counter
            reads_total{instance="x"} 12345678901

            """,
            PrometheusText.Format(page)
        );
    }

    [Fact]
    public void Families_without_samples_and_labels_without_values_are_omitted()
    {
        MetricPage page = new();
        page.AddGauge("unknown", "Has no samples.");
        page.AddGauge("known", "Has a sample.").Add(0.5, ("class", ""));
        Assert.Equal("# HELP known Has a sample.\n# TYPE known gauge\nknown 0.5\n", PrometheusText.Format(page));
    }

    [Fact]
    public void Special_characters_in_help_texts_and_labels_are_escaped()
    {
        MetricPage page = new();
        page.AddGauge("pools", "A \"pool\"\\\nor two").Add(1, ("name", "a\"b\\c\nd"));
        Assert.Equal(
            "# HELP pools A \"pool\"\\\\\\nor two\n# TYPE pools gauge\npools{name=\"a\\\"b\\\\c\\nd\"} 1\n",
            PrometheusText.Format(page)
        );
    }

    [Fact]
    public void Histogram_buckets_are_cumulative()
    {
        MetricPage page = new();
        page.AddHistogram("seconds", "Time.")
            .AddHistogram([(0.000128, 2), (0.5, 3)], sum: 9.5, count: 6, ("type", "read"));
        Assert.Equal(
            """
            # HELP seconds Time.
            # TYPE seconds histogram
            seconds_bucket{type="read",le="0.000128"} 2
            seconds_bucket{type="read",le="0.5"} 5
            seconds_bucket{type="read",le="+Inf"} 6
            seconds_sum{type="read"} 9.5
            seconds_count{type="read"} 6

            """,
            PrometheusText.Format(page)
        );
    }
}
