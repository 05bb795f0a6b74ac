using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports daemons that reject or delay clients because other clients have exhausted their resources.
/// </summary>
internal static class RejectedClientHealth
{
    private const int MaxReasons = 8;
    private const int MaxReasonLength = 200;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach (string name in input.MonitorsInQuorum)
        {
            MonitorStat? stat = input.MonitorStats.GetValueOrDefault(name);
            if (stat is not null && stat.RejectionReasons.Count > 0)
            {
                detail.Add(FormatDetail($"mon.{name}", stat.RejectionReasons));
            }
        }

        foreach (OsdStat stat in input.GetUpOsdStats())
        {
            if (stat.RejectionReasons.Count > 0)
            {
                detail.Add(FormatDetail($"osd.{stat.Osd}", stat.RejectionReasons));
            }
        }

        checks.AddIfAny("CLIENT_CONNECTIONS_REJECTED", HealthSeverity.HealthWarn, detail, static count =>
            $"{count} daemon(s) are rejecting or throttling clients"
        );
    }

    private static string FormatDetail(string daemon, IEnumerable<string> reasons)
    {
        string listedReasons = string.Join("; ", reasons.Take(MaxReasons).Select(Truncate));
        return $"{daemon}: {listedReasons}";
    }

    private static string Truncate(string reason) =>
        reason.Length <= MaxReasonLength ? reason : reason[..MaxReasonLength];
}
