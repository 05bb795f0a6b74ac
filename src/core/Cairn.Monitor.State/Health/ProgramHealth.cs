using Cairn.Maps.Monitors;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports monitors that failed to join, and an upgrade that was not finished.</summary>
internal static class ProgramHealth
{
    public static void Check(HealthInput input, HealthChecks checks)
    {
        MonitorMap monitors = input.Map.Monitors;
        string WhyNot(MonitorEntry joiner) => input.WhyNotJoined.GetValueOrDefault(joiner.Name, "it was not asked yet");
        checks.AddIfAny(
            "MON_NOT_JOINED",
            HealthSeverity.HealthWarn,
            [
                .. monitors.Joining.Select(m => monitors.Member(m.Name) is { } old
                    ? $"mon.{m.Name} is to move from {old.Address} to {m.Address}: {WhyNot(m)}; "
                        + $"take it back with 'cairn mon replace {m.Name} {old.Address}'"
                    : $"mon.{m.Name} is to join at {m.Address}: {WhyNot(m)}; give it up with 'cairn mon rm {m.Name}'"),
            ],
            n => $"{n} mon(s) have not joined yet");
        checks.AddIfAny(
            "DAEMON_OLD_VERSION",
            HealthSeverity.HealthWarn,
            input.Versions,
            n => $"daemons run {n} different versions: bring the upgrade to its end ('cairn versions')");
    }
}
