using Cairn.Common;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Services;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports daemons that crashed, even if they have restarted. The cause, such as a bug or a host that kills them, is
/// likely to persist.
/// </summary>
/// <remarks>Source: Ceph documentation, "Health checks", <c>RECENT_CRASH</c>, including its two-week window.</remarks>
internal static class CrashHealth
{
    private const long DayMs = 86_400_000;
    private const long RecentMs = 14 * DayMs;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        SortedSet<string> daemons = new(StringComparer.Ordinal);
        foreach (CrashReport report in input.State.Crashes.Reports)
        {
            bool isRecent = !report.Archived && input.NowUnixMs - report.UnixMs < RecentMs;
            if (isRecent && IsTrusted(input, report))
            {
                findings.Add(new Finding(HealthSubjectKind.Crash, report.Id, FormatCrashDetail(report)));
                daemons.Add(report.Daemon);
            }
        }

        checks.AddIfAny("RECENT_CRASH", HealthSeverity.HealthWarn, findings, _ =>
            $"{string.Join(", ", daemons)} crashed recently"
        );
    }

    private static bool IsTrusted(HealthInput input, CrashReport report)
    {
        bool isFromClient = report.Daemon.StartsWith("client.", StringComparison.Ordinal);
        return !isFromClient || ServicePolicy.CanAffectHealth(input.Map, report.Daemon);
    }

    private static string FormatCrashDetail(CrashReport report)
    {
        string time = Timestamp.FormatUtc(report.UnixMs);
        string count = report.CrashCount > 1 ? $" ({report.CrashCount} times)" : "";
        string process = report.Program.Length > 0 ? $" ({report.Program} on {report.Host})" : "";
        return $"{report.Daemon}{process} crashed{count}, detected at {time}: {report.Reason}";
    }
}
