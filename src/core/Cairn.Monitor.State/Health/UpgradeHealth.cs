using Cairn.Maps.Monitors;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports monitors that have not joined, and unfinished upgrades.</summary>
internal static class UpgradeHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        MonitorMap monitors = input.Map.Monitors;
        string GetPendingReason(MonitorEntry joiner) =>
            input.JoinPendingReasons.GetValueOrDefault(joiner.Name, "the leader has not contacted the monitor yet");
        checks.AddIfAny(
            "MON_NOT_JOINED",
            HealthSeverity.HealthWarn,
            [
                .. monitors.Joining.Select(m =>
                    monitors.FindMember(m.Name) is { } old
                        ? $"mon.{m.Name} has not yet moved from {old.Address} to {m.Address}: {GetPendingReason(m)}; "
                            + $"to keep the old address, run 'cairn mon replace {m.Name} {old.Address}'"
                        : $"mon.{m.Name} has not yet joined at {m.Address}: {GetPendingReason(m)}; "
                            + $"to cancel, run 'cairn mon rm {m.Name}'"
                ),
            ],
            n => $"{n} mon(s) have not joined yet"
        );
        checks.AddIfAny("DAEMON_OLD_VERSION", HealthSeverity.HealthWarn, input.Versions, n =>
            $"daemons are running {n} different versions; finish the upgrade (see 'cairn versions')"
        );
    }
}
