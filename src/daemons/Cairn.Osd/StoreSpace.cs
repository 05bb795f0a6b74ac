using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Osd.Maps;
using Cairn.Pg.Inputs;
using Cairn.Store;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>Decides what this OSD's store still has room for: clients' writes, data from other copies, backfill.</summary>
internal sealed class StoreSpace(IObjectStore store, RecentMaps maps, TimeProvider time, ILogger logger)
{
    /// <summary>
    /// This much is kept free in addition to what the full ratio keeps. Writes that are under way, here and at other primaries, began while
    /// there was room, and must still find it on every replica.
    /// </summary>
    private const long HeadroomBytes = 256L << 20;

    /// <summary>
    /// Backfill resumes only when the store is this share of its space below the limit. It stops right at the limit, so that otherwise each
    /// write would stop it again.
    /// </summary>
    private const double BackfillMargin = 0.01;

    /// <summary>After this time at the latest, accepted data shows up in the store's usage.</summary>
    private const long SettledAfterMs = 500;

    private long _takenSinceMs;
    private long _takenLately;
    private long _takenBefore;
    private volatile bool _wasFull;
    private volatile bool _wasBackfillFull;

    public bool IsFull => Room == StoreRoom.Full;

    public StoreRoom Room
    {
        get
        {
            StoreUsage usage = store.Usage;
            OsdMap map = maps.Newest;
            long headroom = Headroom(usage);
            double limit = Math.Min(usage.TotalBytes * map.FullRatio, usage.TotalBytes - headroom);
            // A full store counts as full until there is room for more than the next write. Otherwise it would change its mind all the
            // time, and all PGs have to be told each time.
            bool full = usage.UsedBytes + Math.Min(TakenBytes, headroom) >= limit - (_wasFull ? headroom / 16 : 0);
            if (full && !_wasFull)
            {
                logger.StoreFull((int)(usage.UsedRatio * 100));
            }

            _wasFull = full;
            _wasBackfillFull = usage.UsedRatio >= map.BackfillfullRatio - (_wasBackfillFull ? BackfillMargin : 0);
            return full ? StoreRoom.Full : _wasBackfillFull ? StoreRoom.BackfillFull : StoreRoom.Enough;
        }
    }

    /// <summary>The bytes accepted most recently. Some of them may not count as used yet.</summary>
    private long TakenBytes
    {
        get
        {
            Settle();
            return Interlocked.Read(ref _takenLately) + Interlocked.Read(ref _takenBefore);
        }
    }

    /// <summary>
    /// Accounts for data that was accepted but is not stored yet. Other OSDs keep sending, so they must learn at once if there is no room
    /// for more.
    /// </summary>
    public void Take(long bytes)
    {
        Settle();
        Interlocked.Add(ref _takenLately, bytes);
    }

    /// <summary>
    /// Whether the store can take data that another OSD sends, with the headroom. If it took more, it would fail to store a write that its
    /// PG has logged, and the OSD would stop.
    /// </summary>
    /// <param name="bytes">How much data that is.</param>
    /// <param name="isLogged">
    /// Whether the data is a logged write. When one is dropped, all later writes wait for it, including removals. So recovery has to leave
    /// half of the headroom to writes.
    /// </param>
    public bool HasRoomFor(long bytes, bool isLogged)
    {
        StoreUsage usage = store.Usage;
        return usage.UsedBytes + bytes <= usage.TotalBytes - (Headroom(usage) / (isLogged ? 8 : 2));
    }

    private void Settle()
    {
        long since = Interlocked.Read(ref _takenSinceMs);
        long now = time.GetMonotonicMs();
        if (now - since >= SettledAfterMs && Interlocked.CompareExchange(ref _takenSinceMs, now, since) == since)
        {
            long lately = Interlocked.Exchange(ref _takenLately, 0);
            Interlocked.Exchange(ref _takenBefore, now - since < 2 * SettledAfterMs ? lately : 0);
        }
    }

    private static long Headroom(StoreUsage usage) => Math.Min(HeadroomBytes, usage.TotalBytes / 4);
}
