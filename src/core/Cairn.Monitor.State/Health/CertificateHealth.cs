using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports certificates that expire soon. An expired one shuts its holder out, and an expired CA shuts everybody out at once.
/// </summary>
internal static class CertificateHealth
{
    private const long DayMs = 86_400_000;
    private const long SoonMs = 30 * DayMs;
    private const long UrgentMs = 7 * DayMs;

    public static void Check(HealthInput input, HealthChecks checks)
    {
        List<(string Name, long Ends, long CaEnds)> known =
        [
            .. input.MonitorStats
                .Where(m => input.Monitors.Contains(m.Key))
                .Select(m => ($"mon.{m.Key}", m.Value.CertificateEndsUnixMs, m.Value.CaEndsUnixMs)),
            .. input.Stats.Osds
                .Where(s => input.Map.IsUp(new OsdId(s.Osd)))
                .Select(s => ($"osd.{s.Osd}", s.CertificateEndsUnixMs, s.CaEndsUnixMs)),
        ];
        Add(
            checks,
            input.NowUnixMs,
            "DAEMON_CERTIFICATE_ENDS",
            "daemon certificate(s)",
            [.. known.Select(k => (k.Name, k.Ends))],
            static name => "no monitor has renewed it: let one read the CA's key, or run "
                + $"'cairn auth issue {name} --keep-old' where that is, copy {name}.crt and .key to its host's tls, and restart it");
        Add(
            checks,
            input.NowUnixMs,
            "CA_CERTIFICATE_ENDS",
            "daemon(s) with a CA certificate",
            [.. known.Select(k => (k.Name, k.CaEnds))],
            static _ => "'cairn auth renew-ca' where the CA's key is; copy ca.crt into tls of every host, restart the daemons one by one");
    }

    /// <summary>Until the last step the old CA's key opens the cluster, and that is mostly why the CA is changed.</summary>
    public static void CheckChange(HealthInput input, HealthChecks checks)
    {
        if (input.Map.Keys.Authorities is { } authorities && !(authorities.Next.IsEmpty && authorities.Former.IsEmpty))
        {
            checks.Add(
                "CA_CHANGE_UNFINISHED",
                HealthSeverity.HealthWarn,
                $"the change of the CA has taken {(authorities.Next.IsEmpty ? 2 : 1)} of 3 steps: the old CA is still trusted",
                1,
                ["'cairn auth renew' for each client that does not run all the time, then 'cairn auth rotate-ca' for the next step"]);
        }
    }

    /// <summary>Checks the certificate of the client that asks for the health report.</summary>
    public static void CheckCaller(HealthInput input, HealthChecks checks)
    {
        if (input.Caller is { } caller)
        {
            Add(checks, input.NowUnixMs, "CLIENT_CERTIFICATE_ENDS", "client certificate(s)", [caller], static name =>
                "no monitor has renewed it: let one read the CA's key, or run "
                + $"'cairn auth issue {name} --keep-old' where that is, and copy {name}.crt and {name}.key to where it is used");
        }
    }

    // Older releases report no expiry time, which arrives as 0.
    private static void Add(
        HealthChecks checks,
        long nowUnixMs,
        string code,
        string what,
        IReadOnlyList<(string Name, long Ends)> all,
        Func<string, string> advice)
    {
        (string Name, long Ends)[] ending = [.. all.Where(c => c.Ends > 0 && c.Ends - nowUnixMs < SoonMs).OrderBy(c => c.Ends)];
        if (ending.Length > 0)
        {
            checks.Add(
                code,
                ending[0].Ends - nowUnixMs < UrgentMs ? HealthSeverity.HealthErr : HealthSeverity.HealthWarn,
                $"{ending.Length} {what} that {When(ending[0].Ends - nowUnixMs)}: {string.Join(", ", ending.Select(c => c.Name))}",
                (ulong)ending.Length,
                [.. ending.Select(c => $"{c.Name}: it {When(c.Ends - nowUnixMs)}: {advice(c.Name)}")],
                ending[0].Ends - SoonMs);
        }
    }

    private static string When(long leftMs) => leftMs <= 0 ? "has ended" : $"ends in {leftMs / DayMs} days";
}
