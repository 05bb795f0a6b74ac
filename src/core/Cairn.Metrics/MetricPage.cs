namespace Cairn.Metrics;

/// <summary>The metrics that a process returns for one scrape by Prometheus.</summary>
/// <param name="common">Labels that every sample gets, unless it has its own of the same name.</param>
public sealed class MetricPage(params (string Name, string Value)[] common)
{
    private readonly List<MetricFamily> _families = [];

    public IReadOnlyList<(string Name, string Value)> Common => common;

    public IReadOnlyList<MetricFamily> Families => _families;

    public MetricFamily Gauge(string name, string help) => Add(name, MetricKind.Gauge, help);

    public MetricFamily Counter(string name, string help) => Add(name, MetricKind.Counter, help);

    public MetricFamily Summary(string name, string help) => Add(name, MetricKind.Summary, help);

    public MetricFamily Histogram(string name, string help) => Add(name, MetricKind.Histogram, help);

    private MetricFamily Add(string name, MetricKind kind, string help)
    {
        MetricFamily family = new(name, kind, help);
        _families.Add(family);
        return family;
    }
}
