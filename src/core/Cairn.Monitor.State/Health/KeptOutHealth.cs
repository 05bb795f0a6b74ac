using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports daemons that refuse or delay clients, because other clients have used up their resources.</summary>
internal static class KeptOutHealth
{
    private const int ReasonsMax = 8;
    private const int ReasonCharsMax = 200;

    public static void Check(HealthInput input, HealthChecks checks) => checks.AddIfAny(
        "CLIENTS_KEPT_OUT",
        HealthSeverity.HealthWarn,
        [
            .. input.MonitorsInQuorum
                .Select(m => (Name: $"mon.{m}", Why: input.MonitorStats.GetValueOrDefault(m)?.KeptOut ?? []))
                .Concat(input.Stats.Osds.Where(s => input.Map.IsUp(new OsdId(s.Osd)))
                    .Select(static s => (Name: $"osd.{s.Osd}", Why: s.KeptOut)))
                .Where(static d => d.Why.Count > 0)
                .Select(static d => $"{d.Name}: {string.Join("; ", d.Why.Take(ReasonsMax).Select(Cut))}: "
                    + "if that client misbehaves, 'cairn auth revoke NAME' shuts it out"),
        ],
        static n => $"{n} daemon(s) turn clients away");

    private static string Cut(string reason) => reason.Length <= ReasonCharsMax ? reason : reason[..ReasonCharsMax];
}
