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

    /// <summary>The part of the memory target that the process may use at the time of a decision.</summary>
    private readonly long _targetBytes;
    private readonly long _minCache;
    private readonly long _maxCache;

    /// <summary>The amount of garbage below which a full collection is not worth its pause.</summary>
    private readonly long _minGarbage;

    /// <summary>The non-cache memory use above which <see cref="GcTimeDivisorNearTarget"/> applies.</summary>
    private readonly long _nearTarget;
    private readonly Queue<NonCacheSample> _nonCacheSamples = [];

    /// <summary>The timestamp at which the last full collection was requested or noticed.</summary>
    private long _lastCollectionAt;
    private int _seenFullCollections = -1;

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
        _lastCollectionAt = time.GetTimestamp();
    }

    /// <summary>Records a sample of the memory use, and decides how to react to it.</summary>
    /// <returns>The new cache size limit, and whether a full garbage collection is worth its pause.</returns>
    public (long CacheBytesMax, bool Collect) Evaluate(MemorySample now)
    {
        long timestamp = _time.GetTimestamp();
        long nonCacheBytes = now.Resident - now.Cache;
        RemoveExpiredSamples(timestamp);
        _nonCacheSamples.Enqueue(new NonCacheSample(timestamp, nonCacheBytes));

        // The cache gets what the recent peak of all other memory use leaves of the target.
        long peakNonCacheBytes = _nonCacheSamples.Max(static sample => sample.Bytes);
        long cacheLimit = Math.Clamp(_targetBytes - peakNonCacheBytes, _minCache, _maxCache);

        // A full collection that the runtime started itself also postpones the next one.
        if (now.FullCollections != _seenFullCollections)
        {
            _seenFullCollections = now.FullCollections;
            _lastCollectionAt = timestamp;
        }

        TimeSpan sinceLastCollection = _time.GetElapsedTime(_lastCollectionAt, timestamp);
        bool shouldCollect = ShouldCollect(now, nonCacheBytes, cacheLimit, sinceLastCollection);
        if (shouldCollect)
        {
            _lastCollectionAt = timestamp;
            _nonCacheSamples.Clear(); // The samples from before the collection no longer apply.
        }

        return (cacheLimit, shouldCollect);
    }

    private void RemoveExpiredSamples(long timestamp)
    {
        while (_nonCacheSamples.TryPeek(out NonCacheSample oldest))
        {
            if (_time.GetElapsedTime(oldest.Timestamp, timestamp) <= PeakWindow)
            {
                return;
            }

            _nonCacheSamples.Dequeue();
        }
    }

    /// <summary>
    /// Decides whether to collect garbage now. The GC runs automatically only after many allocations, so the garbage
    /// from small writes can linger. A collection is worthwhile if the cache had to evict useful data, or if the
    /// process uses too much memory even with the smallest cache.
    /// </summary>
    private bool ShouldCollect(MemorySample now, long nonCacheBytes, long cacheLimit, TimeSpan sinceLastCollection)
    {
        bool exceedsTarget = nonCacheBytes + Math.Min(now.Cache, cacheLimit) > _targetBytes;
        bool isCacheTooSmall = now.HasEvicted && cacheLimit < _maxCache;
        if (!exceedsTarget && !isCacheTooSmall)
        {
            return false;
        }

        if (now.Garbage < _minGarbage)
        {
            return false;
        }

        int divisor = nonCacheBytes > _nearTarget ? GcTimeDivisorNearTarget : GcTimeDivisor;
        return sinceLastCollection >= divisor * now.FullPause;
    }

    /// <summary>The memory that the process used for everything but the cache at one time.</summary>
    private readonly record struct NonCacheSample(long Timestamp, long Bytes);
}
