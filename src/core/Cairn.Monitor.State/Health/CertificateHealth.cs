using Cairn.Maps;
using Cairn.Maps.Stats;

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

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<(string Name, long Expiry, long CaExpiry)> certificates =
        [
            .. input
                .MonitorStats.Where(m => input.Monitors.Contains(m.Key))
                .Select(m => ($"mon.{m.Key}", m.Value.CertificateExpiryUnixMs, m.Value.CaExpiryUnixMs)),
            .. input
                .Stats.Osds.Where(s => input.Map.IsUp(new OsdId(s.Osd)))
                .Select(s => ($"osd.{s.Osd}", s.CertificateExpiryUnixMs, s.CaExpiryUnixMs)),
        ];
        AddExpiryCheck(
            checks,
            input.NowUnixMs,
            "DAEMON_CERTIFICATE_EXPIRING",
            "daemon certificate(s) need renewal",
            [.. certificates.Select(k => (k.Name, k.Expiry))],
            static name =>
                $"automatic renewal has not succeeded. Give a monitor access to the CA key, or run 'cairn auth issue {name} --keep-old' on "
                + $"the host with the CA key, copy {name}.crt and {name}.key to the daemon's TLS directory, and restart the daemon"
        );
        AddExpiryCheck(
            checks,
            input.NowUnixMs,
            "CA_CERTIFICATE_EXPIRING",
            "daemon(s) have a CA certificate that needs renewal",
            [.. certificates.Select(k => (k.Name, k.CaExpiry))],
            static _ =>
                "run 'cairn auth renew-ca' on the host with the CA key, copy ca.crt to the TLS directory of every host, "
                + "and restart the daemons one at a time"
        );
    }

    /// <summary>
    /// Warns while a CA rotation is unfinished. Until the last step, the old CA's key still grants access, which is
    /// usually the reason for the rotation.
    /// </summary>
    public static void CheckCaRotation(HealthInput input, HealthCheckCollector checks)
    {
        if (
            input.Map.Revocations.TrustedCas is { } trustedCas
            && !(trustedCas.Next.IsEmpty && trustedCas.Previous.IsEmpty)
        )
        {
            checks.Add(
                "CA_ROTATION_INCOMPLETE",
                HealthSeverity.HealthWarn,
                $"CA rotation is incomplete ({(trustedCas.Next.IsEmpty ? 2 : 1)} of 3 steps completed); the old CA is still trusted",
                1,
                [
                    "run 'cairn auth renew' for each client that does not run continuously, "
                        + "then run 'cairn auth rotate-ca' to continue the rotation, or 'cairn auth rotate-ca --abort' to undo it",
                ]
            );
        }
    }

    /// <summary>
    /// Warns if certificates cannot be issued. One copy of the key is enough: neither I/O nor a restart needs it.
    /// </summary>
    public static void CheckCaKeys(HealthInput input, HealthCheckCollector checks)
    {
        if (
            input.MonitorsInQuorum.Count > 0
            && input.MonitorsInQuorum.All(m => input.MonitorStats.GetValueOrDefault(m) is { LacksCaKey: true })
        )
        {
            checks.Add(
                "MON_CA_KEY_MISSING",
                HealthSeverity.HealthWarn,
                "no monitor in the quorum has the CA key; hosts cannot join and certificates cannot be renewed",
                (ulong)input.MonitorsInQuorum.Count,
                [
                    .. input.MonitorsInQuorum.Select(static m =>
                        $"mon.{m} cannot read the current CA key; restore ca.key to the TLS directory of its host, "
                        + $"and run 'cairn-bootstrap-mon --id {m}' there"
                    ),
                ]
            );
        }
    }

    /// <summary>Checks the certificate of the client that requested the health report.</summary>
    public static void CheckClientCertificate(HealthInput input, HealthCheckCollector checks)
    {
        if (input.Caller is { } caller)
        {
            AddExpiryCheck(
                checks,
                input.NowUnixMs,
                "CLIENT_CERTIFICATE_EXPIRING",
                "client certificate(s) need renewal",
                [caller],
                static name =>
                    $"automatic renewal has not succeeded. Give a monitor access to the CA key, or run 'cairn auth issue {name} --keep-old' on "
                    + $"the host with the CA key and copy {name}.crt and {name}.key to the hosts that use them"
            );
        }
    }

    // An expiry time of 0 is unknown.
    private static void AddExpiryCheck(
        HealthCheckCollector checks,
        long nowUnixMs,
        string code,
        string description,
        IReadOnlyList<(string Name, long Expiry)> all,
        Func<string, string> advice
    )
    {
        (string Name, long Expiry)[] expiring =
        [
            .. all.Where(c => c.Expiry > 0 && c.Expiry - nowUnixMs < WarningMs).OrderBy(c => c.Expiry),
        ];
        if (expiring.Length > 0)
        {
            checks.Add(
                code,
                expiring[0].Expiry - nowUnixMs < ErrorMs ? HealthSeverity.HealthErr : HealthSeverity.HealthWarn,
                $"{expiring.Length} {description} (the earliest {FormatExpiry(expiring[0].Expiry - nowUnixMs)}): "
                    + $"{string.Join(", ", expiring.Select(c => c.Name))}",
                (ulong)expiring.Length,
                [
                    .. expiring.Select(c =>
                        $"{c.Name}: certificate {FormatExpiry(c.Expiry - nowUnixMs)}; {advice(c.Name)}"
                    ),
                ],
                expiring[0].Expiry - WarningMs
            );
        }
    }

    private static string FormatExpiry(long leftMs) =>
        leftMs <= 0 ? "has expired" : $"expires in {leftMs / DayMs} day(s)";
}
