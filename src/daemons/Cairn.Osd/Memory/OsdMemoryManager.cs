using Cairn.Messaging.DataPlane;
using Cairn.Store;

namespace Cairn.Osd.Memory;

/// <summary>
/// Keeps the process within its memory target. Every second, and whenever buffers have grown, it sets the size of the
/// data cache and frees idle buffers.
/// </summary>
internal sealed class OsdMemoryManager
{
    /// <summary>Buffers are freed after being idle for this many consecutive ticks.</summary>
    private const int IdleTicks = 4;

    private readonly ObjectStore _store;
    private readonly CacheAutotuner _autotuner;
    private readonly Lock _lock = new();
    private int _ticks;
    private long _evictions;
    private int _isTuningScheduled;

    /// <param name="store">
    /// The store, which has just been opened. The garbage from opening it is collected now, while no client is waiting:
    /// after a crash with ten million objects, it amounts to 150 MiB.
    /// </param>
    /// <param name="target">The memory target of the process in bytes, <c>osd_memory_target</c>.</param>
    public OsdMemoryManager(ObjectStore store, long target, TimeProvider time)
    {
        RunFullGc();
        _store = store;
        _autotuner = new CacheAutotuner(target, time);
        PooledBuffer.OnGrowth = ScheduleCacheTuning;
    }

    /// <summary>Called every second.</summary>
    public void Tick()
    {
        if (++_ticks % IdleTicks == 0)
        {
            PooledBuffer.DecommitIdle();
        }

        TuneCache();
    }

    private void ScheduleCacheTuning()
    {
        if (Interlocked.Exchange(ref _isTuningScheduled, 1) == 0)
        {
            ThreadPool.UnsafeQueueUserWorkItem(static self => self.RunScheduledCacheTuning(), this, preferLocal: false);
        }
    }

    private void RunScheduledCacheTuning()
    {
        Volatile.Write(ref _isTuningScheduled, 0);
        TuneCache();
    }

    private void TuneCache()
    {
        lock (_lock)
        {
            GCMemoryInfo any = GC.GetGCMemoryInfo(GCKind.Any);
            GCMemoryInfo full = GC.GetGCMemoryInfo(GCKind.FullBlocking);
            long evictions = _store.CacheEvictions;
            var sample = new MemorySample(
                Environment.WorkingSet,
                _store.CacheBytes,
                evictions > _evictions,
                any.TotalCommittedBytes - full.HeapSizeBytes,
                GC.CollectionCount(GC.MaxGeneration),
                full.PauseDurations[0]
            );
            _evictions = evictions;
            (long maxCacheBytes, bool collect) = _autotuner.Evaluate(sample);
            _store.SetCacheLimit(maxCacheBytes);
            if (collect)
            {
                RunFullGc();
            }
        }
    }

    /// <summary>
    /// Runs an aggressive collection, which returns freed memory to the OS. Other modes keep it for future allocations.
    /// </summary>
    private static void RunFullGc() =>
        GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
}
