using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Metrics;

/// <summary>
/// The cluster metrics that the leader exports to Prometheus: those of Ceph's manager, with the same names and labels,
/// and additional <c>cairn_*</c> metrics.
/// </summary>
/// <remarks>
/// Source: Ceph documentation, "Prometheus module", and the metrics that Ceph's alerts and dashboards query.
/// </remarks>
public static class ClusterMetrics
{
    /// <summary>OSDs send a new leader all their stats within one or two report intervals.</summary>
    private const long ReportGraceMs = 10_000;

    /// <param name="input">The input from which the health report was evaluated.</param>
    /// <param name="leader">The name of the leader.</param>
    /// <param name="nowMs">The time on the clock that the statistics use.</param>
    /// <returns>
    /// The metrics, or null if this leader is new and has not received reports from all up OSDs. Partial totals would
    /// look as if the cluster had lost the rest.
    /// </returns>
    public static MetricPage? Collect(HealthInput input, HealthReport health, string leader, long nowMs)
    {
        if (!HasAllReports(input))
        {
            return null;
        }

        // The instance is the cluster, not the monitor, so that graphs continue when the leader changes.
        MetricPage page = new(("instance", input.Map.Fsid.ToString()));
        AddHealthMetrics(page, health);
        MonitorMetrics.AddTo(page, input, leader);
        OsdMapMetrics.AddTo(page, input, nowMs);
        AddCapacityMetrics(page, input);
        AddRecoveryMetrics(page, input.Stats.Recovery.Estimate(nowMs));
        PoolMetrics.AddTo(page, input, nowMs);
        ClientLoadMetrics.AddTo(page, input, nowMs);
        return page;
    }

    private static bool HasAllReports(HealthInput input) =>
        input.LeaderForMs >= ReportGraceMs
        || (
            input.Pgs.All(static v => v.Stat is not null || !v.Mapping.ActingPrimary.IsValid)
            && Enumerable
                .Range(0, input.Map.Osds.Length)
                .Select(static i => new OsdId(i))
                .All(osd => !input.Map.IsUp(osd) || input.Stats.GetOsdStat(osd) is not null)
        );

    private static void AddHealthMetrics(MetricPage page, HealthReport health)
    {
        page.AddGauge("ceph_health_status", "Cluster health status (0 = HEALTH_OK, 1 = HEALTH_WARN, 2 = HEALTH_ERR).")
            .Add((int)health.Status);
        MetricFamily detail = page.AddGauge(
            "ceph_health_detail",
            "Whether a health check is active, including muted checks."
        );
        MetricFamily muted = page.AddGauge("cairn_health_muted", "Whether a health check is active but muted.");
        Dictionary<string, HealthCheck> raised = health.Checks.ToDictionary(static c => c.Code);
        foreach ((string code, HealthSeverity severity) in HealthCodes.All)
        {
            HealthCheck? check = raised.GetValueOrDefault(code);
            detail.Add(
                check is null ? 0 : 1,
                ("name", code),
                ("severity", FormatSeverity(check?.Severity ?? severity))
            );
            if (check is { Muted: true })
            {
                muted.Add(1, ("name", code));
            }
        }

        page.AddGauge("ceph_healthcheck_slow_ops", "Number of slow client operations.")
            .Add(raised.GetValueOrDefault("SLOW_OPS")?.Count ?? 0);
    }

    private static void AddCapacityMetrics(MetricPage page, HealthInput input)
    {
        OsdStat[] stats = [.. input.Stats.Osds.Where(s => input.Map.GetOsd(new OsdId(s.Osd)) is { In: true })];
        MetricFamily total = page.AddGauge(
            "ceph_cluster_total_bytes",
            "Total capacity in bytes of all OSDs that are marked in."
        );
        MetricFamily used = page.AddGauge(
            "ceph_cluster_total_used_bytes",
            "Bytes used by object data, including all replicas."
        );
        MetricFamily usedRaw = page.AddGauge(
            "ceph_cluster_total_used_raw_bytes",
            "Raw bytes used, including object data and overhead."
        );
        total.Add(stats.Sum(static s => (double)s.CapacityBytes));
        used.Add(stats.Sum(static s => (double)s.UsedBytes));
        usedRaw.Add(stats.Sum(static s => (double)s.CapacityBytes - s.AvailableBytes));

        MetricFamily classTotal = page.AddGauge(
            "ceph_cluster_by_class_total_bytes",
            "Total capacity in bytes of all OSDs that are marked in, by device class."
        );
        MetricFamily classUsed = page.AddGauge(
            "ceph_cluster_by_class_total_used_bytes",
            "Bytes used by object data, including all replicas, by device class."
        );
        foreach (
            IGrouping<string, OsdStat> deviceClass in stats.GroupBy(
                s => OsdMapMetrics.GetDeviceClass(input.Map, s.Osd),
                StringComparer.Ordinal
            )
        )
        {
            classTotal.Add(deviceClass.Sum(static s => (double)s.CapacityBytes), ("device_class", deviceClass.Key));
            classUsed.Add(deviceClass.Sum(static s => (double)s.UsedBytes), ("device_class", deviceClass.Key));
        }

        PgSummary sum = PgSummary.Compute(input.Pgs);
        page.AddGauge("ceph_num_objects_degraded", "Number of degraded (missing) object replicas.").Add(sum.Degraded);
        page.AddGauge("ceph_num_objects_misplaced", "Number of misplaced object replicas.").Add(sum.Misplaced);
        page.AddGauge("ceph_num_objects_unfound", "Number of unfound objects (no up OSD has the latest version).")
            .Add(sum.Unfound);
    }

    private static void AddRecoveryMetrics(MetricPage page, RecoveryEstimate? estimate)
    {
        page.AddGauge("cairn_recovery_remaining_bytes", "Estimated bytes remaining to be recovered or backfilled.")
            .Add(estimate?.Bytes ?? 0);
        MetricFamily time = page.AddGauge(
            "cairn_recovery_remaining_seconds",
            "Estimated time until recovery and backfill complete. Absent if no estimate is available."
        );
        if ((estimate is null ? 0 : estimate.RemainingMs) is { } ms)
        {
            time.Add(ms / 1000.0);
        }
    }

    private static string FormatSeverity(HealthSeverity severity) =>
        severity == HealthSeverity.HealthErr ? "HEALTH_ERR" : "HEALTH_WARN";
}
