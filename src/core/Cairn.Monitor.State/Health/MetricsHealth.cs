using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports daemons that are working but cannot serve their metrics, so that they appear down in Prometheus.
/// </summary>
internal static class MetricsHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (string name in input.MonitorsInQuorum)
        {
            MonitorStat? stat = input.MonitorStats.GetValueOrDefault(name);
            if (stat is not null && stat.MetricsProblem.Length > 0)
            {
                findings.Add(Describe($"mon.{name}", stat.MetricsProblem));
            }
        }

        foreach (OsdStat stat in input.GetUpOsdStats())
        {
            if (stat.MetricsProblem.Length > 0)
            {
                findings.Add(Describe($"osd.{stat.Osd}", stat.MetricsProblem));
            }
        }

        foreach (ServiceReport service in input.GetTrustedServiceReports())
        {
            if (service.Condition.MetricsProblem.Length > 0)
            {
                findings.Add(Describe(service));
            }
        }

        checks.AddIfAny("DAEMON_METRICS_UNAVAILABLE", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} daemon(s) cannot serve metrics"
        );
    }

    private static Finding Describe(ServiceReport service)
    {
        string detail = $"{ServiceHealth.Describe(service.Instance)}: {service.Condition.MetricsProblem}";
        return Finding.ForEntity(service.Instance.Entity, detail);
    }

    private static Finding Describe(string daemon, string problem) => Finding.ForEntity(daemon, $"{daemon}: {problem}");
}
