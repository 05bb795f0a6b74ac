using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports daemons that reject or delay clients because other clients have exhausted their resources.
/// </summary>
internal static class RejectedClientHealth
{
    private const int MaxReasons = 8;
    private const int MaxReasonLength = 200;

    public static void Check(HealthInput input, HealthCheckCollector checks) =>
        checks.AddIfAny(
            "CLIENT_CONNECTIONS_REJECTED",
            HealthSeverity.HealthWarn,
            [
                .. input
                    .MonitorsInQuorum.Select(m =>
                        (Name: $"mon.{m}", Why: input.MonitorStats.GetValueOrDefault(m)?.RejectionReasons ?? [])
                    )
                    .Concat(
                        input
                            .Stats.Osds.Where(s => input.Map.IsUp(new OsdId(s.Osd)))
                            .Select(static s => (Name: $"osd.{s.Osd}", Why: s.RejectionReasons))
                    )
                    .Where(static d => d.Why.Count > 0)
                    .Select(static d =>
                        $"{d.Name}: {string.Join("; ", d.Why.Take(MaxReasons).Select(Truncate))}; if a client is misbehaving, "
                        + "block it with 'cairn auth revoke NAME'"
                    ),
            ],
            static n => $"{n} daemon(s) are rejecting or throttling clients"
        );

    private static string Truncate(string reason) =>
        reason.Length <= MaxReasonLength ? reason : reason[..MaxReasonLength];
}
