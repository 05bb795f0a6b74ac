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
        IEnumerable<string> stillDown = input.ExitReports.Keys.Where(name => IsStillDown(input, name));
        string[] failed = [.. stillDown.Order(StringComparer.Ordinal)];
        Finding[] findings = [.. failed.Select(name => DescribeExit(name, input.ExitReports[name]))];
        checks.AddIfAny("FAILED_DAEMON", HealthSeverity.HealthWarn, findings, count =>
            $"{count} failed daemon(s): {string.Join(", ", failed)}"
        );
    }

    private static Finding DescribeExit(string name, ExitReport report)
    {
        string time = Timestamp.FormatUtc(report.AtUnixMs);
        return Finding.ForEntity(name, $"{name} exited at {time}: {report.Reason}");
    }

    /// <summary>Whether a daemon that reported its exit, such as "osd.3" or "mon.a", has not come back since.</summary>
    private static bool IsStillDown(HealthInput input, string name)
    {
        string id = name[(name.IndexOf('.', StringComparison.Ordinal) + 1)..];
        if (name.StartsWith("mon.", StringComparison.Ordinal))
        {
            return input.Monitors.Contains(id) && !input.MonitorsInQuorum.Contains(id);
        }

        OsdId osd = new(int.Parse(id, CultureInfo.InvariantCulture));
        OsdState? state = input.Map.GetOsd(osd);
        return state is { Up: false, Destroyed: false } && input.ExitReports[name].Epoch >= state.UpFrom;
    }
}
