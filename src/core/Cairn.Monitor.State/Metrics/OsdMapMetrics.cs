using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.State.Metrics;

/// <summary>
/// Exports OSD metrics from the map and from the OSDs' reports. Each OSD exports its own performance counters.
/// </summary>
internal static class OsdMapMetrics
{
    public static void AddTo(MetricPage page, HealthInput input, long nowMs)
    {
        AddOsdStateMetrics(page, input);
        AddReportedMetrics(page, input, nowMs);
        AddDiskMetrics(page, input);
        foreach (string flag in OsdMapFlagNames.Names)
        {
            page.AddGauge($"ceph_osd_flag_{flag.Replace('-', '_')}", $"Whether the {flag} flag is set.")
                .Add(input.Map.Flags.HasFlag(OsdMapFlagNames.Find(flag)!.Value) ? 1 : 0);
        }

        page.AddGauge("ceph_osd_nearfull_ratio", "Usage ratio at which an OSD is considered nearly full.")
            .Add(input.Map.NearfullRatio);
        page.AddGauge("ceph_osd_full_ratio", "Usage ratio at which an OSD stops accepting writes.")
            .Add(input.Map.FullRatio);
        page.AddGauge("ceph_cluster_osd_blocklist_count", "Number of blocklisted clients.")
            .Add(input.Map.Blocklist.Count);
        page.AddGauge("cairn_osdmap_epoch", "Epoch of the current OSD map.").Add(input.Map.Epoch.Value);
    }

    public static string GetDeviceClass(OsdMap map, int osd) => map.Crush.Devices.GetValueOrDefault(osd)?.Class ?? "";

    /// <summary>Returns the host part of an address, such as "10.0.0.1" for "10.0.0.1:6800".</summary>
    public static string GetHostFromAddress(string address) => address[..Math.Max(0, address.LastIndexOf(':'))];

    private static void AddOsdStateMetrics(MetricPage page, HealthInput input)
    {
        OsdMap map = input.Map;
        MetricFamily up = page.AddGauge("ceph_osd_up", "Whether an OSD is up.");
        MetricFamily isIn = page.AddGauge("ceph_osd_in", "Whether an OSD is marked in.");
        MetricFamily weight = page.AddGauge(
            "ceph_osd_weight",
            "Override weight (reweight) of an OSD, between 0 and 1."
        );
        MetricFamily metadata = page.AddGauge(
            "ceph_osd_metadata",
            "OSD metadata: host, device class, addresses and version."
        );
        int? hostType = map.Crush.FindType("host");
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id] is not { } osd)
            {
                continue;
            }

            (string, string) daemon = ("ceph_daemon", $"osd.{id}");
            int? bucket = hostType is { } type ? map.Crush.Tree.FindAncestorOfType(id, type) : null;
            up.Add(osd.Up ? 1 : 0, daemon);
            isIn.Add(osd.In ? 1 : 0, daemon);
            weight.Add(FixedPoint.ToDouble(osd.Weight), daemon);
            metadata.Add(
                1,
                daemon,
                ("hostname", bucket is { } host ? map.Crush.Tree.GetName(host) : ""),
                ("device_class", GetDeviceClass(map, id)),
                ("public_addr", GetHostFromAddress(osd.DataAddress)),
                ("cluster_addr", GetHostFromAddress(osd.HeartbeatAddress)),
                ("ceph_version", input.Stats.GetOsdStat(new OsdId(id))?.Version ?? "")
            );
        }
    }

    private static void AddReportedMetrics(MetricPage page, HealthInput input, long nowMs)
    {
        OsdStat[] all = [.. input.Stats.Osds];
        // The last report of a down OSD is stale.
        OsdStat[] up = [.. all.Where(s => input.Map.IsUp(new OsdId(s.Osd)))];

        static void Add(
            MetricFamily family,
            OsdStat[] stats,
            Func<OsdStat, double?> value,
            params (string, string)[] labels
        )
        {
            foreach (OsdStat stat in stats)
            {
                if (value(stat) is { } known)
                {
                    family.Add(known, [("ceph_daemon", $"osd.{stat.Osd}"), .. labels]);
                }
            }
        }

        Add(
            page.AddGauge(
                "ceph_osd_commit_latency_ms",
                "Recent write latency of an OSD's disk, or 0 if there were no writes."
            ),
            up,
            static s => s.CommitLatencyUs / 1000.0
        );
        Add(
            page.AddGauge(
                "ceph_osd_apply_latency_ms",
                "Apply latency of an OSD in milliseconds. Always equal to the commit latency."
            ),
            up,
            static s => s.CommitLatencyUs / 1000.0
        );
        Add(
            page.AddGauge("ceph_daemon_health_metrics", "Number of slow client operations on a daemon."),
            up,
            static s => s.SlowOps,
            ("type", "SLOW_OPS")
        );
        Add(
            page.AddGauge(
                "cairn_osd_slowest_heartbeat_seconds",
                "Longest recent heartbeat round-trip time from an OSD to its peers."
            ),
            up,
            static s => s.SlowestHeartbeatMs / 1000.0
        );
        Add(
            page.AddGauge("cairn_osd_certificate_expiry_timestamp_seconds", "Expiry time of an OSD's certificate."),
            up,
            static s => s.CertificateExpiryUnixMs > 0 ? s.CertificateExpiryUnixMs / 1000 : null
        );
        Add(page.AddGauge("cairn_osd_report_age_seconds", "Time since an OSD last reported to the leader."), all, s =>
            (nowMs - input.Stats.GetLastReportMs(new OsdId(s.Osd))) / 1000.0
        );
    }

    /// <summary>
    /// Adds the metrics that Ceph's dashboards use to match an OSD to a disk reported by the host's node exporter.
    /// </summary>
    private static void AddDiskMetrics(MetricPage page, HealthInput input)
    {
        MetricFamily each = page.AddGauge("ceph_disk_occupation", "Mapping from each OSD to its disk.");
        MetricFamily shared = page.AddGauge("ceph_disk_occupation_human", "Mapping from each disk to its OSDs.");
        foreach (
            var disk in input.Stats.Osds.Where(static s => s.Disk.Length > 0).GroupBy(static s => (s.Host, s.Disk))
        )
        {
            (string, string)[] labels = [("device", disk.Key.Disk), ("instance", disk.Key.Host)];
            string[] osds = [.. disk.Select(static s => $"osd.{s.Osd}")];
            shared.Add(1, [("ceph_daemon", string.Join(", ", osds)), .. labels]);
            foreach (string osd in osds)
            {
                each.Add(1, [("ceph_daemon", osd), .. labels]);
            }
        }
    }
}
