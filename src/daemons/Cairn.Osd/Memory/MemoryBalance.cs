namespace Cairn.Osd.Memory;

/// <summary>
/// Decides how large the data cache may be. The cache can shrink at any time, so it gets what the rest of the process leaves of the memory
/// target. Three tenths of the target are kept free for what may come before the next decision: 64 MiB of writes may arrive in a tenth of a
/// second. The cache shrinks at once, but grows only when the rest has been small for some seconds. Garbage comes and goes, and whatever
/// the cache drops has to be read again.
/// </summary>
/// <remarks>Source of the idea: Ceph, <c>bluestore_cache_autotune</c>, which follows what the process has mapped.</remarks>
internal sealed class MemoryBalance
{
    /// <summary>The rest of the process counts with its largest size within this time.</summary>
    public static readonly TimeSpan Remembered = TimeSpan.FromSeconds(8);

    /// <summary>Full garbage collections that make room for the cache take at most a fiftieth of the time.</summary>
    public const int CollectingPart = 50;

    /// <summary>
    /// They take up to a tenth when the process comes near its target even without a cache. The target is then kept at the price of some
    /// speed.
    /// </summary>
    public const int CollectingPartNearTarget = 10;

    private readonly TimeProvider _time;
    private readonly long _goal;
    private readonly long _cacheMin;
    private readonly long _cacheMax;
    private readonly long _garbageMin;
    private readonly long _nearTarget;
    private readonly Queue<(long At, long Bytes)> _rests = [];
    private long _collectedAt;
    private int _fullCollections = -1;

    /// <param name="target">How much memory the process may take, <c>osd_memory_target</c>.</param>
    /// <param name="time">Its clock.</param>
    public MemoryBalance(long target, TimeProvider time)
    {
        _time = time;
        _goal = target / 10 * 7;
        _cacheMin = target / 32;
        _cacheMax = target / 2;
        _garbageMin = target / 12;
        _nearTarget = target / 4 * 3;
        _collectedAt = time.GetTimestamp();
    }

    /// <returns>The largest size of the cache from now on, and whether a full garbage collection is worth its pause.</returns>
    public (long CacheBytesMax, bool Collect) Look(MemorySample now)
    {
        long at = _time.GetTimestamp();
        long rest = now.Resident - now.Cache;
        while (_rests.TryPeek(out var oldest) && _time.GetElapsedTime(oldest.At, at) > Remembered)
        {
            _rests.Dequeue();
        }

        _rests.Enqueue((at, rest));
        long bound = Math.Clamp(_goal - _rests.Max(static r => r.Bytes), _cacheMin, _cacheMax);
        return (bound, Collects(now, rest, bound, at));
    }

    /// <summary>
    /// Whether to collect garbage now. The collector runs by itself only when much is allocated, so that what small writes have left may
    /// stay for long. It is worth collecting if the cache had to drop data that somebody wants, or if the process takes too much even with
    /// the smallest cache.
    /// </summary>
    private bool Collects(MemorySample now, long rest, long bound, long at)
    {
        if (now.FullCollections != _fullCollections)
        {
            (_fullCollections, _collectedAt) = (now.FullCollections, at);
        }

        bool isRoomWanted = rest + Math.Min(now.Cache, bound) > _goal || (now.Evicts && bound < _cacheMax);
        int part = rest > _nearTarget ? CollectingPartNearTarget : CollectingPart;
        if (!isRoomWanted || now.Garbage < _garbageMin || _time.GetElapsedTime(_collectedAt, at) < part * now.FullPause)
        {
            return false;
        }

        _collectedAt = at;
        _rests.Clear(); // The samples from before the collection no longer apply.
        return true;
    }
}
