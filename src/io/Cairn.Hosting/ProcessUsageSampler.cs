using System.Globalization;
using Cairn.Maps.Stats;
using Cairn.Messaging.DataPlane;

namespace Cairn.Hosting;

/// <summary>Samples the resource usage of this process.</summary>
public static class ProcessUsageSampler
{
    public static ProcessUsage Sample()
    {
        // The Process class would also read the statistics of every thread, and a monitor takes a sample for every
        // probe.
        string[] status = File.ReadAllLines("/proc/self/status");
        DataPlaneStats counts = DataPlaneCounters.Read();
        GCMemoryInfo heap = GC.GetGCMemoryInfo(GCKind.Any);
        return new ProcessUsage
        {
            CpuUs = (ulong)Environment.CpuUsage.TotalTime.TotalMicroseconds,
            PeakMemoryBytes = ParseBytes(status, "VmHWM:"),
            MemoryBytes = ParseBytes(status, "VmRSS:"),
            AllocatedBytes = (ulong)GC.GetTotalAllocatedBytes(precise: false),
            LoopIterations = (ulong)counts.Iterations,
            LoopWakeups = (ulong)counts.Wakeups,
            Receives = (ulong)counts.Receives,
            Sends = (ulong)counts.Sends,
            FramesReceived = (ulong)counts.FramesReceived,
            FramesSent = (ulong)counts.FramesSent,
            PayloadBytes = (ulong)counts.PayloadBytes,
            CopiedBytes = (ulong)counts.CopiedBytes,
            HeapBytes = (ulong)heap.HeapSizeBytes,
            HeapCommittedBytes = (ulong)heap.TotalCommittedBytes,
            Collections = (ulong)GC.CollectionCount(0),
            FullCollections = (ulong)GC.CollectionCount(GC.MaxGeneration),
            CollectionPauseUs = (ulong)GC.GetTotalPauseDuration().TotalMicroseconds,
        };
    }

    /// <summary>Parses a line such as "VmRSS: 1024 kB". See proc_pid_status(5).</summary>
    private static ulong ParseBytes(string[] status, string label)
    {
        string line = status.First(candidate => candidate.StartsWith(label, StringComparison.Ordinal));
        string kibibytes = line[label.Length..^"kB".Length];
        return 1024 * ulong.Parse(kibibytes, NumberStyles.Integer, CultureInfo.InvariantCulture);
    }
}
