using System.Buffers;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Rings;
using Cairn.Store.Segments;
using Cairn.Store.Transactions;

namespace Cairn.Store.Reading;

/// <summary>
/// Serves reads. Data in memory is copied under the store's lock, and the rest is read from the disk without the lock.
/// </summary>
internal sealed class ObjectReader
{
    /// <summary>
    /// Reads up to this size are kept in the store's cache. Larger ones would evict too many entries, so one in
    /// <see cref="LargeReadCacheInterval"/> is kept in the kernel's page cache instead.
    /// </summary>
    private const int MaxCachedReadBytes = 64 << 10;

    /// <summary>
    /// One in this many large reads is cached, so hot data is cached soon while a one-time scan costs little.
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

    /// <summary>Larger reads get no readahead, since they are already efficient.</summary>
    private const int MaxSequentialReadBytes = 256 << 10;

    /// <summary>A window is at most the size of the cache divided by this.</summary>
    private const int CacheShareDivisor = 16;

    private readonly EngineContext _engine;
    private readonly DiskReader _disk;
    private readonly VerifiedUnitCallback _addToCache;
    private readonly int _maxWindow;
    private readonly TaskCompletionSource _drained = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>
    /// The number of consecutive small reads that were not found in the page cache. It is only a hint, so races are
    /// harmless.
    /// </summary>
    private uint _consecutiveMisses;

    public ObjectReader(EngineContext engine)
    {
        _engine = engine;
        _disk = new DiskReader(engine.Buffers);
        _addToCache = AddToCache;
        _maxWindow = (int)Math.Min(engine.Options.MaxReadaheadBytes, engine.Options.MaxCacheBytes / CacheShareDivisor);
    }

    public LatencyMeter DiskLatency => _disk.Latency;

    /// <returns>The data, which ends early at the end of the object, or null if the object does not exist.</returns>
    public ValueTask<StoreBuffer?> ReadAsync(
        PgId pg,
        ObjectId id,
        ulong offset,
        int length,
        CacheMode mode,
        CancellationToken cancellationToken
    )
    {
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        cancellationToken.ThrowIfCancellationRequested();
        return Read(pg, id, offset, length, mode, isRetry: false);
    }

    /// <param name="isRetry">Whether this is the retry after waiting for a readahead.</param>
    private ValueTask<StoreBuffer?> Read(PgId pg, ObjectId id, ulong offset, int length, CacheMode mode, bool isRetry)
    {
        bool isForSend = mode == CacheMode.RandomForSend;
        if (isForSend)
        {
            mode = CacheMode.Random;
        }

        PendingRead read;
        Task? awaitedReadahead = null;
        using (_engine.StoreLock.Enter())
        {
            Onode? onode = FindObject(pg, id, offset, length);
            if (onode is null)
            {
                return ValueTask.FromResult<StoreBuffer?>(null);
            }

            int count = (int)Math.Min((ulong)length, onode.GetBytesAfter(offset));
            (StoreBuffer buffer, Memory<byte> memory) = RentBuffer(count);
            ReadaheadState? stream = FindStream(onode, offset, count, mode, isRetry);
            if (stream is not null)
            {
                mode = CacheMode.Sequential;
            }

            List<ExtentRead>? fromDisk = CopyFromMemory(onode, offset, memory.Span[..count], mode);
            if (stream is not null)
            {
                // If the missing data is already being read ahead, the read waits for it, but only once.
                if (fromDisk is not null && !isRetry && stream.IsInFlight(offset, offset + (ulong)count))
                {
                    awaitedReadahead = stream.Pending;
                }

                ReadAhead(onode, stream);
            }

            _engine.Catalog.TrimCache();
            if (fromDisk is null)
            {
                return new ValueTask<StoreBuffer?>(buffer);
            }

            _engine.WasReadFromDisk = true;
            if (awaitedReadahead is null)
            {
                PinSegments(fromDisk);
            }

            read = new PendingRead(onode, buffer, memory, count, fromDisk);
        }

        if (awaitedReadahead is not null)
        {
            read.Buffer.Dispose();
            return ReadAfterReadaheadAsync(awaitedReadahead, pg, id, offset, length, mode);
        }

        return FinishRead(read, mode, isForSend);
    }

    private async ValueTask<StoreBuffer?> ReadAfterReadaheadAsync(
        Task readahead,
        PgId pg,
        ObjectId id,
        ulong offset,
        int length,
        CacheMode mode
    )
    {
        await readahead;
        return await Read(pg, id, offset, length, mode, isRetry: true);
    }

