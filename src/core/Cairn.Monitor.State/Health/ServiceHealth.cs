using Cairn.Maps.Auth;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>The problems that one process of a service has reported, if any.</summary>
public sealed record ServiceReport(string Client, string Instance, IReadOnlyList<string> Problems)
{
    public const long LifetimeMs = 60_000;
}

/// <summary>
/// Reports the problems of S3 gateways and of backups. A dead backup service cannot report, so silence is a problem.
/// </summary>
internal static class ServiceHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckGateways(input, checks);
        CheckBackups(input, checks);
        CheckBackupServiceRunning(input, checks);
    }

    private static void CheckGateways(HealthInput input, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach (ServiceReport report in input.ServiceReports.Where(static report => !IsFromBackupService(report)))
        {
            foreach (string problem in report.Problems)
            {
                detail.Add($"{report.Client} on {report.Instance}: {problem}");
            }
        }

        checks.AddIfAny("GATEWAY_ERROR", HealthSeverity.HealthWarn, detail, static count =>
            $"S3 gateways report {count} problem(s); see 'journalctl -u cairn-s3' on their hosts"
        );
    }

    private static void CheckBackups(HealthInput input, HealthCheckCollector checks)
    {
        // Every process of the backup service reports on all policies, so the same problem can appear several times.
        IEnumerable<ServiceReport> reports = input.ServiceReports.Where(IsFromBackupService);
        string[] problems = [.. reports.SelectMany(static report => report.Problems).Distinct()];
        checks.AddIfAny("BACKUP_FAILING", HealthSeverity.HealthWarn, problems, static _ =>
            "backups are late or have failed; see 'cairn backup status'"
        );
    }

    private static void CheckBackupServiceRunning(HealthInput input, HealthCheckCollector checks)
    {
        bool isSetUp = input.Map.Auth.ContainsKey(ClientCaps.BackupService);
        bool hasHadTimeToReport = input.LeaderForMs > ServiceReport.LifetimeMs;
        if (!isSetUp || !hasHadTimeToReport || input.ServiceReports.Any(IsFromBackupService))
        {
            return;
        }

        string advice =
            "on a host with the administrator's key, run 'cairn backup setup --output-dir /var/lib/cairn-backup' and "
            + "'systemctl enable --now cairn-backup'; if it is running, see 'journalctl -u cairn-backup'";
        checks.Add(
            "BACKUP_SERVICE_DOWN",
            HealthSeverity.HealthWarn,
            "no backup service has reported in the last minute",
            count: 1,
            [advice]
        );
    }

    private static bool IsFromBackupService(ServiceReport report) => report.Client == ClientCaps.BackupService;
}
