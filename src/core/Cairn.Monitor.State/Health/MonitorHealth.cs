using System.Globalization;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports monitors that are out of quorum or low on disk space. Monitors on similar disks would all stop at about the
/// same time.
/// </summary>
internal static class MonitorHealth
{
    /// <summary>
    /// Space is low below this multiple of <c>mon_data_avail_min</c>, the limit at which a monitor stops.
    /// </summary>
    private const ulong LowSpaceFactor = 16;
    private const ulong CriticalSpaceFactor = 2;

    /// <summary>
    /// A small disk that is mostly empty needs no warning. This is Ceph's <c>mon_data_avail_warn</c>.
    /// </summary>
    private const double LowRatio = 0.3;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        string[] down = [.. input.Monitors.Where(m => !input.MonitorsInQuorum.Contains(m))];
        checks.AddIfAny("MON_DOWN", HealthSeverity.HealthWarn, [.. down.Select(m => FormatDownMonitor(input, m))], n =>
            $"{n}/{input.Monitors.Count} mons down, quorum {string.Join(",", input.MonitorsInQuorum)}"
        );
        CheckDisks(input, checks);
    }

    private static string FormatDownMonitor(HealthInput input, string name) =>
        input.MonitorStats.GetValueOrDefault(name) is { DivergedEpoch: > 0 and var epoch }
            ? $"mon.{name} has map e{epoch} and refuses to follow the leader, which lacks changes that it acknowledged; "
                + $"if the other monitors were restored from an older copy, mon.{name} has the newest data: "
                + $"stop all monitors and run 'cairn-mon promote --id {name}' on its host"
            : $"mon.{name} is down (out of quorum); check '{FailedDaemonHealth.GetJournalCommand($"mon.{name}")}' on its host";

    private static void CheckDisks(HealthInput input, HealthCheckCollector checks)
    {
        List<string> low = [],
            critical = [];
        foreach (string name in input.MonitorsInQuorum)
        {
            if (input.MonitorStats.GetValueOrDefault(name) is not { DataTotalBytes: > 0 } stat)
            {
                continue;
            }

            ulong left = stat.DataAvailableBytes,
                min = stat.DataAvailableMinBytes;
            List<string>? list =
                left < CriticalSpaceFactor * min ? critical
                : left < LowSpaceFactor * min && left < LowRatio * stat.DataTotalBytes ? low
                : null;
            list?.Add(
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"mon.{name} on {stat.Host} has {left >> 20} MiB available in {stat.DataDirectory} "
                )
                    + string.Create(
                        CultureInfo.InvariantCulture,
                        $"and will shut down if available space falls below {min >> 20} MiB (mon_data_avail_min); "
                            + $"free up space on that file system"
                    )
            );
        }

        checks.AddIfAny("MON_DISK_CRIT", HealthSeverity.HealthErr, critical, n =>
            $"{n} mon(s) very low on available space"
        );
        checks.AddIfAny("MON_DISK_LOW", HealthSeverity.HealthWarn, low, n => $"{n} mon(s) low on available space");
    }
}
