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
        AddObjectMetrics(page, PgSummary.Compute(input.Pgs));
        AddRecoveryMetrics(page, input.Stats.Recovery.Estimate(nowMs));
        PoolMetrics.AddTo(page, input, nowMs);
        ClientLoadMetrics.AddTo(page, input, nowMs);
        return page;
    }

    /// <summary>
    /// Whether every up OSD and every PG with a primary has reported to this leader, or has had enough time to.
    /// </summary>
    private static bool HasAllReports(HealthInput input)
    {
        if (input.LeaderForMs >= ReportGraceMs)
        {
            return true;
        }

        if (input.Pgs.Any(static view => view.Stat is null && view.Mapping.ActingPrimary.IsValid))
        {
            return false;
        }

        for (int i = 0; i < input.Map.Osds.Length; i++)
        {
            OsdId osd = new(i);
            if (input.Map.IsUp(osd) && input.Stats.GetOsdStat(osd) is null)
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>
    /// Adds the overall health status, and a series for every known check, which is 0 unless it is raised.
    /// </summary>
    private static void AddHealthMetrics(MetricPage page, HealthReport health)
    {
        page.AddGauge("ceph_health_status", "Cluster health status (0 = HEALTH_OK, 1 = HEALTH_WARN, 2 = HEALTH_ERR).")
            .Add((int)health.Status);
        MetricFamily detail = page.AddGauge(
            "ceph_health_detail",
            "Whether a health check is active, including muted checks."
        );
        MetricFamily muted = page.AddGauge("cairn_health_muted", "Whether a health check is active but muted.");

        Dictionary<string, HealthCheck> raised = health.Checks.ToDictionary(static check => check.Code);
        foreach ((string code, HealthSeverity initialSeverity) in HealthCodes.All)
        {
            HealthCheck? check = raised.GetValueOrDefault(code);
            string severity = FormatSeverity(check?.Severity ?? initialSeverity);
            detail.Add(check is null ? 0 : 1, ("name", code), ("severity", severity));
            if (check is { Muted: true })
            {
                muted.Add(1, ("name", code));
            }
        }

        ulong slowOps = raised.GetValueOrDefault("SLOW_OPS")?.Count ?? 0;
        page.AddGauge("ceph_healthcheck_slow_ops", "Number of slow client operations.").Add(slowOps);
    }

    /// <summary>Adds the capacity and the usage of the OSDs that are in, in total and by device class.</summary>
    private static void AddCapacityMetrics(MetricPage page, HealthInput input)
    {
        OsdStat[] stats = [.. input.Stats.Osds.Where(stat => input.Map.GetOsd(new OsdId(stat.Osd)) is { In: true })];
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

        AddCapacityByDeviceClass(page, input, stats);
    }

    private static void AddCapacityByDeviceClass(MetricPage page, HealthInput input, OsdStat[] stats)
    {
        MetricFamily classTotal = page.AddGauge(
            "ceph_cluster_by_class_total_bytes",
            "Total capacity in bytes of all OSDs that are marked in, by device class."
        );
        MetricFamily classUsed = page.AddGauge(
            "ceph_cluster_by_class_total_used_bytes",
            "Bytes used by object data, including all replicas, by device class."
        );
        var deviceClasses = stats.GroupBy(s => OsdMapMetrics.GetDeviceClass(input.Map, s.Osd), StringComparer.Ordinal);
        foreach (IGrouping<string, OsdStat> deviceClass in deviceClasses)
        {
            (string, string) label = ("device_class", deviceClass.Key);
            classTotal.Add(deviceClass.Sum(static s => (double)s.CapacityBytes), label);
            classUsed.Add(deviceClass.Sum(static s => (double)s.UsedBytes), label);
        }
    }

    private static void AddObjectMetrics(MetricPage page, PgSummary summary)
    {
        page.AddGauge("ceph_num_objects_degraded", "Number of degraded (missing) object replicas.")
            .Add(summary.Degraded);
        page.AddGauge("ceph_num_objects_misplaced", "Number of misplaced object replicas.").Add(summary.Misplaced);
        page.AddGauge("ceph_num_objects_unfound", "Number of unfound objects (no up OSD has the latest version).")
            .Add(summary.Unfound);
    }

    /// <param name="estimate">The remaining work, or null if there is nothing to recover.</param>
    private static void AddRecoveryMetrics(MetricPage page, RecoveryEstimate? estimate)
    {
        page.AddGauge("cairn_recovery_remaining_bytes", "Estimated bytes remaining to be recovered or backfilled.")
            .Add(estimate?.Bytes ?? 0);
        MetricFamily time = page.AddGauge(
            "cairn_recovery_remaining_seconds",
            "Estimated time until recovery and backfill complete. Absent if no estimate is available."
        );

        long? remainingMs = estimate is null ? 0 : estimate.RemainingMs;
        if (remainingMs is not null)
        {
            time.Add(remainingMs.Value / 1000.0);
        }
    }

    private static string FormatSeverity(HealthSeverity severity) =>
        severity == HealthSeverity.HealthErr ? "HEALTH_ERR" : "HEALTH_WARN";
}
