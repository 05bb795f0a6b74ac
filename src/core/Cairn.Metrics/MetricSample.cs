namespace Cairn.Metrics;

/// <summary>One sample of a metric family.</summary>
/// <param name="Suffix">The suffix of the family name, such as <c>_sum</c>. Usually empty.</param>
/// <param name="Labels">
/// The labels that identify the series. A label with an empty value counts as absent, as in Prometheus.
/// </param>
public readonly record struct MetricSample(string Suffix, (string Name, string Value)[] Labels, double Value);
