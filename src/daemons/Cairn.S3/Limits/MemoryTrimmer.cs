using Cairn.Messaging;
using Cairn.Messaging.DataPlane;

namespace Cairn.S3.Limits;

/// <summary>
/// Returns garbage and idle buffers to the kernel when the gateway approaches its memory target. The limits bound only the
/// memory that is in use, and the runtime would otherwise keep as much again.
/// </summary>
internal sealed class MemoryTrimmer(int maxRequests, TimeProvider time)
{
    /// <summary>Measuring takes a system call, which is unnecessary before this much has been allocated.</summary>
    private const long AllocationBetweenChecks = 2 << 20;

    private readonly TrimSchedule _schedule = new(maxRequests);
    private long _allocatedAtLastCheck;

    /// <summary>It must be called often under load, and never concurrently.</summary>
    public void TrimIfDue()
    {
        long allocated = GC.GetTotalAllocatedBytes();
        if (allocated - _allocatedAtLastCheck < AllocationBetweenChecks)
        {
            return;
        }

        _allocatedAtLastCheck = allocated;
        long startedMs = time.GetMonotonicMs();
        if (!_schedule.IsDue(Environment.WorkingSet, startedMs))
        {
            return;
        }

        // The first call only marks the buffers that are idle, and the second one releases them.
        PooledBuffer.DecommitIdle();
        PooledBuffer.DecommitIdle();

        // Any other mode keeps the freed memory for future allocations.
        GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
        _schedule.OnTrimmed(Environment.WorkingSet, startedMs, endedMs: time.GetMonotonicMs());
    }
}
