namespace Cairn.Metrics;

/// <summary>One number of a family.</summary>
/// <param name="Suffix">What follows the family's name, such as <c>_sum</c>. It is usually empty.</param>
/// <param name="Labels">The labels that identify the series. A label with an empty value counts as absent, as in Prometheus.</param>
public readonly record struct MetricSample(string Suffix, (string Name, string Value)[] Labels, double Value);
