using System.Globalization;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports daemons that crashed, even if they are back. A bug, or a host that kills them, does not go away by itself.</summary>
/// <remarks>Source: Ceph documentation, "Health checks", <c>RECENT_CRASH</c>, with its two weeks.</remarks>
internal static class CrashHealth
{
    private const long RecentMs = 14L * 86_400_000;

    public static void Check(HealthInput input, HealthChecks checks)
    {
        CrashReport[] recent = [.. input.State.Crashes.Reports.Where(r => !r.Archived && input.NowUnixMs - r.UnixMs < RecentMs)];
        string daemons = string.Join(", ", recent.Select(static r => r.Daemon).Distinct().Order(StringComparer.Ordinal));
        checks.AddIfAny(
            "RECENT_CRASH",
            HealthSeverity.HealthWarn,
            [.. recent.Select(Describe)],
            _ => $"{daemons} crashed recently");
    }

    private static string Describe(CrashReport report)
    {
        string at = DateTimeOffset.FromUnixTimeMilliseconds(report.UnixMs).ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture);
        string often = report.Times > 1 ? $" ({report.Times} times)" : "";
        return $"{report.Daemon} at {at} UTC{often}: {report.Reason}. More: cairn crash info {report.Id}; "
            + $"seen to: cairn crash archive {report.Id}";
    }
}
