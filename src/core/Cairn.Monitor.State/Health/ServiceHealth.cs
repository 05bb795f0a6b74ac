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
        ILookup<bool, ServiceReport> isBackup = input.ServiceReports.ToLookup(static report =>
            report.Client == ClientCaps.BackupService
        );
        checks.AddIfAny(
            "GATEWAY_ERROR",
            HealthSeverity.HealthWarn,
            [
                .. isBackup[false]
                    .SelectMany(static r => r.Problems.Select(problem => $"{r.Client} on {r.Instance}: {problem}")),
            ],
            static n => $"S3 gateways report {n} problem(s); see 'journalctl -u cairn-s3' on their hosts"
        );

        // Every process reports on all policies.
        checks.AddIfAny(
            "BACKUP_FAILING",
            HealthSeverity.HealthWarn,
            [.. isBackup[true].SelectMany(static report => report.Problems).Distinct()],
            static _ => "backups are late or have failed; see 'cairn backup status'"
        );
        bool isSilent =
            input.Map.Auth.ContainsKey(ClientCaps.BackupService)
            && !isBackup[true].Any()
            && input.LeaderForMs > ServiceReport.LifetimeMs;
        string advice =
            "on a host with the administrator's key, run 'cairn backup setup --output-dir /var/lib/cairn-backup' and "
            + "'systemctl enable --now cairn-backup'; if it is running, see 'journalctl -u cairn-backup'";
        checks.AddIfAny("BACKUP_SERVICE_DOWN", HealthSeverity.HealthWarn, isSilent ? [advice] : [], static _ =>
            "no backup service has reported in the last minute"
        );
    }
}
