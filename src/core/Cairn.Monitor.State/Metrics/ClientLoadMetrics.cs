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

    private const double NanosecondsPerSecond = 1e9;

    public static void AddTo(MetricPage page, HealthInput input, long nowMs)
    {
        AddClients(page, input, nowMs);
        AddVolumes(page, input, "read", GetReadTotals);
        AddVolumes(page, input, "write", GetWriteTotals);
    }

    private static IoTotals GetReadTotals(ClientLoad load) => new(load.ReadOps, load.ReadBytes, load.ReadSeconds);

    private static IoTotals GetWriteTotals(ClientLoad load) => new(load.WriteOps, load.WriteBytes, load.WriteSeconds);

    private static void AddClients(MetricPage page, HealthInput input, long nowMs)
    {
        MetricFamily ops = page.AddGauge(
            "cairn_client_ops_per_second",
            "Operations per second of the busiest clients. The series with no client name aggregates all other clients."
        );
        MetricFamily bytes = page.AddGauge(
            "cairn_client_bytes_per_second",
            "Bytes per second read and written by the busiest clients."
        );

        IEnumerable<ClientLoad> loads = input.Stats.GetClientLoads(input.Map, nowMs).SelectMany(static osd => osd.Load);
        foreach (ClientLoad load in ClientLoadAggregator.GetTopClients(loads, MaxClients))
        {
            (string, string)[] labels = [("client", load.Client), ("host", load.Host), ("pool_id", $"{load.Pool}")];
            ops.Add(load.ReadOps, [.. labels, ("type", "read")]);
            ops.Add(load.WriteOps, [.. labels, ("type", "write")]);
            bytes.Add(load.ReadBytes, [.. labels, ("type", "read")]);
            bytes.Add(load.WriteBytes, [.. labels, ("type", "write")]);
        }
    }

    /// <summary>Adds the metrics of all open volumes for one kind of I/O, which is "read" or "write".</summary>
    /// <remarks>Source: Ceph's Prometheus module, "RBD IO statistics". As there, latency is in nanoseconds.</remarks>
    private static void AddVolumes(
        MetricPage page,
        HealthInput input,
        string kind,
        Func<ClientLoad, IoTotals> getTotals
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
            IoTotals totals = getTotals(volume.Total);
            (string, string)[] labels = [("pool", volume.Pool), ("namespace", ""), ("image", volume.Volume)];
            opsFamily.Add(totals.Ops, labels);
            bytesFamily.Add(totals.Bytes, labels);
            latency.AddSummary(Math.Round(totals.Seconds * NanosecondsPerSecond), (long)totals.Ops, labels);
        }
    }

    /// <summary>The number, the size and the total latency of a volume's reads or of its writes.</summary>
    private readonly record struct IoTotals(double Ops, double Bytes, double Seconds);
}
