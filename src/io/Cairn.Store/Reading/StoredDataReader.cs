using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Rings;

namespace Cairn.Store.Reading;

/// <summary>
/// Reads the pieces that are not in the store's memory, and decides which thread does so and which cache keeps them. A
/// small read tries the kernel's page cache first, and then the caller's ring. A large read that will be sent may leave
/// its data in the page cache. One that bypasses that cache uses the ring if its data is contiguous. All other reads,
/// and those that have failed on a ring, run on the thread pool. Whichever path finishes a read also unpins its
/// segments.
/// </summary>
internal sealed class StoredDataReader
{
    /// <summary>
    /// Reads up to this size are kept in the store's cache. Larger ones would evict too many entries, so one in
    /// <see cref="LargeReadCacheInterval"/> is kept in the kernel's page cache instead.
    /// </summary>
    public const int MaxCachedReadBytes = 64 << 10;

    /// <summary>
    /// One in this many repeated large reads is cached, so hot data is cached soon while a few scans cost little.
    /// </summary>
    /// <remarks>
    /// Source: Qureshi et al., Adaptive Insertion Policies for High Performance Caching (2007), bimodal insertion.
    /// </remarks>
    private const int LargeReadCacheInterval = 4;

    /// <summary>
    /// After this many consecutive misses, only one in <see cref="ProbeInterval"/> reads uses the page cache. Filling
    /// it costs a fifth of the CPU time of a read, and data that is rarely read again would evict the index from it.
    /// </summary>
    private const int MissThreshold = 4;

    private const int ProbeInterval = 16;

    private readonly EngineContext _engine;
    private readonly DiskReadTracker _tracker;
    private readonly DiskReader _disk;
    private readonly VerifiedUnitCallback _addToCache;

    /// <summary>
    /// The number of consecutive small reads that were not found in the page cache. It is only a hint, so races are
    /// harmless.
    /// </summary>
    private uint _consecutiveMisses;

    public StoredDataReader(EngineContext engine, DiskReadTracker tracker)
    {
        _engine = engine;
        _tracker = tracker;
        _disk = new DiskReader(engine.Buffers);
        _addToCache = AddToCache;
    }

    public LatencyMeter DiskLatency => _disk.Latency;

    /// <summary>
    /// Reads the pieces that were not in memory. The caller has pinned their segments, and does not hold the lock.
    /// </summary>
    /// <param name="read">The read.</param>
    /// <param name="mode">How the read uses the cache.</param>
    /// <param name="isForSend">Whether a socket can send the data directly from the kernel's page cache.</param>
    public ValueTask<StoreBuffer?> FinishRead(in PendingRead read, CacheMode mode, bool isForSend)
    {
        bool isLarge = read.Count > MaxCachedReadBytes;
        if (mode == CacheMode.Random && !isLarge)
        {
            return ServeSmallRead(read);
        }

        bool mayDefer = isForSend && isLarge && read.Onode.IsInPageCache;
        if (mayDefer && TryDeferRead(read))
        {
            return new ValueTask<StoreBuffer?>(read.Buffer);
        }

        bool isFirstLargeRead = mode == CacheMode.Random && !read.Onode.IsInPageCache && !read.MayBeRepeated;
        Task<StoreBuffer?>? ringRead = isFirstLargeRead ? TryReadLargeViaRing(read) : null;
        return new ValueTask<StoreBuffer?>(ringRead ?? ReadOnThreadPool(read, mode));
    }

    /// <summary>Starts reading pieces into the store's cache, on the thread pool. The caller holds the lock.</summary>
    public Task StartFillingCache(List<ExtentRead> pieces, Onode onode)
    {
        DiskReadTracker.PinSegments(pieces);
        _tracker.RegisterRead();
        return Task.Run(() => FillCache(pieces, onode), CancellationToken.None);
    }

    /// <summary>
    /// Serves a small read from the kernel's page cache, or else from the disk. It uses the caller's ring if there is
    /// one.
    /// </summary>
    private ValueTask<StoreBuffer?> ServeSmallRead(in PendingRead read)
    {
        DiskRing? ring = DiskRing.Current;
        bool usesPageCache = ring is null || IsPageCacheWorthTrying();
        if (usesPageCache && TryReadFromPageCache(read))
        {
            _consecutiveMisses = 0;
            return new ValueTask<StoreBuffer?>(read.Buffer);
        }

        _consecutiveMisses++;
        if (ring is not null && RingRead.CanSubmit(ring, read.Pieces) && _tracker.TryRegisterRingRead())
        {
            PageCacheMode pageCache = usesPageCache ? PageCacheMode.Fill : PageCacheMode.Bypass;
            return new ValueTask<StoreBuffer?>(ReadViaRing(ring, read, pageCache));
        }

        return new ValueTask<StoreBuffer?>(ReadOnThreadPool(read, CacheMode.Random));
    }

