using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Osd.Maps;
using Cairn.Pg.Inputs;
using Cairn.Store;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>
/// Decides what this OSD's store still has space for: client writes, data from other replicas, and backfill.
/// </summary>
/// <remarks>
/// Backfill stops at the map's backfillfull ratio, and client writes stop at its full ratio. The store keeps some
/// headroom above the full ratio for data that other OSDs have already sent. All shards call this class concurrently.
/// </remarks>
internal sealed class StoreSpacePolicy(IObjectStore store, SharedMapCache maps, TimeProvider time, ILogger logger)
{
    /// <summary>
    /// The space kept free in addition to the full ratio. Writes in flight on this and other primaries started while
    /// there was space, and must still fit on every replica.
    /// </summary>
    private const long HeadroomBytes = 256L << 20;

    /// <summary>
    /// Backfill resumes only when usage is this fraction of the capacity below the limit. It stops exactly at the
    /// limit, so without this hysteresis every write would stop it again.
    /// </summary>
    private const double BackfillMargin = 0.01;

    /// <summary>Recent writes are counted for one to two periods of this length.</summary>
    private const long AccountingDelayMs = 500;

    /// <summary>The last time at which the usage was at or above the full ratio.</summary>
    private long _lastOverLimitMs;
    private long _windowStartMs;
    private long _currentWindowBytes;
    private long _previousWindowBytes;
    private volatile bool _wasFull;
    private volatile bool _wasBackfillFull;

    public bool IsFull => Fullness == StoreFullness.Full;

    /// <summary>
    /// The usage that the fullness ratios apply to, and that the OSD reports. On a small store, the headroom is larger
    /// than the space above the full ratio. The capacity is then reduced, so that the store is full exactly at that
    /// ratio.
    /// </summary>
    public StoreUsage Usage => ExcludeHeadroom(store.Usage);

    /// <summary>
    /// The current fullness. Both limits have hysteresis, so reading this property also records the result.
    /// </summary>
    public StoreFullness Fullness
    {
        get
        {
            StoreUsage raw = store.Usage;
            StoreUsage usage = ExcludeHeadroom(raw);
            OsdMap map = maps.Newest;

            bool isFull = UpdateIsFull(usage, map.FullRatio, GetHeadroom(raw));

            double backfillMargin = _wasBackfillFull ? BackfillMargin : 0;
            _wasBackfillFull = usage.UsedRatio >= map.BackfillfullRatio - backfillMargin;

            if (isFull)
            {
                return StoreFullness.Full;
            }

            return _wasBackfillFull ? StoreFullness.BackfillFull : StoreFullness.Normal;
        }
    }

    /// <summary>
    /// The bytes accepted most recently. They estimate what is still on its way from other primaries, which can exceed
    /// the headroom of a small store.
    /// </summary>
    private long PendingBytes
    {
        get
        {
            RotateWindow();
            return Interlocked.Read(ref _currentWindowBytes) + Interlocked.Read(ref _previousWindowBytes);
        }
    }

    /// <summary>
    /// Accounts for data that has been accepted but not stored yet. Other OSDs keep sending, so they must learn
    /// immediately when the store is full.
    /// </summary>
    public void AddPendingBytes(long bytes)
    {
        RotateWindow();
        Interlocked.Add(ref _currentWindowBytes, bytes);
    }

    /// <summary>
    /// Whether the store can accept data from another OSD, using its headroom. If it accepted more, it could fail to
    /// store a write that its PG has logged, and the OSD would stop.
    /// </summary>
    /// <param name="bytes">The size of the data.</param>
    /// <param name="isLogged">
    /// Whether the data is a logged write. Dropping one blocks all later writes, including removals, so recovery must
    /// leave half of the headroom to writes.
    /// </param>
    public bool HasSpaceFor(long bytes, bool isLogged)
    {
        StoreUsage usage = store.Usage;
        long headroom = GetHeadroom(usage);
        long reservedBytes = isLogged ? headroom / 8 : headroom / 2;
        return usage.UsedBytes + bytes <= usage.TotalBytes - reservedBytes;
    }

    /// <summary>Returns whether the store is full, and records the result for the next check.</summary>
    private bool UpdateIsFull(StoreUsage usage, double fullRatio, long headroom)
    {
        double bytesOverLimit = EstimateBytesOverLimit(usage, fullRatio, headroom);
        long nowMs = time.GetMonotonicMs();
        if (bytesOverLimit >= 0)
        {
            Interlocked.Exchange(ref _lastOverLimitMs, nowMs);
        }

        long marginBytes = GetHysteresisBytes(headroom, nowMs);
        bool isFull = bytesOverLimit >= -marginBytes;
        if (isFull && !_wasFull)
        {
            logger.StoreFull((int)(usage.UsedRatio * 100));
        }

        _wasFull = isFull;
        return isFull;
    }

    /// <summary>
    /// Returns the expected usage minus the limit, which is negative while there is space. Recent writes estimate the
    /// data that is still on its way, so they count as used.
    /// </summary>
    private double EstimateBytesOverLimit(StoreUsage usage, double fullRatio, long headroom)
    {
        double limitBytes = usage.TotalBytes * fullRatio;
        long expectedBytes = usage.UsedBytes + Math.Min(PendingBytes, headroom);
        return expectedBytes - limitBytes;
    }

    /// <summary>
    /// Returns how far below the limit a store must be to count as not full. It is nonzero briefly after the store was
    /// full. Otherwise the state would flap, and all PGs would have to be notified each time.
    /// </summary>
    private long GetHysteresisBytes(long headroom, long nowMs)
    {
        bool wasRecentlyFull = _wasFull && nowMs - Interlocked.Read(ref _lastOverLimitMs) < AccountingDelayMs;
        return wasRecentlyFull ? headroom / 16 : 0;
    }

    /// <summary>Starts a new accounting window for pending bytes if the current one has ended.</summary>
    private void RotateWindow()
    {
        long startMs = Interlocked.Read(ref _windowStartMs);
        long now = time.GetMonotonicMs();
        long elapsedMs = now - startMs;
        if (elapsedMs < AccountingDelayMs)
        {
            return;
        }

        bool wasRotatedByOtherThread = Interlocked.CompareExchange(ref _windowStartMs, now, startMs) != startMs;
        if (wasRotatedByOtherThread)
        {
            return;
        }

        long windowBytes = Interlocked.Exchange(ref _currentWindowBytes, 0);
        bool isStillRecent = elapsedMs < 2 * AccountingDelayMs;
        Interlocked.Exchange(ref _previousWindowBytes, isStillRecent ? windowBytes : 0);
    }

    /// <summary>Reduces the capacity, if necessary, so that all of the headroom is above the full ratio.</summary>
    private StoreUsage ExcludeHeadroom(StoreUsage raw)
    {
        if (maps.IsEmpty)
        {
            return raw;
        }

        long writableBytes = raw.TotalBytes - GetHeadroom(raw);
        double maxCapacity = writableBytes / maps.Newest.FullRatio;
        return raw with { TotalBytes = (long)Math.Min(raw.TotalBytes, maxCapacity) };
    }

    private static long GetHeadroom(StoreUsage usage) => Math.Min(HeadroomBytes, usage.TotalBytes / 4);
}
