using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.State.Metrics;

/// <summary>
/// Exports the load of the busiest clients. It takes only a few, because every series ever seen costs Prometheus resources.
/// </summary>
internal static class ClientLoadMetrics
{
    private const int ClientsMax = 20;

    public static void AddTo(MetricPage page, HealthInput input, long nowMs)
    {
        MetricFamily ops = page.Gauge("cairn_client_ops_per_second", "Operations of the busiest clients; without a name, of all others.");
        MetricFamily bytes = page.Gauge("cairn_client_bytes_per_second", "The bytes that they read and write.");
        foreach (ClientLoad load in LoadSums.Busiest(input.Stats.Loads(input.Map, nowMs).SelectMany(static o => o.Load), ClientsMax))
        {
            (string, string)[] who = [("client", load.Client), ("host", load.Host), ("pool_id", $"{load.Pool}")];
            ops.Add(load.ReadOps, [.. who, ("type", "read")]);
            ops.Add(load.WriteOps, [.. who, ("type", "write")]);
            bytes.Add(load.ReadBytes, [.. who, ("type", "read")]);
            bytes.Add(load.WriteBytes, [.. who, ("type", "write")]);
        }
    }
}
