using Cairn.Maps.Monitors;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports monitors that have not joined, and unfinished upgrades.</summary>
internal static class UpgradeHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        Finding[] joining =
        [
            .. input.Map.Monitors.Joining.Select(monitor =>
                Finding.ForEntity($"mon.{monitor.Name}", DescribeJoiningMonitor(input, monitor))
            ),
        ];
        checks.AddIfAny("MON_NOT_JOINED", HealthSeverity.HealthWarn, joining, count =>
            $"{count} mon(s) have not joined yet"
        );
        checks.AddIfAny("DAEMON_OLD_VERSION", HealthSeverity.HealthWarn, input.Versions, count =>
            $"daemons are running {count} different versions"
        );
    }

    private static string DescribeJoiningMonitor(HealthInput input, MonitorEntry joining)
    {
        string name = joining.Name;
        string reason = input.JoinPendingReasons.GetValueOrDefault(
            name,
            "the leader has not contacted the monitor yet"
        );

        // A joining monitor that is already a member is moving to a new address.
        MonitorEntry? member = input.Map.Monitors.FindMember(name);
        if (member is not null)
        {
            return $"mon.{name} has not yet moved from {member.Address} to {joining.Address}: {reason}";
        }

        return $"mon.{name} has not yet joined at {joining.Address}: {reason}";
    }
}
