using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports daemons that are working but cannot serve their metrics, so that they appear down in Prometheus.
/// </summary>
internal static class MetricsHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks) =>
        checks.AddIfAny(
            "DAEMON_METRICS_UNAVAILABLE",
            HealthSeverity.HealthWarn,
            [
                .. input
                    .MonitorsInQuorum.Select(m =>
                        (Name: $"mon.{m}", Why: input.MonitorStats.GetValueOrDefault(m)?.MetricsProblem ?? "")
                    )
                    .Concat(
                        input
                            .Stats.Osds.Where(s => input.Map.IsUp(new OsdId(s.Osd)))
                            .Select(static s => (Name: $"osd.{s.Osd}", Why: s.MetricsProblem))
                    )
                    .Where(static d => d.Why.Length > 0)
                    .Select(static d =>
                        $"{d.Name}: {d.Why}; choose another address with 'cairn config set {d.Name} metrics_addr HOST:PORT'"
                    ),
            ],
            static n => $"{n} daemon(s) cannot serve metrics"
        );
}
