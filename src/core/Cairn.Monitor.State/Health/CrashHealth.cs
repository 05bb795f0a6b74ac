using Cairn.Common;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports daemons that crashed, even if they have restarted. The cause, such as a bug or a host that kills them, is
/// likely to persist.
/// </summary>
/// <remarks>Source: Ceph documentation, "Health checks", <c>RECENT_CRASH</c>, including its two-week window.</remarks>
internal static class CrashHealth
{
    private const long RecentMs = 14L * 86_400_000;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CrashReport[] recent =
        [
            .. input.State.Crashes.Reports.Where(r => !r.Archived && input.NowUnixMs - r.UnixMs < RecentMs),
        ];
        string daemons = string.Join(
            ", ",
            recent.Select(static r => r.Daemon).Distinct().Order(StringComparer.Ordinal)
        );
        checks.AddIfAny("RECENT_CRASH", HealthSeverity.HealthWarn, [.. recent.Select(FormatCrashDetail)], _ =>
            $"{daemons} crashed recently"
        );
    }

    private static string FormatCrashDetail(CrashReport report)
    {
        string at = Timestamp.FormatUtc(report.UnixMs);
        string count = report.CrashCount > 1 ? $" ({report.CrashCount} times)" : "";
        return $"{report.Daemon} crashed{count}, detected at {at}: {report.Reason}. Run 'cairn crash info {report.Id}' for details, "
            + $"and 'cairn crash archive {report.Id}' to clear this warning";
    }
}
