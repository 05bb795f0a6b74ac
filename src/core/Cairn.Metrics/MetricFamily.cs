using System.Globalization;

namespace Cairn.Metrics;

/// <summary>All numbers of one name.</summary>
/// <param name="help">One sentence on what the numbers mean, with the unit if the name lacks it.</param>
public sealed class MetricFamily(string name, MetricKind kind, string help)
{
    private readonly List<MetricSample> _samples = [];

    public string Name => name;

    public MetricKind Kind => kind;

    public string Help => help;

    public IReadOnlyList<MetricSample> Samples => _samples;

    public void Add(double value, params (string Name, string Value)[] labels) => _samples.Add(new MetricSample("", labels, value));

    /// <summary>Of a summary.</summary>
    public void AddSum(double sum, long count, params (string Name, string Value)[] labels)
    {
        _samples.Add(new MetricSample("_sum", labels, sum));
        _samples.Add(new MetricSample("_count", labels, count));
    }

    /// <summary>Of a histogram.</summary>
    /// <param name="buckets">For each bound in ascending order, the number of values above the previous bound and up to this one.</param>
    /// <param name="count">The number of all values, including those above the last bound.</param>
    public void AddHistogram(
        IEnumerable<(double Bound, long Count)> buckets, double sum, long count, params (string Name, string Value)[] labels)
    {
        long below = 0;
        foreach ((double bound, long inBucket) in buckets)
        {
            below += inBucket;
            AddBucket(bound.ToString(CultureInfo.InvariantCulture), below);
        }

        // Other threads count while these are read, so the buckets may already add up to more than the total.
        long all = Math.Max(below, count);
        AddBucket("+Inf", all);
        AddSum(sum, all, labels);

        void AddBucket(string bound, long upToBound) => _samples.Add(new MetricSample("_bucket", [.. labels, ("le", bound)], upToBound));
    }
}
