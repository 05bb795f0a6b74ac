namespace Cairn.Metrics;

/// <summary>The type of a metric, as Prometheus defines it.</summary>
public enum MetricKind
{
    /// <summary>It goes up and down.</summary>
    Gauge,

    /// <summary>The value only grows. It starts again at 0 when its process restarts.</summary>
    Counter,

    /// <summary>The metric has a sum and a count of observations.</summary>
    Summary,

    /// <summary>The metric is a summary that also counts the observations up to each of several bounds.</summary>
    Histogram,
}
