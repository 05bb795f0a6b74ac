using System.Diagnostics;
using Cairn.Hosting;
using Cairn.Maps.Stats;
using Cairn.Metrics;

namespace Cairn.Daemons.Metrics;

/// <summary>The process metrics of every daemon, under the names that Prometheus' own libraries use.</summary>
public static class ProcessMetrics
{
    /// <param name="daemon">The daemon's name, such as "osd.3".</param>
    public static void AddTo(MetricPage page, string daemon)
    {
        using Process self = Process.GetCurrentProcess();
        ProcessUsage usage = ProcessUsages.Now();
        page.Gauge("cairn_daemon_info", "Which daemon this is, and its version.")
            .Add(1, ("ceph_daemon", daemon), ("version", ProgramVersion.Text));
        page.Gauge("process_start_time_seconds", "When the process started, in Unix time.")
            .Add(new DateTimeOffset(self.StartTime).ToUnixTimeMilliseconds() / 1000.0);
        page.Counter("process_cpu_seconds_total", "Processor time that the process has used.").Add(usage.CpuUs / 1e6);
        page.Gauge("process_resident_memory_bytes", "Memory that the process has.").Add(usage.MemoryBytes);
    }
}
