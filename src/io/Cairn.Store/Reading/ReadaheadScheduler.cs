using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Transactions;

namespace Cairn.Store.Reading;

/// <summary>
/// Detects sequential reads, and reads the data after them into the store's cache. A read is sequential if it starts
/// where the last read of its object ended. The object's <see cref="ReadaheadState"/> decides how far to read ahead.
/// The caller holds the store's lock.
/// </summary>
internal sealed class ReadaheadScheduler(
    EngineContext engine,
    DiskReadTracker tracker,
    InMemoryReader memory,
    StoredDataReader stored
)
{
    /// <summary>Larger reads get no readahead, since they are already efficient.</summary>
    public const int MaxSequentialReadBytes = 256 << 10;

    /// <summary>A window is at most the size of the cache divided by this.</summary>
    private const int CacheShareDivisor = 16;

    private readonly int _maxWindow = GetMaxWindow(engine.Options);

    private bool IsReadaheadEnabled => _maxWindow >= ReadaheadState.MinWindow;

    /// <summary>
    /// Looks up the chunks of the window that a read would start to read ahead. It is part of an index query, so it
    /// leaves the object's readahead state unchanged.
    /// </summary>
    public void PrefetchWindow(Onode onode, ulong offset, int length)
    {
        bool isSequential = offset == onode.LastReadEnd;
        if (!isSequential || length > MaxSequentialReadBytes || !IsReadaheadEnabled)
        {
            return;
        }

        ReadaheadState stream = onode.Readahead ?? new ReadaheadState(_maxWindow);
        (ulong from, ulong to) = stream.GetDueRange(offset + (ulong)length, onode.Size);
        TransactionPrefetcher.PrefetchRead(engine.Catalog, onode, from, to - from);
    }

    /// <summary>Records where a read ends, so that the next read can be recognized as sequential.</summary>
    /// <returns>
    /// The sequential stream that the read belongs to, or null if it does not continue an earlier read.
    /// </returns>
    public ReadaheadState? TrackSequentialRead(Onode onode, ulong offset, int count)
    {
        bool isSequential = offset == onode.LastReadEnd;
        onode.LastReadEnd = offset + (ulong)count;
        if (!isSequential)
        {
            onode.Readahead = null;
        }
        else if (count > 0 && IsReadaheadEnabled)
        {
            onode.Readahead ??= new ReadaheadState(_maxWindow);
        }

        return onode.Readahead;
    }

    /// <summary>Starts reading the stream's next window, if necessary.</summary>
    public void ReadAhead(Onode onode, ReadaheadState stream)
    {
        if (tracker.IsStopping)
        {
            return;
        }

        (ulong from, ulong to) = stream.Advance(onode.LastReadEnd, onode.Size);
        if (to <= from)
        {
            return;
        }

        List<ExtentRead>? uncached = memory.FindUncachedExtents(onode, from, to);
        if (uncached is not null)
        {
            stream.Pending = stored.StartFillingCache(uncached, onode);
        }
    }

    private static int GetMaxWindow(StoreOptions options) =>
        (int)Math.Min(options.MaxReadaheadBytes, options.MaxCacheBytes / CacheShareDivisor);
}
