using Cairn.Common;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports daemons that reject or delay clients because their resources are exhausted, and the clients that keep
/// exceeding a daemon's limits.
/// </summary>
internal static class RejectedClientHealth
{
    private const int MaxReasons = 8;
    private const int MaxReasonLength = 200;
    private const int MaxListedDaemons = 3;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<DaemonReport> reports = GetReports(input);

        string[] rejections = [.. reports.Where(static report => report.Reasons.Count > 0).Select(FormatRejections)];
        checks.AddIfAny("CLIENT_CONNECTIONS_REJECTED", HealthSeverity.HealthWarn, rejections, static count =>
            $"{count} daemon(s) are rejecting or throttling clients"
        );

        checks.AddIfAny("CLIENT_EXCEEDS_LIMITS", HealthSeverity.HealthWarn, FindExcesses(reports), static count =>
            $"{count} client(s) keep exceeding their limits"
        );
    }

    private static List<DaemonReport> GetReports(HealthInput input)
    {
        List<DaemonReport> reports = [];
        foreach (string name in input.MonitorsInQuorum)
        {
            MonitorStat? stat = input.MonitorStats.GetValueOrDefault(name);
            if (stat is not null)
            {
                reports.Add(new DaemonReport($"mon.{name}", stat.RejectionReasons, stat.ClientExcesses));
            }
        }

        foreach (OsdStat stat in input.GetUpOsdStats())
        {
            if (stat.RejectionReasons.Count > 0 || stat.ClientExcesses.Count > 0)
            {
                reports.Add(new DaemonReport($"osd.{stat.Osd}", stat.RejectionReasons, stat.ClientExcesses));
            }
        }

        return reports;
    }

    private static string FormatRejections(DaemonReport report)
    {
        string listedReasons = string.Join("; ", report.Reasons.Take(MaxReasons).Select(Truncate));
        return $"{report.Daemon}: {listedReasons}";
    }

    /// <summary>Returns one finding for each client, in order of name.</summary>
    private static List<Finding> FindExcesses(List<DaemonReport> reports)
    {
        List<Excess> excesses = [];
        foreach (DaemonReport report in reports)
        {
            foreach (ClientExcess excess in report.Excesses.Take(MaxReasons))
            {
                // The name becomes an argument of a remedy, so a daemon must not be able to put anything else there.
                if (EntityName.TryParse(excess.Client, out _))
                {
                    excesses.Add(new Excess(excess.Client, Truncate(excess.Resource), report.Daemon));
                }
            }
        }

        List<Finding> findings = [];
        IEnumerable<Excess> sorted = excesses.OrderBy(static excess => excess.Client, StringComparer.Ordinal);
        foreach (IGrouping<string, Excess> client in sorted.GroupBy(static excess => excess.Client))
        {
            IEnumerable<string> limits = client.GroupBy(static excess => excess.Resource).Select(FormatLimit);
            string detail = $"{client.Key} keeps exceeding the limit on {string.Join("; ", limits.Take(MaxReasons))}";
            findings.Add(Finding.ForEntity(client.Key, detail));
        }

        return findings;
    }

    /// <summary>Formats a resource with the daemons that report it, such as "gRPC calls (mon.a, osd.1)".</summary>
    private static string FormatLimit(IGrouping<string, Excess> resource)
    {
        string daemons = string.Join(", ", resource.Take(MaxListedDaemons).Select(static excess => excess.Daemon));
        int unlistedCount = resource.Count() - MaxListedDaemons;
        string others = unlistedCount > 0 ? $" and {unlistedCount} more" : "";
        return $"{resource.Key} ({daemons}{others})";
    }

    private static string Truncate(string reason) =>
        reason.Length <= MaxReasonLength ? reason : reason[..MaxReasonLength];

    private sealed record DaemonReport(string Daemon, IList<string> Reasons, IList<ClientExcess> Excesses);

    private sealed record Excess(string Client, string Resource, string Daemon);
}
