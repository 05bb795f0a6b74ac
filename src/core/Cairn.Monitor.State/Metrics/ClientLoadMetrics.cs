using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.State.Metrics;

/// <summary>
/// Exports the load of the busiest clients. Only a few are exported, because every series that Prometheus has ever seen consumes resources.
/// </summary>
internal static class ClientLoadMetrics
{
    private const int MaxClients = 20;

    public static void AddTo(MetricPage page, HealthInput input, long nowMs)
    {
        MetricFamily ops = page.AddGauge("cairn_client_ops_per_second",
            "Operations per second of the busiest clients. The series with no client name aggregates all other clients.");
        MetricFamily bytes = page.AddGauge("cairn_client_bytes_per_second", "Bytes per second read and written by the busiest clients.");
        foreach (ClientLoad load in ClientLoadAggregator.GetTopClients(
            input.Stats.GetClientLoads(input.Map, nowMs).SelectMany(static o => o.Load), MaxClients))
        {
            (string, string)[] labels = [("client", load.Client), ("host", load.Host), ("pool_id", $"{load.Pool}")];
            ops.Add(load.ReadOps, [.. labels, ("type", "read")]);
            ops.Add(load.WriteOps, [.. labels, ("type", "write")]);
            bytes.Add(load.ReadBytes, [.. labels, ("type", "read")]);
            bytes.Add(load.WriteBytes, [.. labels, ("type", "write")]);
        }
    }
}
