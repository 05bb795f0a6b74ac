using Cairn.Messaging.DataPlane;
using Cairn.Store;

namespace Cairn.Osd.Memory;

/// <summary>
/// Keeps the process within its memory target. Every second, and whenever buffers have grown, it sets the size of the data cache and frees
/// idle buffers.
/// </summary>
internal sealed class OsdMemory
{
    /// <summary>Buffers are freed when they were idle at this many checks in a row.</summary>
    private const int LooksIdle = 4;

    private readonly ObjectStore _store;
    private readonly MemoryBalance _balance;
    private readonly Lock _lock = new();
    private int _looks;
    private long _evictions;
    private int _isLookDue;

    /// <param name="store">
    /// The store, which was just opened. The garbage of that is collected now, while nobody waits: after a crash, with ten million objects,
    /// it is 150 MiB.
    /// </param>
    /// <param name="target">How many bytes the process may take, <c>osd_memory_target</c>.</param>
    public OsdMemory(ObjectStore store, long target, TimeProvider time)
    {
        CollectAll();
        _store = store;
        _balance = new MemoryBalance(target, time);
        PooledBuffer.Grew = LookSoon;
    }

    /// <summary>Called every second.</summary>
    public void Tick()
    {
        if (++_looks % LooksIdle == 0)
        {
            PooledBuffer.GiveBackIdle();
        }

        Look();
    }

    private void LookSoon()
    {
        if (Interlocked.Exchange(ref _isLookDue, 1) == 0)
        {
            ThreadPool.UnsafeQueueUserWorkItem(static self => self.LookOnce(), this, preferLocal: false);
        }
    }

    private void LookOnce()
    {
        Volatile.Write(ref _isLookDue, 0);
        Look();
    }

    private void Look()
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
                full.PauseDurations[0]);
            _evictions = evictions;
            (long cacheBytesMax, bool collect) = _balance.Look(sample);
            _store.BoundCache(cacheBytesMax);
            if (collect)
            {
                CollectAll();
            }
        }
    }

    /// <summary>An aggressive collection returns the freed memory to the machine. Other kinds keep it for further allocations.</summary>
    private static void CollectAll() => GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
}
