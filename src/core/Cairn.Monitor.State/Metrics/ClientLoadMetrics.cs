using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.State.Metrics;

/// <summary>
/// Exports the load of open volumes and of the busiest clients. Only a few clients are exported, because every series
/// that Prometheus has ever seen consumes resources.
/// </summary>
internal static class ClientLoadMetrics
{
    private const int MaxClients = 20;

    public static void AddTo(MetricPage page, HealthInput input, long nowMs)
    {
        MetricFamily ops = page.AddGauge(
            "cairn_client_ops_per_second",
            "Operations per second of the busiest clients. The series with no client name aggregates all other clients."
        );
        MetricFamily bytes = page.AddGauge(
            "cairn_client_bytes_per_second",
            "Bytes per second read and written by the busiest clients."
        );
        foreach (
            ClientLoad load in ClientLoadAggregator.GetTopClients(
                input.Stats.GetClientLoads(input.Map, nowMs).SelectMany(static o => o.Load),
                MaxClients
            )
        )
        {
            (string, string)[] labels = [("client", load.Client), ("host", load.Host), ("pool_id", $"{load.Pool}")];
            ops.Add(load.ReadOps, [.. labels, ("type", "read")]);
            ops.Add(load.WriteOps, [.. labels, ("type", "write")]);
            bytes.Add(load.ReadBytes, [.. labels, ("type", "read")]);
            bytes.Add(load.WriteBytes, [.. labels, ("type", "write")]);
        }

        AddVolumes(page, input, "read", static load => (load.ReadOps, load.ReadBytes, load.ReadSeconds));
        AddVolumes(page, input, "write", static load => (load.WriteOps, load.WriteBytes, load.WriteSeconds));
    }

    /// <remarks>Source: Ceph's Prometheus module, "RBD IO statistics". As there, latency is in nanoseconds.</remarks>
    private static void AddVolumes(
        MetricPage page,
        HealthInput input,
        string kind,
        Func<ClientLoad, (double, double, double)> select
    )
    {
        MetricFamily opsFamily = page.AddCounter($"ceph_rbd_{kind}_ops", $"The {kind}s of an open volume.");
        MetricFamily bytesFamily = page.AddCounter(
            $"ceph_rbd_{kind}_bytes",
            $"The bytes in the {kind}s of an open volume."
        );
        MetricFamily latency = page.AddSummary(
            $"ceph_rbd_{kind}_latency",
            $"The latency of an open volume's {kind}s, in nanoseconds."
        );
        foreach (Volumes.VolumeLoadReport volume in input.VolumeLoads)
        {
            (double ops, double bytes, double seconds) = select(volume.Total);
            (string, string)[] labels = [("pool", volume.Pool), ("namespace", ""), ("image", volume.Volume)];
            opsFamily.Add(ops, labels);
            bytesFamily.Add(bytes, labels);
            latency.AddSummary(Math.Round(seconds * 1e9), (long)ops, labels);
        }
    }
}