    /// <summary>
    /// After several misses in a row, the page cache is tried only now and then, to notice when it helps again.
    /// </summary>
    private bool IsPageCacheWorthTrying() =>
        _consecutiveMisses < MissThreshold || _consecutiveMisses % ProbeInterval == 0;

    /// <summary>
    /// Completes the read synchronously if the data is in the kernel's page cache, which is faster than handing it to
    /// another thread.
    /// </summary>
    /// <returns>False if the disk must be read. The segments are then still pinned.</returns>
    private bool TryReadFromPageCache(in PendingRead read)
    {
        try
        {
            bool isCached = ReadPieces(read, PageCacheMode.CachedOnly, _addToCache);
            if (!isCached)
            {
                return false;
            }
        }
        catch (ObjectCorruptException)
        {
            return false; // The copy on the disk may still be good.
        }

        AttachChecksums(read);
        _tracker.UnpinSegments(read.Pieces);
        return true;
    }

    /// <summary>Submits a read to a ring. The caller has registered it as in flight.</summary>
    private Task<StoreBuffer?> ReadViaRing(DiskRing ring, PendingRead read, PageCacheMode pageCache)
    {
        var done = new TaskCompletionSource<StoreBuffer?>();
        var context = new ReadContext(read.Onode, pageCache, _addToCache);
        var ringRead = new RingRead(_engine.Buffers, _disk, read.Memory, context, succeeded =>
            OnRingReadCompleted(read, done, succeeded)
        );
        ringRead.Begin(ring, read.Pieces);
        return done.Task;
    }

    /// <summary>
    /// Submits a large read to the caller's ring. On the thread pool, it would block one of only a few threads, which
    /// also encrypt and send the replies to earlier reads.
    /// </summary>
    /// <returns>Null if there is no ring with a free slot, or if the data takes more than one I/O.</returns>
    private Task<StoreBuffer?>? TryReadLargeViaRing(PendingRead read)
    {
        DiskRing? ring = DiskRing.Current;
        if (ring is null || ring.FreeReadSlots <= 0)
        {
            return null;
        }

        // The buffers of large reads come from a pool of pinned arrays.
        BlockRead? request = DiskReader.PlanSingleRead(read.Pieces, read.Memory.Span, read.Count);
        FileLocation? location = request?.Locate();
        if (location is null || !_tracker.TryRegisterRingRead())
        {
            return null;
        }

        var done = new TaskCompletionSource<StoreBuffer?>();
        var ringRead = new DirectRingRead(_disk, read, request!.Value, succeeded =>
            OnRingReadCompleted(read, done, succeeded)
        );
        ringRead.Begin(ring, location.Value);
        return done.Task;
    }

    private void OnRingReadCompleted(in PendingRead read, TaskCompletionSource<StoreBuffer?> done, bool succeeded)
    {
        if (succeeded)
        {
            AttachChecksums(read);
            _tracker.UnpinSegments(read.Pieces);
            SetResult(done, read.Buffer);
        }
        else
        {
            // The retry diagnoses the error. It takes over the pins.
            Task<StoreBuffer?> retry = ReadOnThreadPool(read, CacheMode.Random);
            retry.ContinueWith(done.SetFromTask, TaskScheduler.Default);
        }

        _tracker.OnReadCompleted();
    }

    private void SetResult(TaskCompletionSource<StoreBuffer?> done, StoreBuffer buffer)
    {
        if (Monitor.IsEntered(_engine.StoreLock))
        {
            // The loop is polling its ring while it waits for space in the store. The reader's continuation must not
            // run under the store's lock.
            ThreadPool.UnsafeQueueUserWorkItem(
                static read => read.done.SetResult(read.buffer),
                (done, buffer),
                preferLocal: false
            );
        }
        else
        {
            done.SetResult(buffer);
        }
    }

    /// <summary>
    /// Leaves the data of a large read in the kernel's page cache. This saves the sender two copies, and it need not
    /// touch the bytes. The segments stay pinned until the buffer is disposed.
    /// </summary>
    /// <returns>False if the data has to be read after all.</returns>
    private bool TryDeferRead(PendingRead read)
    {
        // The bytes will not be touched, so stored checksums must cover them all. Each one covers a whole unit.
        uint[]? checksums = ExtentRead.GetChecksums(read.Pieces, read.Count);
        if (checksums is null || read.Count % ExtentLayout.UnitBytes != 0)
        {
            return false;
        }

        // This probes the page cache by reading a few blocks. The result buffer serves as scratch space for them.
        List<FileRange>? ranges = DiskReader.FindCachedRanges(read.Pieces, scratch: read.Memory.Span);
        if (ranges is null)
        {
            return false;
        }

        // If the bytes are needed after all, the buffer reads them on demand.
        var deferred = new DeferredRead(
            ranges,
            read: () => ReadFromDisk(read, CacheMode.Random),
            release: () => _tracker.UnpinSegments(read.Pieces)
        );
        read.Buffer.SetDeferredData(deferred, checksums);
        return true;
    }

