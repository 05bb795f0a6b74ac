using Cairn.Maps.Stats;
using Cairn.Metrics;

namespace Cairn.Daemons.Services;

/// <summary>What the monitors and Prometheus learn about a running service.</summary>
public sealed record ServiceDescription(ServiceKind Kind)
{
    /// <summary>The URLs, addresses or sockets at which it serves its clients.</summary>
    public IReadOnlyList<string> Addresses { get; init; } = [];

    /// <summary>Returns one sentence for each thing that needs an administrator. It is called every second.</summary>
    public Func<IEnumerable<string>> GetProblems { get; init; } = static () => [];

    /// <summary>Returns the clients that keep exceeding the service's limits. It is called every second.</summary>
    public Func<IEnumerable<ClientExcess>> GetClientExcesses { get; init; } = static () => [];

    /// <summary>Returns the service's own metrics, to which those of the process are added.</summary>
    public Func<MetricPage> CollectMetrics { get; init; } = static () => new MetricPage();

    /// <summary>The name of the process in its metrics.</summary>
    public string MetricsName { get; init; } = $"{Kind.GetName()}.{Environment.MachineName}";
}