    /// <summary>
    /// Finds an object, and loads the chunks that a read needs. The caller holds the lock, which is released while the
    /// index is read from the disk.
    /// </summary>
    private Onode? FindObject(PgId pg, ObjectId id, ulong offset, int length)
    {
        var state = (Reader: this, pg, id, offset, length);
        return _engine.IndexReader.Query(state, static s => s.Reader.Prefetch(s.pg, s.id, s.offset, s.length));
    }

    /// <summary>Looks up an object and the chunks that a read needs, including those that it may read ahead.</summary>
    private Onode? Prefetch(PgId pg, ObjectId id, ulong offset, int length)
    {
        Onode? onode = _engine.Catalog.Find(pg, id);
        if (onode is null)
        {
            return null;
        }

        TransactionPrefetcher.PrefetchRead(_engine.Catalog, onode, offset, (ulong)length);
        PrefetchWindow(onode, offset, length);
        return onode;
    }

    /// <returns>The sequential stream that a read belongs to, or null if the read gets no readahead.</returns>
    private ReadaheadState? FindStream(Onode onode, ulong offset, int count, CacheMode mode, bool isRetry)
    {
        if (mode == CacheMode.Bypass || count > MaxSequentialReadBytes)
        {
            return null;
        }

        // The first attempt has already recorded the read. Recorded again, it would not look sequential.
        if (isRetry)
        {
            return onode.Readahead;
        }

        return TrackSequentialRead(onode, offset, count);
    }

    /// <returns>A buffer, and its memory including the spare space after it.</returns>
    private (StoreBuffer Buffer, Memory<byte> Memory) RentBuffer(int count)
    {
        if (count < ReadBufferPool.MinBytes)
        {
            byte[] small = ArrayPool<byte>.Shared.Rent(count);
            return (new StoreBuffer(small, 0, count, BufferRelease.ReturnToSharedPool), small);
        }

        (byte[] array, int start) = _engine.ReadBufferPool.Rent(count);
        var buffer = new StoreBuffer(array, start, count, _engine.ReadBufferPool.Return);
        return (buffer, array.AsMemory(start, array.Length - IBlockFile.BlockSize));
    }

    private bool IsReadaheadEnabled => _maxWindow >= ReadaheadState.MinWindow;

    /// <summary>
    /// Looks up the chunks of the window that a read would start to read ahead. It is part of an index query, so it
    /// leaves the object's readahead state unchanged.
    /// </summary>
    private void PrefetchWindow(Onode onode, ulong offset, int length)
    {
        bool isSequential = offset == onode.LastReadEnd;
        if (!isSequential || length > MaxSequentialReadBytes || !IsReadaheadEnabled)
        {
            return;
        }

        ReadaheadState stream = onode.Readahead ?? new ReadaheadState(_maxWindow);
        (ulong from, ulong to) = stream.GetDueRange(offset + (ulong)length, onode.Size);
        TransactionPrefetcher.PrefetchRead(_engine.Catalog, onode, from, to - from);
    }

    /// <summary>Records where a read ends, so that the next read can be recognized as sequential.</summary>
    /// <returns>
    /// The sequential stream that the read belongs to, or null if it does not continue an earlier read.
    /// </returns>
    private ReadaheadState? TrackSequentialRead(Onode onode, ulong offset, int count)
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
    private void ReadAhead(Onode onode, ReadaheadState stream)
    {
        if (IsStopping)
        {
            return;
        }

        (ulong from, ulong to) = stream.Advance(onode.LastReadEnd, onode.Size);
        if (to <= from)
        {
            return;
        }

        List<ExtentRead>? uncached = FindUncachedExtents(onode, from, to);
        if (uncached is not null)
        {
            stream.Pending = StartFillingCache(uncached, onode);
        }
    }

    /// <summary>Copies the data that is in memory, and zero-fills holes.</summary>
    /// <returns>The pieces that must be read from disk, or null if the result is complete.</returns>
    private List<ExtentRead>? CopyFromMemory(Onode onode, ulong offset, Span<byte> result, CacheMode mode)
    {
        List<ExtentRead>? fromDisk = null;
        int done = 0;
        while (done < result.Length)
        {
            ulong at = offset + (ulong)done;
            int inChunk = (int)(at % ExtentLayout.ChunkBytes);
            int length = Math.Min(result.Length - done, ExtentLayout.ChunkBytes - inChunk);
            Chunk? chunk = _engine.Catalog.ResolveChunk(onode, at, at + (ulong)length);
            CopyChunkFromMemory(chunk, inChunk, result.Slice(done, length), resultOffset: done, mode, ref fromDisk);
            done += length;
        }

        return fromDisk;
    }

