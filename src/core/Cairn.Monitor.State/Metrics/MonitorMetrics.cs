using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.State.Metrics;

/// <summary>Exports metrics of the monitors, as their leader sees them.</summary>
internal static class MonitorMetrics
{
    public static void AddTo(MetricPage page, HealthInput input, string leader)
    {
        MetricFamily quorum = page.Gauge("ceph_mon_quorum_status", "Whether a monitor is in the quorum.");
        MetricFamily metadata = page.Gauge("ceph_mon_metadata", "Which monitors there are, and where.");
        // In Ceph a separate manager daemon does this work, and dashboards and alerts check that one is running.
        MetricFamily manager = page.Gauge("ceph_mgr_status", "Which monitor leads, and tells how the cluster is: 1. The others: 0.");
        MetricFamily ends = page.Gauge("cairn_mon_certificate_expiry_timestamp_seconds", "When a monitor's certificate ends.");
        foreach (string name in input.Monitors)
        {
            (string, string) daemon = ("ceph_daemon", $"mon.{name}");
            MonitorStat? stat = input.MonitorStats.GetValueOrDefault(name);
            bool isIn = input.MonitorsInQuorum.Contains(name);
            quorum.Add(isIn ? 1 : 0, daemon);
            string address = OsdMapMetrics.HostOf(input.Map.Monitors.Member(name)?.Address ?? "");
            metadata.Add(
                1, daemon, ("hostname", stat?.Host ?? address), ("public_addr", address), ("ceph_version", stat?.Version ?? ""));
            if (isIn)
            {
                manager.Add(name == leader ? 1 : 0, daemon);
            }

            if (stat is { CertificateEndsUnixMs: > 0 })
            {
                ends.Add(stat.CertificateEndsUnixMs / 1000, daemon);
            }
        }
    }
}
