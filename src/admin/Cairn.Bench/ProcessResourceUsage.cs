using Cairn.Maps.Stats;

namespace Cairn.Bench;

/// <summary>The resources that one process used during a run, mostly per operation.</summary>
/// <param name="Name">The process name, for example "osd.0", "mon.a" or "client".</param>
/// <param name="CpuSPer1000Ops">User and system CPU time, in seconds per 1000 operations.</param>
/// <param name="CpuUsPerOp">The same time, in microseconds per operation.</param>
/// <param name="PeakMemoryMib">The peak resident memory since the process started.</param>
/// <param name="HeapMib">The size of the managed heap after the last collection of the run.</param>
/// <param name="Collections">Garbage collections during the run.</param>
/// <param name="FullCollections">The number of those collections that covered the entire heap.</param>
/// <param name="PauseMs">The total time for which the collections paused the process.</param>
/// <param name="WakesPerOp">The number of times per operation that one thread woke another thread's event loop.</param>
/// <param name="CopiesPerByte">
/// The share of the data plane's payload bytes that were copied through one of its own buffers.
/// </param>
public sealed record ProcessResourceUsage(
    string Name,
    double CpuSPer1000Ops,
    double CpuUsPerOp,
    double PeakMemoryMib,
    double HeapMib,
    long Collections,
    long FullCollections,
    double PauseMs,
    double AllocatedBytesPerOp,
    double SendsPerOp,
    double ReceivesPerOp,
    double WakesPerOp,
    double RoundsPerOp,
    double CopiesPerByte
)
{
    private const double BytesPerMib = 1 << 20;

    /// <summary>
    /// Whether two samples come from the same process. Counters never decrease while a process runs, and a restarted
    /// process is unlikely to have caught up on all of them.
    /// </summary>
    internal static bool IsSameProcess(ProcessUsage before, ProcessUsage after) =>
        before.CpuUs <= after.CpuUs
        && before.AllocatedBytes <= after.AllocatedBytes
        && before.Sends <= after.Sends
        && before.Collections <= after.Collections
        && before.FullCollections <= after.FullCollections
        && before.CollectionPauseUs <= after.CollectionPauseUs;

    /// <summary>
    /// Computes what a process used during a run, from samples of its counters before and after the run.
    /// </summary>
    internal static ProcessResourceUsage FromSamples(
        string name,
        ProcessUsage before,
        ProcessUsage after,
        long operations
    )
    {
        double IncreasePerOp(ulong was, ulong now) => Math.Round((now - (double)was) / Math.Max(1, operations), 3);

        double cpuUsPerOp = IncreasePerOp(before.CpuUs, after.CpuUs);
        double payloadBytes = after.PayloadBytes - before.PayloadBytes;
        double copiesPerByte = payloadBytes > 0 ? (after.CopiedBytes - before.CopiedBytes) / payloadBytes : 0;
        return new ProcessResourceUsage(
            name,
            CpuSPer1000Ops: Math.Round(cpuUsPerOp / 1000, 5),
            CpuUsPerOp: cpuUsPerOp,
            PeakMemoryMib: Math.Round(after.PeakMemoryBytes / BytesPerMib, 1),
            HeapMib: Math.Round(after.HeapBytes / BytesPerMib, 1),
            Collections: (long)(after.Collections - before.Collections),
            FullCollections: (long)(after.FullCollections - before.FullCollections),
            PauseMs: Math.Round((after.CollectionPauseUs - before.CollectionPauseUs) / 1000.0, 1),
            AllocatedBytesPerOp: Math.Round(IncreasePerOp(before.AllocatedBytes, after.AllocatedBytes), 1),
            SendsPerOp: IncreasePerOp(before.Sends, after.Sends),
            ReceivesPerOp: IncreasePerOp(before.Receives, after.Receives),
            WakesPerOp: IncreasePerOp(before.LoopWakeups, after.LoopWakeups),
            RoundsPerOp: IncreasePerOp(before.LoopIterations, after.LoopIterations),
            CopiesPerByte: Math.Round(copiesPerByte, 3)
        );
    }
}
