namespace Cairn.Metrics;

/// <summary>The type of a metric, as Prometheus defines it.</summary>
public enum MetricKind
{
    /// <summary>A value that can go up and down.</summary>
    Gauge,

    /// <summary>A value that only increases. It resets to 0 when its process restarts.</summary>
    Counter,

    /// <summary>A sum and a count of observations.</summary>
    Summary,

    /// <summary>A summary that also counts the observations up to each of several bounds.</summary>
    Histogram,
}