    // This is a separate method because its closure is an allocation, which other reads should not pay for.
    private Task<StoreBuffer?> ReadOnThreadPool(PendingRead read, CacheMode mode)
    {
        using (_engine.StoreLock.Enter())
        {
            // The retry of a ring read is never rejected, since that read still counts as in flight.
            if (_tracker.IsDrained)
            {
                read.Buffer.Dispose();
                return Task.FromException<StoreBuffer?>(new StoreFailedException("the store is closed"));
            }

            _tracker.RegisterRead();
        }

        return Task.Run(() => RunThreadPoolRead(read, mode), CancellationToken.None);
    }

    /// <summary>
    /// Performs a read that is registered as in flight, and then releases its registration and its segments.
    /// </summary>
    private StoreBuffer? RunThreadPoolRead(in PendingRead read, CacheMode mode)
    {
        try
        {
            ReadFromDisk(read, mode);
            AttachChecksums(read);
            return read.Buffer;
        }
        catch
        {
            read.Buffer.Dispose();
            throw;
        }
        finally
        {
            _tracker.UnpinSegments(read.Pieces);
            _tracker.OnReadCompleted();
        }
    }

    /// <summary>
    /// Reads the pieces on the calling thread. If a read through the page cache fails, it is repeated without it.
    /// </summary>
    private void ReadFromDisk(in PendingRead read, CacheMode mode)
    {
        // Two caches are involved: pageCache controls the kernel's, and onVerified fills the store's own.
        bool isLarge = read.Count > MaxCachedReadBytes;
        PageCacheMode pageCache = ChoosePageCacheMode(read, mode, isLarge);

        // Only a small read adds its units to the store's cache, because a large one would evict too many.
        VerifiedUnitCallback? onVerified = mode == CacheMode.Bypass || isLarge ? null : _addToCache;
        if (pageCache != PageCacheMode.Bypass)
        {
            try
            {
                // ReadPieces returns whether all of the data is now in the kernel's page cache.
                read.Onode.IsInPageCache = ReadPieces(read, pageCache, onVerified);
                return;
            }
            catch (ObjectCorruptException)
            {
                // The cached page may be corrupt while the data on disk is intact.
                DropFromPageCache(read);
            }
        }

        ReadPieces(read, PageCacheMode.Bypass, onVerified);
    }

    private static void DropFromPageCache(in PendingRead read)
    {
        read.Onode.IsInPageCache = false;
        foreach (ExtentRead piece in read.Pieces)
        {
            piece.File.InvalidateCache(piece.Extent.Position, piece.Extent.StoredLength);
        }
    }

    private static PageCacheMode ChoosePageCacheMode(in PendingRead read, CacheMode mode, bool isLarge)
    {
        if (mode != CacheMode.Random)
        {
            return PageCacheMode.Bypass;
        }

        if (!isLarge)
        {
            return PageCacheMode.Fill;
        }

        if (read.Onode.IsInPageCache)
        {
            return PageCacheMode.PreferCached;
        }

        bool isChosenForCaching = read.MayBeRepeated && Random.Shared.Next(LargeReadCacheInterval) == 0;
        return isChosenForCaching ? PageCacheMode.Fill : PageCacheMode.Bypass;
    }

    /// <returns>Whether all of the data is now in the kernel's page cache.</returns>
    private bool ReadPieces(in PendingRead read, PageCacheMode pageCache, VerifiedUnitCallback? onVerified)
    {
        var context = new ReadContext(read.Onode, pageCache, onVerified);
        return _disk.Read(read.Pieces, read.Memory.Span, read.Count, context);
    }

    /// <summary>Gives a large result the stored checksums, if its blocks are exactly the units on disk.</summary>
    private static void AttachChecksums(in PendingRead read)
    {
        if (read.Count < ReadBufferPool.MinBytes)
        {
            return;
        }

        uint[]? checksums = ExtentRead.GetChecksums(read.Pieces, read.Count);
        if (checksums is not null)
        {
            read.Buffer.SetChecksums(checksums);
        }
    }

    private void FillCache(List<ExtentRead> pieces, Onode onode)
    {
        try
        {
            var context = new ReadContext(onode, PageCacheMode.Bypass, _addToCache);
            _disk.Read(pieces, result: default, count: 0, context);
        }
        catch (ObjectCorruptException)
        {
            // The bad unit is not cached, so a later read of it gets the error.
        }
        finally
        {
            _tracker.UnpinSegments(pieces);
            _tracker.OnReadCompleted();
        }
    }

    /// <summary>Adds a verified unit to the cache. The segment is pinned, so the data still matches the key.</summary>
    private void AddToCache(ExtentRead piece, int position, ReadOnlySpan<byte> unit)
    {
        using (_engine.StoreLock.Enter())
        {
            var key = new DataBlockKey(piece.Extent.Slot, piece.Segment.Generation, position);
            _engine.Cache.Add(key, unit);
        }
    }
}
