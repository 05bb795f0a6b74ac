using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Services;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports services that are down, that have problems, or whose certificates expire soon. Clients supply these facts,
/// so none of them is more severe than a warning.
/// </summary>
internal static class ServiceHealth
{
    private const long DayMs = 86_400_000;

    /// <summary>A client certificate is normally renewed long before this.</summary>
    private const long ClientCertificateWarningMs = 30 * DayMs;

    /// <summary>Public CAs issue certificates that are normally replaced only a few weeks before they expire.</summary>
    private const long ServedCertificateWarningMs = 7 * DayMs;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        IReadOnlyList<ServiceReport> services = input.Stats.Services.List(input.State.Services);
        ServiceReport[] reporting = [.. input.GetTrustedServiceReports()];

        CheckDown(services, checks);
        CheckCertificates(reporting, input.NowUnixMs, checks);
        CheckGateways(reporting, checks);
        CheckS3GatewayRunning(input, checks);
        CheckGatewayClients(reporting, checks);
        CheckBackups(reporting, checks);
        CheckBackupServiceRunning(input, checks);
    }

    /// <summary>Returns a text such as "cairn-s3 on host1 (client.s3)".</summary>
    public static string Describe(ServiceInstance instance) =>
        $"{instance.Kind.GetProgram()} on {instance.Host} ({instance.Entity})";

    private static void CheckDown(IReadOnlyList<ServiceReport> services, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (ServiceInstance instance in services.Select(static service => service.Instance))
        {
            if (instance.DownSinceUnixMs != 0)
            {
                string detail =
                    $"{Describe(instance)} has been down since {Timestamp.FormatUtc(instance.DownSinceUnixMs)}";
                findings.Add(new Finding(HealthSubjectKind.Service, instance.Id, detail));
            }
        }

        checks.AddIfAny("SERVICE_DOWN", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} service(s) down"
        );
    }

    private static void CheckCertificates(ServiceReport[] services, long nowUnixMs, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (ServiceReport service in services)
        {
            long clientExpiryMs = service.Condition.ClientCertificateExpiryUnixMs;
            if (clientExpiryMs > 0 && clientExpiryMs - nowUnixMs < ClientCertificateWarningMs)
            {
                string detail =
                    $"{Describe(service.Instance)}: its client certificate is valid only until "
                    + Timestamp.FormatUtc(clientExpiryMs);
                findings.Add(new Finding(HealthSubjectKind.Client, service.Instance.Entity, detail));
            }

            long servedExpiryMs = service.Condition.ServedCertificateExpiryUnixMs;
            if (servedExpiryMs > 0 && servedExpiryMs - nowUnixMs < ServedCertificateWarningMs)
            {
                string detail =
                    $"{Describe(service.Instance)}: the certificate in {service.Condition.ServedCertificatePath} "
                    + $"is valid only until {Timestamp.FormatUtc(servedExpiryMs)}";
                findings.Add(new Finding(HealthSubjectKind.Service, service.Instance.Id, detail));
            }
        }

        checks.AddIfAny("SERVICE_CERTIFICATE_EXPIRING", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} certificate(s) of services need renewal"
        );
    }

    private static void CheckGateways(ServiceReport[] services, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach (
            ServiceReport service in services.Where(static s => s.Instance.Kind is ServiceKind.S3 or ServiceKind.Web)
        )
        {
            foreach (string problem in service.Condition.Problems)
            {
                detail.Add($"{Describe(service.Instance)}: {problem}");
            }
        }

        checks.AddIfAny("GATEWAY_ERROR", HealthSeverity.HealthWarn, detail, static count =>
            $"S3 gateways or consoles report {count} problem(s)"
        );
    }

    /// <summary>Only gateways free the space of deleted objects, so S3 needs one even while it has no clients.</summary>
    private static void CheckS3GatewayRunning(HealthInput input, HealthCheckCollector checks)
    {
        bool hasClient = input.Map.Auth.ContainsKey(ClientCaps.S3Gateway);
        bool hasPool = input.Map.FindPool(ServiceKeyOwner.S3.Pool) is not null;
        if (!hasClient || !hasPool || input.LeaderForMs <= ServiceTracker.S3GatewayGraceMs)
        {
            return;
        }

        bool isRunning = input.State.Services.All.Any(ServicePolicy.IsRunningS3Gateway);
        if (isRunning || input.Stats.Services.HasRecentS3GatewayReport(input.StatsNowMs))
        {
            return;
        }

        checks.Add(
            "GATEWAY_DOWN",
            HealthSeverity.HealthWarn,
            "no S3 gateway is running, so no garbage is collected and no lifecycle rule is applied",
            count: 1,
            detail: []
        );
    }

    private static void CheckGatewayClients(ServiceReport[] services, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach (ServiceReport service in services.Where(static s => s.Instance.Kind == ServiceKind.S3))
        {
            foreach (var client in service.Condition.ClientExcesses.GroupBy(static excess => excess.Client))
            {
                string limits = string.Join("; ", client.Select(static excess => excess.Resource));
                detail.Add($"{Describe(service.Instance)}: {client.Key} keeps exceeding the limit on {limits}");
            }
        }

        checks.AddIfAny("S3_CLIENT_EXCEEDS_LIMITS", HealthSeverity.HealthWarn, detail, static count =>
            $"S3 gateways keep slowing down {count} user(s) or address(es)"
        );
    }

    private static void CheckBackups(ServiceReport[] services, HealthCheckCollector checks)
    {
        // Every process of the backup service reports on all policies, so the same problem can appear several times.
        var backupServices = services.Where(static s => ServicePolicy.IsRunningBackupService(s.Instance));
        string[] problems = [.. backupServices.SelectMany(static service => service.Condition.Problems).Distinct()];

        checks.AddIfAny("BACKUP_FAILING", HealthSeverity.HealthWarn, problems, static _ =>
            "backups are late or have failed"
        );
    }

    /// <summary>Backups that have been set up need a service, even if the last one has stopped cleanly.</summary>
    private static void CheckBackupServiceRunning(HealthInput input, HealthCheckCollector checks)
    {
        bool isSetUp = input.Map.Auth.ContainsKey(ClientCaps.BackupService);
        bool hasHadTimeToReport = input.LeaderForMs > ServiceTracker.TimeoutMs;
        bool isRunning = input.State.Services.All.Any(ServicePolicy.IsRunningBackupService);
        bool mayBeRestarting = input.Stats.Services.HasRecentBackupReport(input.StatsNowMs);
        bool isMissing = !isRunning && !mayBeRestarting;
        if (!isSetUp || !hasHadTimeToReport || !isMissing)
        {
            return;
        }

        checks.Add(
            "BACKUP_SERVICE_DOWN",
            HealthSeverity.HealthWarn,
            "no backup service is running",
            count: 1,
            detail: []
        );
    }
}
