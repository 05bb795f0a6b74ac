using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Metrics;

/// <summary>
/// What the leader tells Prometheus of the cluster: what Ceph's manager tells, under its names and labels, and some more as
/// <c>cairn_*</c>.
/// </summary>
/// <remarks>Source: Ceph documentation, "Prometheus module", and what Ceph's alerts and boards ask for.</remarks>
public static class ClusterMetrics
{
    /// <summary>OSDs send a new leader all their stats within one or two report intervals.</summary>
    private const long HearsayMs = 10_000;

    /// <param name="input">What the health was judged from.</param>
    /// <param name="leader">Name of the leading monitor.</param>
    /// <param name="nowMs">The time on the clock that the statistics use.</param>
    /// <returns>
    /// Null if this leader is new and has not heard from everything that is up. Partial sums would look as if the cluster had lost the
    /// rest.
    /// </returns>
    public static MetricPage? Of(HealthInput input, HealthReport health, string leader, long nowMs)
    {
        if (!HasHeardAll(input))
        {
            return null;
        }

        // The instance is the cluster, not the monitor, so that graphs continue when the leader changes.
        MetricPage page = new(("instance", input.Map.Fsid.ToString()));
        AddHealth(page, health);
        MonitorMetrics.AddTo(page, input, leader);
        OsdMapMetrics.AddTo(page, input, nowMs);
        AddSpace(page, input);
        AddRecovery(page, input.Stats.Recovery.Estimate(nowMs));
        PoolMetrics.AddTo(page, input, nowMs);
        ClientLoadMetrics.AddTo(page, input, nowMs);
        return page;
    }

    private static bool HasHeardAll(HealthInput input) =>
        input.LeaderForMs >= HearsayMs
        || (input.Pgs.All(static v => v.Stat is not null || !v.Mapping.ActingPrimary.IsReal)
            && Enumerable.Range(0, input.Map.Osds.Length).Select(static i => new OsdId(i))
                .All(osd => !input.Map.IsUp(osd) || input.Stats.OsdStatOf(osd) is not null));

    private static void AddHealth(MetricPage page, HealthReport health)
    {
        page.Gauge("ceph_health_status", "0: HEALTH_OK, 1: HEALTH_WARN, 2: HEALTH_ERR.").Add((int)health.Status);
        MetricFamily detail = page.Gauge("ceph_health_detail", "Whether a check is raised, also a muted one.");
        MetricFamily muted = page.Gauge("cairn_health_muted", "Checks that are raised, and that somebody does not want to hear of now.");
        Dictionary<string, HealthCheck> raised = health.Checks.ToDictionary(static c => c.Code, StringComparer.Ordinal);
        foreach ((string code, HealthSeverity severity) in HealthCodes.All)
        {
            HealthCheck? check = raised.GetValueOrDefault(code);
            detail.Add(check is null ? 0 : 1, ("name", code), ("severity", NameOf(check?.Severity ?? severity)));
            if (check is { Muted: true })
            {
                muted.Add(1, ("name", code));
            }
        }

        page.Gauge("ceph_healthcheck_slow_ops", "Operations that clients have waited for too long.")
            .Add(raised.GetValueOrDefault("SLOW_OPS")?.Count ?? 0);
    }

    private static void AddSpace(MetricPage page, HealthInput input)
    {
        OsdStat[] stats = [.. input.Stats.Osds.Where(s => input.Map.Osd(new OsdId(s.Osd)) is { In: true })];
        MetricFamily total = page.Gauge("ceph_cluster_total_bytes", "Space of all OSDs that are in.");
        MetricFamily used = page.Gauge("ceph_cluster_total_used_bytes", "What is taken of it, by all copies.");
        MetricFamily usedRaw = page.Gauge("ceph_cluster_total_used_raw_bytes", "The same, with what can't be had for other reasons.");
        total.Add(stats.Sum(static s => (double)s.CapacityBytes));
        used.Add(stats.Sum(static s => (double)s.UsedBytes));
        usedRaw.Add(stats.Sum(static s => (double)s.CapacityBytes - s.AvailableBytes));

        MetricFamily classTotal = page.Gauge("ceph_cluster_by_class_total_bytes", "Space of all OSDs of a device class that are in.");
        MetricFamily classUsed = page.Gauge("ceph_cluster_by_class_total_used_bytes", "What is taken of it, by all copies.");
        foreach (IGrouping<string, OsdStat> likes in stats.GroupBy(s => OsdMapMetrics.ClassOf(input.Map, s.Osd), StringComparer.Ordinal))
        {
            classTotal.Add(likes.Sum(static s => (double)s.CapacityBytes), ("device_class", likes.Key));
            classUsed.Add(likes.Sum(static s => (double)s.UsedBytes), ("device_class", likes.Key));
        }

        PgSummary sum = PgSummary.Of(input.Pgs);
        page.Gauge("ceph_num_objects_degraded", "Copies of objects that are missing.").Add(sum.Degraded);
        page.Gauge("ceph_num_objects_misplaced", "Copies of objects that are not where they belong.").Add(sum.Misplaced);
        page.Gauge("ceph_num_objects_unfound", "Objects of which no OSD that is up has the newest version.").Add(sum.Unfound);
    }

    private static void AddRecovery(MetricPage page, RecoveryOutlook? outlook)
    {
        page.Gauge("cairn_recovery_remaining_bytes", "About how much recovery and backfill have yet to copy.").Add(outlook?.Bytes ?? 0);
        MetricFamily time = page.Gauge("cairn_recovery_remaining_seconds", "About how long that takes; absent while nobody can tell.");
        if ((outlook is null ? 0 : outlook.LeftMs) is { } ms)
        {
            time.Add(ms / 1000.0);
        }
    }

    private static string NameOf(HealthSeverity severity) => severity == HealthSeverity.HealthErr ? "HEALTH_ERR" : "HEALTH_WARN";
}
