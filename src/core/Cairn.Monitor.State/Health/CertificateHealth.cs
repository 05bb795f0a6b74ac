using Cairn.Maps.Stats;
using Cairn.Maps.Wire;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports certificates that expire soon. An expired certificate locks out its holder, and an expired CA locks out all
/// daemons and clients simultaneously.
/// </summary>
internal static class CertificateHealth
{
    private const long DayMs = 86_400_000;
    private const long WarningMs = 30 * DayMs;
    private const long ErrorMs = 7 * DayMs;

    /// <summary>Checks the expiry of each daemon's own certificate, and of its copy of the CA certificate.</summary>
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<Certificate> daemonCertificates = [];
        List<Certificate> caCertificates = [];
        foreach ((string name, MonitorStat stat) in input.MonitorStats)
        {
            if (input.Monitors.Contains(name))
            {
                string daemon = $"mon.{name}";
                daemonCertificates.Add(new Certificate(daemon, stat.CertificateExpiryUnixMs));
                caCertificates.Add(new Certificate(daemon, stat.CaExpiryUnixMs));
            }
        }

        foreach (OsdStat stat in input.GetUpOsdStats())
        {
            string daemon = $"osd.{stat.Osd}";
            daemonCertificates.Add(new Certificate(daemon, stat.CertificateExpiryUnixMs));
            caCertificates.Add(new Certificate(daemon, stat.CaExpiryUnixMs));
        }

        AddExpiryCheck(
            checks,
            input.NowUnixMs,
            code: "DAEMON_CERTIFICATE_EXPIRING",
            description: "daemon certificate(s) need renewal",
            daemonCertificates
        );
        AddExpiryCheck(
            checks,
            input.NowUnixMs,
            code: "CA_CERTIFICATE_EXPIRING",
            description: "daemon(s) have a CA certificate that needs renewal",
            caCertificates
        );
    }

    /// <summary>
    /// Warns while a CA rotation is unfinished. Until the last step, the old CA's key still grants access, which is
    /// usually the reason for the rotation.
    /// </summary>
    public static void CheckCaRotation(HealthInput input, HealthCheckCollector checks)
    {
        TrustedCaList? trustedCas = input.Map.Revocations.TrustedCas;
        if (trustedCas is null)
        {
            return;
        }

        bool isRotating = !trustedCas.Next.IsEmpty || !trustedCas.Previous.IsEmpty;
        if (!isRotating)
        {
            return;
        }

        // The first step adds the next CA. The second makes it the current one, and keeps the old one as the previous
        // CA.
        int completedSteps = trustedCas.Next.IsEmpty ? 2 : 1;
        checks.Add(
            "CA_ROTATION_INCOMPLETE",
            HealthSeverity.HealthWarn,
            $"CA rotation is incomplete ({completedSteps} of 3 steps completed); the old CA is still trusted",
            count: 1,
            detail: []
        );
    }

    /// <summary>
    /// Warns if certificates cannot be issued. One copy of the key is enough: neither I/O nor a restart needs it.
    /// </summary>
    public static void CheckCaKeys(HealthInput input, HealthCheckCollector checks)
    {
        if (!input.MonitorsInQuorum.All(monitor => LacksCaKey(input, monitor)))
        {
            return;
        }

        List<string> detail = [];
        foreach (string name in input.MonitorsInQuorum)
        {
            detail.Add($"mon.{name} cannot read the current CA key");
        }

        checks.AddIfAny("MON_CA_KEY_MISSING", HealthSeverity.HealthWarn, detail, summary: static _ =>
            "no monitor in the quorum has the CA key; hosts cannot join and certificates cannot be renewed"
        );
    }

    /// <summary>Reports the monitors that run with a revoked key. A cluster's only monitor continues to serve with one.</summary>
    public static void CheckMonitorKeys(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (string name in input.Monitors)
        {
            string monitor = $"mon.{name}";
            MonitorStat? stat = input.MonitorStats.GetValueOrDefault(name);
            if (stat is null || stat.KeyId == 0)
            {
                continue;
            }

            if (input.Map.Revocations.IsRevoked(monitor, stat.CertificateGeneration, stat.KeyId))
            {
                findings.Add(
                    Finding.ForEntity(monitor, $"{monitor} runs with a key that has been revoked or replaced")
                );
            }
        }

        checks.AddIfAny("MON_KEY_REVOKED", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} mon(s) run with a revoked key"
        );
    }

    private static bool LacksCaKey(HealthInput input, string monitor) =>
        input.MonitorStats.GetValueOrDefault(monitor) is { LacksCaKey: true };

    /// <summary>Checks the certificate of the client that requested the health report.</summary>
    public static void CheckClientCertificate(HealthInput input, HealthCheckCollector checks)
    {
        if (input.Caller is null)
        {
            return;
        }

        (string name, long expiryUnixMs) = input.Caller.Value;
        AddExpiryCheck(
            checks,
            input.NowUnixMs,
            "CLIENT_CERTIFICATE_EXPIRING",
            "client certificate(s) need renewal",
            [new Certificate(name, expiryUnixMs)]
        );
    }

    /// <summary>
    /// Raises a check if any of the certificates expires soon. The earliest one decides the severity.
    /// </summary>
    private static void AddExpiryCheck(
        HealthCheckCollector checks,
        long nowUnixMs,
        string code,
        string description,
        IReadOnlyList<Certificate> certificates
    )
    {
        Certificate[] expiring = [.. certificates.Where(c => c.ExpiresSoon(nowUnixMs)).OrderBy(c => c.ExpiryUnixMs)];
        if (expiring.Length == 0)
        {
            return;
        }

        List<Finding> findings = [];
        foreach ((string holder, long expiryUnixMs) in expiring)
        {
            string line = $"{holder}: certificate {FormatExpiry(expiryUnixMs - nowUnixMs)}";
            findings.Add(Finding.ForEntity(holder, line));
        }

        // The problem began when the earliest certificate entered the warning period.
        long earliestUnixMs = expiring[0].ExpiryUnixMs;
        long leftMs = earliestUnixMs - nowUnixMs;
        HealthSeverity severity = leftMs < ErrorMs ? HealthSeverity.HealthErr : HealthSeverity.HealthWarn;
        string holders = string.Join(", ", expiring.Select(c => c.Holder));
        string summary = $"{expiring.Length} {description} (the earliest {FormatExpiry(leftMs)}): {holders}";
        string[] detail = [.. findings.Select(static finding => finding.Detail)];
        checks.Add(
            code,
            severity,
            summary,
            (ulong)expiring.Length,
            detail,
            sinceUnixMs: earliestUnixMs - WarningMs,
            findings
        );
    }

    private static string FormatExpiry(long leftMs) =>
        leftMs <= 0 ? "has expired" : $"expires in {leftMs / DayMs} day(s)";

    /// <param name="Holder">The name of the daemon or client that uses the certificate.</param>
    /// <param name="ExpiryUnixMs">The expiry time, or 0 if it is unknown.</param>
    private readonly record struct Certificate(string Holder, long ExpiryUnixMs)
    {
        public bool ExpiresSoon(long nowUnixMs) => ExpiryUnixMs > 0 && ExpiryUnixMs - nowUnixMs < WarningMs;
    }
}
