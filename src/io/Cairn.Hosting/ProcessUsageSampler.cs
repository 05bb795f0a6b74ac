using System.Diagnostics;
using Cairn.Maps.Stats;
using Cairn.Messaging.DataPlane;

namespace Cairn.Hosting;

/// <summary>Samples the resource usage of this process.</summary>
public static class ProcessUsageSampler
{
    public static ProcessUsage Sample()
    {
        using Process self = Process.GetCurrentProcess();
        DataPlaneStats counts = DataPlaneCounters.Read();
        GCMemoryInfo heap = GC.GetGCMemoryInfo(GCKind.Any);
        return new ProcessUsage
        {
            CpuUs = (ulong)self.TotalProcessorTime.TotalMicroseconds,
            PeakMemoryBytes = (ulong)self.PeakWorkingSet64,
            MemoryBytes = (ulong)self.WorkingSet64,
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
}
