namespace Cairn.Metrics;

/// <summary>The metrics that a process returns for one Prometheus scrape.</summary>
/// <param name="commonLabels">
/// Labels that are added to every sample, unless it has its own label of the same name.
/// </param>
public sealed class MetricPage(params (string Name, string Value)[] commonLabels)
{
    private readonly List<MetricFamily> _families = [];

    public IReadOnlyList<(string Name, string Value)> CommonLabels => commonLabels;

    public IReadOnlyList<MetricFamily> Families => _families;

    public MetricFamily AddGauge(string name, string help) => Add(name, MetricKind.Gauge, help);

    public MetricFamily AddCounter(string name, string help) => Add(name, MetricKind.Counter, help);

    public MetricFamily AddSummary(string name, string help) => Add(name, MetricKind.Summary, help);

    public MetricFamily AddHistogram(string name, string help) => Add(name, MetricKind.Histogram, help);

    private MetricFamily Add(string name, MetricKind kind, string help)
    {
        MetricFamily family = new(name, kind, help);
        _families.Add(family);
        return family;
    }
}
