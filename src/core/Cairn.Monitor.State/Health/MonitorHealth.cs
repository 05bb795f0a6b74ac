using System.Globalization;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports monitors that are out of the quorum or low on disk space. Monitors on similar disks would all stop together.</summary>
internal static class MonitorHealth
{
    /// <summary>Space is low below this multiple of <c>mon_data_avail_min</c>, the limit at which a monitor stops.</summary>
    private const ulong LowTimesMin = 16;
    private const ulong CritTimesMin = 2;

    /// <summary>A small disk that is mostly empty needs no warning. This is Ceph's <c>mon_data_avail_warn</c>.</summary>
    private const double LowRatio = 0.3;

    public static void Check(HealthInput input, HealthChecks checks)
    {
        string[] down = [.. input.Monitors.Where(m => !input.MonitorsInQuorum.Contains(m))];
        checks.AddIfAny(
            "MON_DOWN",
            HealthSeverity.HealthWarn,
            [.. down.Select(m => $"mon.{m} is down (out of quorum): '{FailedDaemonHealth.Journal($"mon.{m}")}' on its host says why")],
            n => $"{n}/{input.Monitors.Count} mons down, quorum {string.Join(",", input.MonitorsInQuorum)}");
        CheckDisks(input, checks);
    }

    private static void CheckDisks(HealthInput input, HealthChecks checks)
    {
        List<string> low = [], critical = [];
        foreach (string name in input.MonitorsInQuorum)
        {
            if (input.MonitorStats.GetValueOrDefault(name) is not { DataTotalBytes: > 0 } stat)
            {
                continue;
            }

            ulong left = stat.DataAvailableBytes, min = stat.DataAvailableMinBytes;
            List<string>? list = left < CritTimesMin * min ? critical
                : left < LowTimesMin * min && left < LowRatio * stat.DataTotalBytes ? low
                : null;
            list?.Add(string.Create(
                CultureInfo.InvariantCulture,
                $"mon.{name} on {stat.Host} has {left >> 20} MiB left for {stat.DataDirectory}; ")
                + string.Create(CultureInfo.InvariantCulture, $"below {min >> 20} MiB (mon_data_avail_min) it ends: make room there"));
        }

        checks.AddIfAny("MON_DISK_CRIT", HealthSeverity.HealthErr, critical, n => $"{n} mon(s) with hardly any disk space left");
        checks.AddIfAny("MON_DISK_LOW", HealthSeverity.HealthWarn, low, n => $"{n} mon(s) low on available space");
    }
}
