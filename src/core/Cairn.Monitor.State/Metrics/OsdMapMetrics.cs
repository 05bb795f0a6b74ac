using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.State.Metrics;

/// <summary>Exports metrics of the OSDs from the map and from their reports. The OSDs export their own counters themselves.</summary>
internal static class OsdMapMetrics
{
    public static void AddTo(MetricPage page, HealthInput input, long nowMs)
    {
        AddMap(page, input);
        AddReports(page, input, nowMs);
        AddDisks(page, input);
        foreach (string flag in FlagNames.Names)
        {
            page.Gauge($"ceph_osd_flag_{flag.Replace('-', '_')}", $"Whether the flag {flag} is set.")
                .Add(input.Map.Flags.HasFlag(FlagNames.Find(flag)!.Value) ? 1 : 0);
        }

        page.Gauge("ceph_osd_nearfull_ratio", "From this share on an OSD counts as nearly full.").Add(input.Map.NearfullRatio);
        page.Gauge("ceph_osd_full_ratio", "From this share on an OSD takes no writes.").Add(input.Map.FullRatio);
        page.Gauge("ceph_cluster_osd_blocklist_count", "Clients that are shut out.").Add(input.Map.Blocklist.Count);
        page.Gauge("cairn_osdmap_epoch", "Epoch of the newest map.").Add(input.Map.Epoch.Value);
    }

    public static string ClassOf(OsdMap map, int osd) => map.Crush.Devices.GetValueOrDefault(osd)?.Class ?? "";

    /// <summary>"10.0.0.1" of "10.0.0.1:6800".</summary>
    public static string HostOf(string address) => address[..Math.Max(0, address.LastIndexOf(':'))];

    private static void AddMap(MetricPage page, HealthInput input)
    {
        OsdMap map = input.Map;
        MetricFamily up = page.Gauge("ceph_osd_up", "Whether an OSD is up.");
        MetricFamily isIn = page.Gauge("ceph_osd_in", "Whether an OSD is in: data is placed on it.");
        MetricFamily weight = page.Gauge("ceph_osd_weight", "How much of its share of the data an OSD gets, up to 1.");
        MetricFamily metadata = page.Gauge("ceph_osd_metadata", "Which OSDs there are, and where.");
        int? hostType = map.Crush.FindType("host");
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id] is not { } osd)
            {
                continue;
            }

            (string, string) daemon = ("ceph_daemon", $"osd.{id}");
            int? bucket = hostType is { } type ? map.Crush.Tree.AncestorOfType(id, type) : null;
            up.Add(osd.Up ? 1 : 0, daemon);
            isIn.Add(osd.In ? 1 : 0, daemon);
            weight.Add(FixedPoint.ToDouble(osd.Weight), daemon);
            metadata.Add(
                1,
                daemon,
                ("hostname", bucket is { } host ? map.Crush.Tree.NameOf(host) : ""),
                ("device_class", ClassOf(map, id)),
                ("public_addr", HostOf(osd.DataAddress)),
                ("cluster_addr", HostOf(osd.HeartbeatAddress)),
                ("ceph_version", input.Stats.OsdStatOf(new OsdId(id))?.Version ?? ""));
        }
    }

    private static void AddReports(MetricPage page, HealthInput input, long nowMs)
    {
        OsdStat[] all = [.. input.Stats.Osds];
        // What one told that is down is no more so.
        OsdStat[] up = [.. all.Where(s => input.Map.IsUp(new OsdId(s.Osd)))];

        static void Add(MetricFamily family, OsdStat[] stats, Func<OsdStat, double?> value, params (string, string)[] labels)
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
            page.Gauge("ceph_osd_commit_latency_ms", "What a write to an OSD's disk took in the last seconds; 0: there was none."),
            up,
            static s => s.CommitLatencyUs / 1000.0);
        Add(
            page.Gauge("ceph_osd_apply_latency_ms", "The same: nothing is applied before it is committed."),
            up,
            static s => s.CommitLatencyUs / 1000.0);
        Add(
            page.Gauge("ceph_daemon_health_metrics", "Operations that clients of a daemon have waited for too long."),
            up,
            static s => s.SlowOps,
            ("type", "SLOW_OPS"));
        Add(
            page.Gauge("cairn_osd_slowest_heartbeat_seconds", "The slowest answer that an OSD had from its peers lately."),
            up,
            static s => s.SlowestHeartbeatMs / 1000.0);
        Add(
            page.Gauge("cairn_osd_certificate_expiry_timestamp_seconds", "When an OSD's certificate ends."),
            up,
            static s => s.CertificateEndsUnixMs > 0 ? s.CertificateEndsUnixMs / 1000 : null);
        Add(
            page.Gauge("cairn_osd_report_age_seconds", "How long ago an OSD last told the leader how it is."),
            all,
            s => (nowMs - input.Stats.ReportedAtMs(new OsdId(s.Osd))) / 1000.0);
    }

    /// <summary>By these Ceph's boards find an OSD's disk among those that Prometheus' exporter on its host tells of.</summary>
    private static void AddDisks(MetricPage page, HealthInput input)
    {
        MetricFamily each = page.Gauge("ceph_disk_occupation", "Which disk an OSD has.");
        MetricFamily shared = page.Gauge("ceph_disk_occupation_human", "Which OSDs a disk has.");
        foreach (var disk in input.Stats.Osds.Where(static s => s.Disk.Length > 0).GroupBy(static s => (s.Host, s.Disk)))
        {
            (string, string)[] place = [("device", disk.Key.Disk), ("instance", disk.Key.Host)];
            string[] osds = [.. disk.Select(static s => $"osd.{s.Osd}")];
            shared.Add(1, [("ceph_daemon", string.Join(", ", osds)), .. place]);
            foreach (string osd in osds)
            {
                each.Add(1, [("ceph_daemon", osd), .. place]);
            }
        }
    }
}
