using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.State.Metrics;

/// <summary>Exports monitor metrics as seen by the leader.</summary>
internal static class MonitorMetrics
{
    /// <summary>Adds each monitor's quorum status, metadata, leadership and certificate expiry.</summary>
    public static void AddTo(MetricPage page, HealthInput input, string leader)
    {
        MetricFamily quorum = page.AddGauge("ceph_mon_quorum_status", "Whether a monitor is in the quorum.");
        MetricFamily metadata = page.AddGauge("ceph_mon_metadata", "Monitor metadata: host, address and version.");

        // In Ceph, a separate manager daemon exports the cluster metrics, and dashboards and alerts check that one is
        // running.
        MetricFamily manager = page.AddGauge(
            "ceph_mgr_status",
            "Whether a monitor is the leader and therefore exports cluster metrics."
        );
        MetricFamily expiry = page.AddGauge(
            "cairn_mon_certificate_expiry_timestamp_seconds",
            "Expiry time of a monitor's certificate."
        );

        foreach (string name in input.Monitors)
        {
            (string, string) daemon = ("ceph_daemon", $"mon.{name}");
            MonitorStat? stat = input.MonitorStats.GetValueOrDefault(name);
            bool isInQuorum = input.MonitorsInQuorum.Contains(name);
            quorum.Add(isInQuorum ? 1 : 0, daemon);

            AddMetadata(metadata, input, name, stat);

            if (isInQuorum)
            {
                manager.Add(name == leader ? 1 : 0, daemon);
            }

            if (stat is { CertificateExpiryUnixMs: > 0 })
            {
                expiry.Add(stat.CertificateExpiryUnixMs / 1000, daemon);
            }
        }
    }

    /// <summary>
    /// Adds a monitor's metadata series, which has the value 1 and carries its information in labels.
    /// </summary>
    private static void AddMetadata(MetricFamily metadata, HealthInput input, string name, MonitorStat? stat)
    {
        string address = input.Map.Monitors.FindMember(name)?.Address ?? "";
        string addressHost = OsdMapMetrics.GetHostFromAddress(address);
        metadata.Add(
            1,
            ("ceph_daemon", $"mon.{name}"),
            ("hostname", stat?.Host ?? addressHost),
            ("public_addr", addressHost),
            ("ceph_version", stat?.Version ?? "")
        );
    }
}
