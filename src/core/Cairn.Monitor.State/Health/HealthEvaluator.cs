using Cairn.Maps.Stats;
using Cairn.Monitor.State.Remedies;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Runs the health checks. Their codes are stable and follow Ceph's, so that alerts can rely on them.
/// </summary>
/// <remarks>Source: Ceph documentation, "Health checks".</remarks>
public static class HealthEvaluator
{
    public static HealthReport Evaluate(HealthInput input)
    {
        HealthCheckCollector checks = new();
        MonitorHealth.Check(input, checks);
        ClockHealth.Check(input, checks);
        UpgradeHealth.Check(input, checks);
        OsdHealth.Check(input, checks);
        MaintenanceHealth.Check(input, checks);
        OperationHealth.Check(input, checks);
        DiskHealth.Check(input, checks);
        NetworkHealth.Check(input, checks);
        FailedDaemonHealth.Check(input, checks);
        ServiceHealth.Check(input, checks);
        CrashHealth.Check(input, checks);
        CertificateHealth.Check(input, checks);
        CertificateHealth.CheckCaRotation(input, checks);
        CertificateHealth.CheckCaKeys(input, checks);
        CertificateHealth.CheckMonitorKeys(input, checks);
        CertificateHealth.CheckClientCertificate(input, checks);
        EncryptionHealth.Check(input, checks);
        CapabilityHealth.Check(input, checks);
        RejectedClientHealth.Check(input, checks);
        MetricsHealth.Check(input, checks);
        PoolHealth.Check(input, checks);
        HostLossHealth.Check(input, checks);
        FaultToleranceHealth.Check(input, checks);
        SnapshotHealth.Check(input, checks);
        VolumeHealth.Check(input, checks);
        PgHealth.Check(input, checks);
        LossHealth.Check(input, checks);
        OverdueScrubHealth.Check(input, checks);
        MapHistoryHealth.Check(input, checks);

        if (input.IncludesRemedies)
        {
            AddRemedies(input, checks);
        }

        return CreateReport(checks.All, input.State);
    }

    private static void AddRemedies(HealthInput input, HealthCheckCollector checks)
    {
        RemedyCatalog remedies = new(input);
        foreach (HealthCheck check in checks.All)
        {
            check.Remedies.AddRange(remedies.For(check));
        }
    }

    /// <summary>Lists the checks, most severe first. The status is the highest severity that is not muted.</summary>
    private static HealthReport CreateReport(IEnumerable<HealthCheck> checks, MonitorState state)
    {
        HealthReport report = new();
        var sorted = checks
            .OrderByDescending(check => check.Severity)
            .ThenBy(check => check.Code, StringComparer.Ordinal);
        foreach (HealthCheck check in sorted)
        {
            check.Muted = state.Mutes.ContainsKey(check.Code);
            report.Checks.Add(check);
            if (!check.Muted && check.Severity > report.Status)
            {
                report.Status = check.Severity;
            }
        }

        return report;
    }
}