    /// <summary>Returns the parts of a range that are only on disk, or null if there are none.</summary>
    private List<ExtentRead>? FindUncachedExtents(Onode onode, ulong from, ulong to)
    {
        List<ExtentRead>? found = null;
        ulong at = from;
        while (at < to)
        {
            int startInChunk = (int)(at % ExtentLayout.ChunkBytes);
            int endInChunk = (int)Math.Min(ExtentLayout.ChunkBytes, (ulong)startInChunk + to - at);
            Chunk? chunk = _engine.Catalog.ResolveChunk(onode, at, to);
            foreach (ref readonly Extent overlapping in ChunkSlicer.FindOverlapping(chunk, startInChunk, endInChunk))
            {
                Extent extent = ChunkSlicer.Clip(overlapping, startInChunk, endInChunk);
                if (extent.IsStored && !IsInMemory(extent))
                {
                    found ??= [];
                    found.Add(CreateDiskRead(extent, resultOffset: 0));
                }
            }

            at += (ulong)(endInChunk - startInChunk);
        }

        return found;
    }

    /// <summary>Handles the part of a read that is in one chunk.</summary>
    /// <param name="chunk">The chunk, or null if the object has no data in it.</param>
    /// <param name="from">The offset of the part in the chunk.</param>
    /// <param name="destination">The place of the part in the result.</param>
    /// <param name="resultOffset">The offset of that place in the result.</param>
    /// <param name="mode">How the read uses the cache.</param>
    /// <param name="fromDisk">The pieces that must be read from disk. The list is created for the first one.</param>
    private void CopyChunkFromMemory(
        Chunk? chunk,
        int from,
        Span<byte> destination,
        int resultOffset,
        CacheMode mode,
        ref List<ExtentRead>? fromDisk
    )
    {
        int to = from + destination.Length;
        int done = 0;
        foreach (ref readonly Extent overlapping in ChunkSlicer.FindOverlapping(chunk, from, to))
        {
            Extent extent = ChunkSlicer.Clip(overlapping, from, to);
            int start = extent.Offset - from;
            destination[done..start].Clear(); // The gap before the extent is a hole.

            Span<byte> part = destination.Slice(start, extent.Length);
            if (extent.IsStaged)
            {
                _engine.Staging.Get(extent.Write).Data.Slice(extent.Position, extent.Length).CopyTo(part);
            }
            else if (!TryCopyStoredExtent(extent, part, mode))
            {
                fromDisk ??= [];
                fromDisk.Add(CreateDiskRead(extent, resultOffset + start));
            }

            done = start + extent.Length;
        }

        destination[done..].Clear();
    }

    private ExtentRead CreateDiskRead(in Extent extent, int resultOffset) =>
        new(_engine.Segments[extent.Slot], _engine.Segments.GetFile(extent.Slot), extent, resultOffset);

    /// <summary>Copies a stored extent from an append that is not on disk yet, or else from the cache.</summary>
    /// <returns>False if it must be read from disk.</returns>
    private bool TryCopyStoredExtent(in Extent extent, Span<byte> part, CacheMode mode)
    {
        Segment segment = _engine.Segments[extent.Slot];
        PendingAppend? pending = FindPendingAppend(segment, extent);
        if (pending is not null)
        {
            int start = extent.Position - pending.Position + extent.Skip;
            pending.Bytes.Slice(start, extent.Length).CopyTo(part);
            return true;
        }

        if (mode == CacheMode.Bypass)
        {
            return false;
        }

        // A large extent is expected in the cache only if it has been read ahead.
        if (extent.Length > MaxCachedReadBytes && mode != CacheMode.Sequential)
        {
            return false;
        }

        return TryCopyFromCache(segment, extent, part, mode);
    }

