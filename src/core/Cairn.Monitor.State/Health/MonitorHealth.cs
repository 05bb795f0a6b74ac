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

    private const ulong MiB = 1 << 20;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckQuorum(input, checks);
        CheckDisks(input, checks);
    }

    private static void CheckQuorum(HealthInput input, HealthCheckCollector checks)
    {
        IEnumerable<string> down = input.Monitors.Where(name => !input.MonitorsInQuorum.Contains(name));
        Finding[] findings = [.. down.Select(name => Finding.ForEntity($"mon.{name}", FormatDownMonitor(input, name)))];
        checks.AddIfAny("MON_DOWN", HealthSeverity.HealthWarn, findings, count =>
            $"{count}/{input.Monitors.Count} mons down, quorum {string.Join(",", input.MonitorsInQuorum)}"
        );
    }

    private static string FormatDownMonitor(HealthInput input, string name)
    {
        MonitorStat? stat = input.MonitorStats.GetValueOrDefault(name);
        if (stat is { DivergedEpoch: > 0 })
        {
            return $"mon.{name} has map e{stat.DivergedEpoch} and refuses to follow the leader, "
                + "which lacks changes that it acknowledged; "
                + $"if the other monitors were restored from an older copy, mon.{name} has the newest data";
        }

        return $"mon.{name} is down (out of quorum)";
    }

    /// <summary>Reports the monitors whose free space is approaching the limit at which they shut down.</summary>
    private static void CheckDisks(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> low = [];
        List<Finding> critical = [];
        foreach (string name in input.MonitorsInQuorum)
        {
            MonitorStat? stat = input.MonitorStats.GetValueOrDefault(name);
            if (stat is null || stat.DataTotalBytes == 0)
            {
                continue;
            }

            ulong available = stat.DataAvailableBytes;
            ulong shutdownLimit = stat.DataAvailableMinBytes;
            bool isNearLimit = available < LowSpaceFactor * shutdownLimit;
            bool isVeryNearLimit = available < CriticalSpaceFactor * shutdownLimit;
            bool hasHighFreeRatio = available >= LowRatio * stat.DataTotalBytes;
            if (isVeryNearLimit)
            {
                critical.Add(Finding.ForEntity($"mon.{name}", FormatDiskDetail(name, stat)));
            }
            else if (isNearLimit && !hasHighFreeRatio)
            {
                low.Add(Finding.ForEntity($"mon.{name}", FormatDiskDetail(name, stat)));
            }
        }

        checks.AddIfAny("MON_DISK_CRIT", HealthSeverity.HealthErr, critical, count =>
            $"{count} mon(s) very low on available space"
        );
        checks.AddIfAny("MON_DISK_LOW", HealthSeverity.HealthWarn, low, count =>
            $"{count} mon(s) low on available space"
        );
    }

    private static string FormatDiskDetail(string name, MonitorStat stat)
    {
        ulong availableMiB = stat.DataAvailableBytes / MiB;
        ulong limitMiB = stat.DataAvailableMinBytes / MiB;
        return string.Create(
            CultureInfo.InvariantCulture,
            $"mon.{name} on {stat.Host} has {availableMiB} MiB available in {stat.DataDirectory} "
                + $"and will shut down if available space falls below {limitMiB} MiB (mon_data_avail_min)"
        );
    }
}
