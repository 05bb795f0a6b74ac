using System.Diagnostics;
using Cairn.Hosting;
using Cairn.Maps.Stats;
using Cairn.Metrics;

namespace Cairn.Daemons.Metrics;

/// <summary>The process metrics of every daemon, with the names used by the Prometheus client libraries.</summary>
public static class ProcessMetrics
{
    /// <param name="daemon">The daemon's name, such as "osd.3".</param>
    public static void AddTo(MetricPage page, string daemon)
    {
        using Process self = Process.GetCurrentProcess();
        ProcessUsage usage = ProcessUsageSampler.Sample();
        double startUnixSeconds = new DateTimeOffset(self.StartTime).ToUnixTimeMilliseconds() / 1000.0;
        double cpuSeconds = usage.CpuUs / 1e6;

        page.AddGauge("cairn_daemon_info", "Name and version of the daemon.")
            .Add(1, ("ceph_daemon", daemon), ("version", ReleaseVersion.Text));
        page.AddGauge("process_start_time_seconds", "Start time of the process since the Unix epoch, in seconds.")
            .Add(startUnixSeconds);
        page.AddCounter("process_cpu_seconds_total", "Total user and system CPU time spent, in seconds.")
            .Add(cpuSeconds);
        page.AddGauge("process_resident_memory_bytes", "Resident memory size, in bytes.").Add(usage.MemoryBytes);
    }
}
