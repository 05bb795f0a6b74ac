using System.Globalization;

namespace Cairn.Metrics;

/// <summary>All samples of one metric name.</summary>
/// <param name="help">A one-sentence description of the metric, including the unit if the name lacks it.</param>
public sealed class MetricFamily(string name, MetricKind kind, string help)
{
    private readonly List<MetricSample> _samples = [];

    public string Name => name;

    public MetricKind Kind => kind;

    public string Help => help;

    public IReadOnlyList<MetricSample> Samples => _samples;

    public void Add(double value, params (string Name, string Value)[] labels) =>
        _samples.Add(new MetricSample("", labels, value));

    /// <summary>Adds the sum and count samples of a summary.</summary>
    public void AddSummary(double sum, long count, params (string Name, string Value)[] labels)
    {
        _samples.Add(new MetricSample("_sum", labels, sum));
        _samples.Add(new MetricSample("_count", labels, count));
    }

    /// <summary>Adds the bucket, sum and count samples of a histogram.</summary>
    /// <param name="buckets">
    /// For each bound in ascending order, the number of values above the previous bound and up to this one.
    /// </param>
    /// <param name="count">The total number of values, including those above the last bound.</param>
    public void AddHistogram(
        IEnumerable<(double Bound, long Count)> buckets,
        double sum,
        long count,
        params (string Name, string Value)[] labels
    )
    {
        long cumulative = 0;
        foreach ((double bound, long inBucket) in buckets)
        {
            cumulative += inBucket;
            AddBucket(bound.ToString(CultureInfo.InvariantCulture), cumulative, labels);
        }

        // Other threads update the counters while they are read, so the buckets may already add up to more than the
        // total.
        long total = Math.Max(cumulative, count);
        AddBucket("+Inf", total, labels);
        AddSummary(sum, total, labels);
    }

    private void AddBucket(string bound, long countUpToBound, (string Name, string Value)[] labels) =>
        _samples.Add(new MetricSample("_bucket", [.. labels, ("le", bound)], countUpToBound));
}