    /// <returns>False if any unit of the extent is not cached.</returns>
    private bool TryCopyFromCache(Segment segment, in Extent extent, Span<byte> part, CacheMode mode)
    {
        bool markReferenced = mode != CacheMode.Sequential;
        int skip = extent.Skip;
        int position = extent.Position;
        int done = 0;
        while (done < part.Length)
        {
            var key = new DataBlockKey(extent.Slot, segment.Generation, position);
            if (!_engine.Cache.TryGet(key, markReferenced, out ReadOnlySpan<byte> unit))
            {
                return false;
            }

            int length = Math.Min(unit.Length - skip, part.Length - done);
            unit.Slice(skip, length).CopyTo(part[done..]);
            done += length;
            position += ExtentLayout.UnitBytes;
            skip = 0; // Only the first unit has bytes that precede the extent.
        }

        return true;
    }

    private bool IsInMemory(in Extent extent)
    {
        Segment segment = _engine.Segments[extent.Slot];
        if (FindPendingAppend(segment, extent) is not null)
        {
            return true;
        }

        for (int at = 0; at < extent.StoredLength; at += ExtentLayout.UnitBytes)
        {
            var key = new DataBlockKey(extent.Slot, segment.Generation, extent.Position + at);
            if (!_engine.Cache.Contains(key))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Returns the append that contains an extent and is not on disk yet, or null.</summary>
    private static PendingAppend? FindPendingAppend(Segment segment, in Extent extent)
    {
        int extentEnd = extent.Position + extent.StoredLength;
        foreach (PendingAppend pending in segment.Pending)
        {
            if (extent.Position >= pending.Position && extentEnd <= pending.Position + pending.Length)
            {
                return pending;
            }
        }

        return null;
    }

    /// <summary>
    /// Reads the pieces that were not in memory. The caller has pinned their segments, and does not hold the lock.
    /// </summary>
    /// <param name="read">The read.</param>
    /// <param name="mode">How the read uses the cache.</param>
    /// <param name="isForSend">Whether a socket can send the data directly from the kernel's page cache.</param>
    private ValueTask<StoreBuffer?> FinishRead(in PendingRead read, CacheMode mode, bool isForSend)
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

        return new ValueTask<StoreBuffer?>(ReadOnThreadPool(read, mode));
    }

    /// <summary>Starts reading pieces into the store's cache, on the thread pool. The caller holds the lock.</summary>
    private Task StartFillingCache(List<ExtentRead> pieces, Onode onode)
    {
        PinSegments(pieces);
        RegisterRead();
        return Task.Run(() => FillCache(pieces, onode), CancellationToken.None);
    }

    /// <summary>
    /// Serves a small read from the kernel's page cache, or else from the disk. It uses the caller's ring if there is
    /// one.
    /// </summary>
    private ValueTask<StoreBuffer?> ServeSmallRead(in PendingRead read)
    {
        DiskRing? ring = DiskRing.Current;
        bool usesPageCache =
            ring is null || _consecutiveMisses < MissThreshold || _consecutiveMisses % ProbeInterval == 0;
        if (usesPageCache && TryReadFromPageCache(read))
        {
            _consecutiveMisses = 0;
            return new ValueTask<StoreBuffer?>(read.Buffer);
        }

        _consecutiveMisses++;
        if (ring is not null && RingRead.CanSubmit(ring, read.Pieces) && TryRegisterRingRead())
        {
            PageCacheMode pageCache = usesPageCache ? PageCacheMode.Fill : PageCacheMode.Bypass;
            return new ValueTask<StoreBuffer?>(ReadViaRing(ring, read, pageCache));
        }

        return new ValueTask<StoreBuffer?>(ReadOnThreadPool(read, CacheMode.Random));
    }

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
        UnpinSegments(read.Pieces);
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

    private void OnRingReadCompleted(in PendingRead read, TaskCompletionSource<StoreBuffer?> done, bool succeeded)
    {
        if (succeeded)
        {
            AttachChecksums(read);
            UnpinSegments(read.Pieces);
            SetResult(done, read.Buffer);
        }
        else
        {
            // The retry diagnoses the error. It takes over the pins.
            Task<StoreBuffer?> retry = ReadOnThreadPool(read, CacheMode.Random);
            retry.ContinueWith(done.SetFromTask, TaskScheduler.Default);
        }

        OnReadCompleted();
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
        uint[]? checksums = ExtentRead.GetChecksums(read.Pieces, read.Count);
        if (checksums is null || read.Count % ExtentLayout.UnitBytes != 0)
        {
            return false;
        }

        List<FileRange>? ranges = DiskReader.FindCachedRanges(read.Pieces, scratch: read.Memory.Span);
        if (ranges is null)
        {
            return false;
        }

        var deferred = new DeferredRead(
            ranges,
            read: () => ReadFromDisk(read, CacheMode.Random),
            release: () => UnpinSegments(read.Pieces)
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
            if (IsDrained)
            {
                read.Buffer.Dispose();
                return Task.FromException<StoreBuffer?>(new StoreFailedException("the store is closed"));
            }

            RegisterRead();
        }

        return Task.Run(() => RunThreadPoolRead(read, mode), CancellationToken.None);
    }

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
            UnpinSegments(read.Pieces);
            OnReadCompleted();
        }
    }

    /// <summary>
    /// Reads the pieces on the calling thread. If a read through the page cache fails, it is repeated without it.
    /// </summary>
    private void ReadFromDisk(in PendingRead read, CacheMode mode)
    {
        bool isLarge = read.Count > MaxCachedReadBytes;
        PageCacheMode pageCache = ChoosePageCacheMode(read.Onode, mode, isLarge);
        VerifiedUnitCallback? onVerified = mode == CacheMode.Bypass || isLarge ? null : _addToCache;
        if (pageCache != PageCacheMode.Bypass)
        {
            try
            {
                read.Onode.IsInPageCache = ReadPieces(read, pageCache, onVerified);
                return;
            }
            catch (ObjectCorruptException)
            {
                // The cached page may be corrupt while the data on disk is intact.
                read.Onode.IsInPageCache = false;
                foreach (ExtentRead piece in read.Pieces)
                {
                    piece.File.InvalidateCache(piece.Extent.Position, piece.Extent.StoredLength);
                }
            }
        }

        ReadPieces(read, PageCacheMode.Bypass, onVerified);
    }

    private static PageCacheMode ChoosePageCacheMode(Onode onode, CacheMode mode, bool isLarge)
    {
        if (mode != CacheMode.Random)
        {
            return PageCacheMode.Bypass;
        }

        if (!isLarge)
        {
            return PageCacheMode.Fill;
        }

        if (onode.IsInPageCache)
        {
            return PageCacheMode.PreferCached;
        }

        bool isChosenForCaching = Random.Shared.Next(LargeReadCacheInterval) == 0;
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
            UnpinSegments(pieces);
            OnReadCompleted();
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

    /// <summary>Whether the store is closing. The caller holds the lock.</summary>
    private bool IsStopping { get; set; }

    /// <summary>Whether the store is closing and no longer waits for any read. The caller holds the lock.</summary>
    private bool IsDrained => IsStopping && _engine.ReadsInFlight == 0;

    /// <summary>Completes when no read is using the store's memory.</summary>
    public Task StopAsync()
    {
        lock (_engine.StoreLock)
        {
            IsStopping = true;
            return _engine.ReadsInFlight == 0 ? Task.CompletedTask : _drained.Task;
        }
    }

    /// <summary>Counts a read as in flight until <see cref="OnReadCompleted"/>. The caller holds the lock.</summary>
    private void RegisterRead() => _engine.ReadsInFlight++;

    /// <summary>Takes the lock, and counts a read as in flight unless the store is closing.</summary>
    /// <returns>False if the store is closing and would not wait for the read.</returns>
    private bool TryRegisterRingRead()
    {
        using (_engine.StoreLock.Enter())
        {
            if (IsStopping)
            {
                return false;
            }

            RegisterRead();
            return true;
        }
    }

    /// <summary>Takes the lock, and ends a read that was registered.</summary>
    private void OnReadCompleted()
    {
        using (_engine.StoreLock.Enter())
        {
            _engine.ReadsInFlight--;
            if (IsDrained)
            {
                _drained.SetResult();
            }
        }
    }

    /// <summary>
    /// Keeps the segments of the pieces from being reused. The caller has held the lock since it looked up the pieces.
    /// </summary>
    private static void PinSegments(List<ExtentRead> pieces)
    {
        foreach (ExtentRead piece in pieces)
        {
            piece.Segment.Pins++;
        }
    }

    /// <summary>Takes the lock, and releases the pins of <see cref="PinSegments"/>.</summary>
    private void UnpinSegments(List<ExtentRead> pieces)
    {
        using (_engine.StoreLock.Enter())
        {
            foreach (ExtentRead piece in pieces)
            {
                piece.Segment.Pins--;
            }
        }
    }
}
