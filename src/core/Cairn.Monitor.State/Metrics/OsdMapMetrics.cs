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
        AddReportedMetrics(page, input);
        AddReportAgeMetrics(page, input, nowMs);
        AddDiskMetrics(page, input);
        AddFlagMetrics(page, input);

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

    private static void AddFlagMetrics(MetricPage page, HealthInput input)
    {
        foreach (string name in OsdMapFlagNames.Names)
        {
            OsdMapFlags flag = OsdMapFlagNames.Find(name)!.Value;
            MetricFamily family = page.AddGauge(
                $"ceph_osd_flag_{name.Replace('-', '_')}",
                $"Whether the {name} flag is set."
            );
            family.Add(input.Map.Flags.HasFlag(flag) ? 1 : 0);
        }
    }

    /// <summary>Adds what the map says about each OSD: whether it is up and in, its weight, and its metadata.</summary>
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
            OsdState? osd = map.Osds[id];
            if (osd is null)
            {
                continue;
            }

            (string, string) daemon = ("ceph_daemon", $"osd.{id}");
            up.Add(osd.Up ? 1 : 0, daemon);
            isIn.Add(osd.In ? 1 : 0, daemon);
            weight.Add(FixedPoint.ToDouble(osd.Weight), daemon);

            // A metadata series always has the value 1, and carries its information in labels.
            string hostname = GetCrushHostName(map, id, hostType);
            metadata.Add(
                1,
                daemon,
                ("hostname", hostname),
                ("device_class", GetDeviceClass(map, id)),
                ("public_addr", GetHostFromAddress(osd.DataAddress)),
                ("cluster_addr", GetHostFromAddress(osd.HeartbeatAddress)),
                ("ceph_version", input.Stats.GetOsdStat(new OsdId(id))?.Version ?? "")
            );
        }
    }

    /// <summary>Returns the name of the CRUSH host that contains the OSD, or an empty string.</summary>
    private static string GetCrushHostName(OsdMap map, int osd, int? hostType)
    {
        if (hostType is null)
        {
            return "";
        }

        int? hostBucket = map.Crush.Tree.FindAncestorOfType(osd, hostType.Value);
        return hostBucket is null ? "" : map.Crush.Tree.GetName(hostBucket.Value);
    }

    /// <summary>Adds the values that up OSDs have reported. The last report of a down OSD is stale.</summary>
    private static void AddReportedMetrics(MetricPage page, HealthInput input)
    {
        MetricFamily commitLatency = page.AddGauge(
            "ceph_osd_commit_latency_ms",
            "Recent write latency of an OSD's disk, or 0 if there were no writes."
        );
        MetricFamily applyLatency = page.AddGauge(
            "ceph_osd_apply_latency_ms",
            "Apply latency of an OSD in milliseconds. Always equal to the commit latency."
        );
        MetricFamily slowOps = page.AddGauge(
            "ceph_daemon_health_metrics",
            "Number of slow client operations on a daemon."
        );
        MetricFamily slowestHeartbeat = page.AddGauge(
            "cairn_osd_slowest_heartbeat_seconds",
            "Longest recent heartbeat round-trip time from an OSD to its peers."
        );
        MetricFamily expiry = page.AddGauge(
            "cairn_osd_certificate_expiry_timestamp_seconds",
            "Expiry time of an OSD's certificate."
        );

        foreach (OsdStat stat in input.GetUpOsdStats())
        {
            (string, string) daemon = ("ceph_daemon", $"osd.{stat.Osd}");
            commitLatency.Add(stat.CommitLatencyUs / 1000.0, daemon);
            applyLatency.Add(stat.CommitLatencyUs / 1000.0, daemon);
            slowOps.Add(stat.SlowOps, daemon, ("type", "SLOW_OPS"));
            slowestHeartbeat.Add(stat.SlowestHeartbeatMs / 1000.0, daemon);
            if (stat.CertificateExpiryUnixMs > 0)
            {
                expiry.Add(stat.CertificateExpiryUnixMs / 1000, daemon);
            }
        }
    }

    private static void AddReportAgeMetrics(MetricPage page, HealthInput input, long nowMs)
    {
        MetricFamily age = page.AddGauge(
            "cairn_osd_report_age_seconds",
            "Time since an OSD last reported to the leader."
        );
        foreach (OsdStat stat in input.Stats.Osds)
        {
            long? lastReportMs = input.Stats.GetLastReportMs(new OsdId(stat.Osd));
            if (lastReportMs is not null)
            {
                age.Add((nowMs - lastReportMs.Value) / 1000.0, ("ceph_daemon", $"osd.{stat.Osd}"));
            }
        }
    }

    /// <summary>
    /// Adds the metrics that Ceph's dashboards use to match an OSD to a disk reported by the host's node exporter.
    /// </summary>
    private static void AddDiskMetrics(MetricPage page, HealthInput input)
    {
        MetricFamily byOsd = page.AddGauge("ceph_disk_occupation", "Mapping from each OSD to its disk.");
        MetricFamily byDisk = page.AddGauge("ceph_disk_occupation_human", "Mapping from each disk to its OSDs.");

        var disks = input.Stats.Osds.Where(static s => s.Disk.Length > 0).GroupBy(static s => (s.Host, s.Disk));
        foreach (IGrouping<(string Host, string Disk), OsdStat> disk in disks)
        {
            (string, string)[] labels = [("device", disk.Key.Disk), ("instance", disk.Key.Host)];
            string[] osds = [.. disk.Select(static s => $"osd.{s.Osd}")];
            byDisk.Add(1, [("ceph_daemon", string.Join(", ", osds)), .. labels]);
            foreach (string osd in osds)
            {
                byOsd.Add(1, [("ceph_daemon", osd), .. labels]);
            }
        }
    }
}
