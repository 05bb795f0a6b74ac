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

    /// <summary>Frees idle buffers and resizes the cache. The OSD calls this every second.</summary>
    public void Tick()
    {
        _ticks++;
        if (_ticks % IdleTicks == 0)
        {
            PooledBuffer.DecommitIdle();
        }

        TuneCache();
    }

    /// <summary>Resizes the cache on the thread pool, because the buffer pool's callback must not block.</summary>
    private void ScheduleCacheTuning()
    {
        bool wasScheduled = Interlocked.Exchange(ref _isTuningScheduled, 1) != 0;
        if (!wasScheduled)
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
            MemorySample sample = TakeSample();
            (long maxCacheBytes, bool collect) = _autotuner.Evaluate(sample);
            _store.SetCacheLimit(maxCacheBytes);
            if (collect)
            {
                RunFullGc();
            }
        }
    }

    /// <summary>Measures the memory use of the process. The caller holds the lock.</summary>
    private MemorySample TakeSample()
    {
        GCMemoryInfo lastGc = GC.GetGCMemoryInfo(GCKind.Any);
        GCMemoryInfo lastFullGc = GC.GetGCMemoryInfo(GCKind.FullBlocking);
        long evictions = _store.CacheEvictions;
        var sample = new MemorySample(
            Resident: Environment.WorkingSet,
            Cache: _store.CacheBytes,
            HasEvicted: evictions > _evictions,
            Garbage: lastGc.TotalCommittedBytes - lastFullGc.HeapSizeBytes,
            FullCollections: GC.CollectionCount(GC.MaxGeneration),
            FullPause: lastFullGc.PauseDurations[0]
        );

        _evictions = evictions;
        return sample;
    }

    /// <summary>
    /// Runs an aggressive collection, which returns freed memory to the OS. Other modes keep it for future allocations.
    /// </summary>
    private static void RunFullGc() =>
        GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
}
