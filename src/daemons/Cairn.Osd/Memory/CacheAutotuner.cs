namespace Cairn.Osd.Memory;

/// <summary>
/// Sizes the data cache. The cache can shrink at any time, so it gets whatever the rest of the process leaves of the
/// memory target. 30% of the target is kept free for allocations before the next decision, since 64 MiB of writes can
/// arrive in 100 ms. The cache shrinks immediately, but grows only after other memory use has been low for several
/// seconds, because garbage fluctuates and evicted data must be read again.
/// </summary>
/// <remarks>
/// Source: Ceph, <c>bluestore_cache_autotune</c>, which tracks the memory that the process has mapped.
/// </remarks>
internal sealed class CacheAutotuner
{
    /// <summary>The window over which the peak non-cache memory use is measured.</summary>
    public static readonly TimeSpan PeakWindow = TimeSpan.FromSeconds(8);

    /// <summary>Full collections that free memory for the cache may take at most 1/50 of the time.</summary>
    public const int GcTimeDivisor = 50;

    /// <summary>
    /// Full collections may take up to 1/10 of the time when the process approaches its target even without a cache.
    /// This trades some speed for staying within the target.
    /// </summary>
    public const int GcTimeDivisorNearTarget = 10;

    private readonly TimeProvider _time;
    private readonly long _targetBytes;
    private readonly long _minCache;
    private readonly long _maxCache;
    private readonly long _minGarbage;
    private readonly long _nearTarget;
    private readonly Queue<(long At, long Bytes)> _nonCacheSamples = [];
    private long _collectedAt;
    private int _fullCollections = -1;

    /// <param name="target">The memory target of the process, <c>osd_memory_target</c>.</param>
    /// <param name="time">The clock.</param>
    public CacheAutotuner(long target, TimeProvider time)
    {
        _time = time;
        _targetBytes = target / 10 * 7;
        _minCache = target / 32;
        _maxCache = target / 2;
        _minGarbage = target / 12;
        _nearTarget = target / 4 * 3;
        _collectedAt = time.GetTimestamp();
    }

    /// <returns>The new cache size limit, and whether a full garbage collection is worth its pause.</returns>
    public (long CacheBytesMax, bool Collect) Evaluate(MemorySample now)
    {
        long at = _time.GetTimestamp();
        long nonCacheBytes = now.Resident - now.Cache;
        while (_nonCacheSamples.TryPeek(out var oldest) && _time.GetElapsedTime(oldest.At, at) > PeakWindow)
        {
            _nonCacheSamples.Dequeue();
        }

        _nonCacheSamples.Enqueue((at, nonCacheBytes));
        long bound = Math.Clamp(_targetBytes - _nonCacheSamples.Max(static r => r.Bytes), _minCache, _maxCache);
        return (bound, ShouldCollect(now, nonCacheBytes, bound, at));
    }

    /// <summary>
    /// Decides whether to collect garbage now. The GC runs automatically only after many allocations, so the garbage
    /// from small writes can linger. A collection is worthwhile if the cache had to evict useful data, or if the
    /// process uses too much memory even with the smallest cache.
    /// </summary>
    private bool ShouldCollect(MemorySample now, long nonCacheBytes, long bound, long at)
    {
        if (now.FullCollections != _fullCollections)
        {
            (_fullCollections, _collectedAt) = (now.FullCollections, at);
        }

        bool needsMemory =
            nonCacheBytes + Math.Min(now.Cache, bound) > _targetBytes || (now.HasEvicted && bound < _maxCache);
        int divisor = nonCacheBytes > _nearTarget ? GcTimeDivisorNearTarget : GcTimeDivisor;
        if (
            !needsMemory
            || now.Garbage < _minGarbage
            || _time.GetElapsedTime(_collectedAt, at) < divisor * now.FullPause
        )
        {
            return false;
        }

        _collectedAt = at;
        _nonCacheSamples.Clear(); // The samples from before the collection no longer apply.
        return true;
    }
}
