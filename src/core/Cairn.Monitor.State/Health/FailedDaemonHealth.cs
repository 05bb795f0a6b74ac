using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports daemons that exited with an error, reported the reason, and have not restarted; systemd gives up after a few
/// attempts. An OSD is still reported after it is out and its data has been recovered, because its disk needs
/// attention.
/// </summary>
/// <remarks>This corresponds to Ceph's <c>CEPHADM_FAILED_DAEMON</c>.</remarks>
internal static class FailedDaemonHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        string[] failed =
        [
            .. input
                .ExitReports.Where(w => IsStillDown(input, w.Key, w.Value))
                .Select(w => w.Key)
                .Order(StringComparer.Ordinal),
        ];
        checks.AddIfAny(
            "FAILED_DAEMON",
            HealthSeverity.HealthWarn,
            [.. failed.Select(name => FormatExitDetail(name, input.ExitReports[name]))],
            n => $"{n} failed daemon(s): {string.Join(", ", failed)}"
        );
    }

    /// <summary>Returns the command that shows a daemon's log, such as "journalctl -u cairn-osd@3".</summary>
    public static string GetJournalCommand(string daemon) => $"journalctl -u {GetUnitName(daemon)}";

    private static string FormatExitDetail(string name, ExitReport report)
    {
        string at = Timestamp.FormatUtc(report.AtUnixMs);
        string start = $"systemctl reset-failed {GetUnitName(name)}; systemctl start {GetUnitName(name)}";
        return $"{name} exited at {at}: {report.Reason}. After fixing the cause, run this on its host: {start}";
    }

    private static string GetUnitName(string daemon) => $"cairn-{daemon.Replace('.', '@')}";

    private static bool IsStillDown(HealthInput input, string name, ExitReport report)
    {
        string id = name[(name.IndexOf('.', StringComparison.Ordinal) + 1)..];
        if (name.StartsWith("mon.", StringComparison.Ordinal))
        {
            return input.Monitors.Contains(id) && !input.MonitorsInQuorum.Contains(id);
        }

        OsdId osd = new(int.Parse(id, CultureInfo.InvariantCulture));
        return input.Map.GetOsd(osd) is { Up: false, Destroyed: false } state && report.Epoch >= state.UpFrom;
    }
}
