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

    /// <summary>Larger reads get no readahead, since they are already efficient.</summary>
    private const int MaxSequentialReadBytes = 256 << 10;

    /// <summary>
    /// After this many consecutive misses, only one in <see cref="ProbeInterval"/> reads uses the page cache. Filling
    /// it costs a fifth of the CPU time of a read, and data that is rarely read again would evict the index from it.
    /// </summary>
    private const int MissThreshold = 4;

    private const int ProbeInterval = 16;

    private readonly EngineContext _engine;
    private readonly DiskReader _disk;
    private readonly VerifiedUnitCallback _cache;
    private readonly int _maxWindow;
    private readonly TaskCompletionSource _drained = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>
    /// The number of consecutive small reads that were not found in the page cache. It is only a hint, so races are
    /// harmless.
    /// </summary>
    private uint _consecutiveMisses;
    private bool _isStopping;

    public ObjectReader(EngineContext engine)
    {
        _engine = engine;
        _disk = new DiskReader(engine.Buffers);
        _cache = AddToCache;
        _maxWindow = (int)Math.Min(engine.Options.MaxReadaheadBytes, engine.Options.MaxCacheBytes / 16);
    }

    public LatencyMeter DiskLatency => _disk.Latency;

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

    /// <summary>Completes when no read is using the store's memory.</summary>
    public Task StopAsync()
    {
        lock (_engine.StoreLock)
        {
            _isStopping = true;
            return _engine.ReadsInFlight == 0 ? Task.CompletedTask : _drained.Task;
        }
    }

    /// <param name="isRetry">Whether this is the retry after waiting for a readahead.</param>
    private ValueTask<StoreBuffer?> Read(PgId pg, ObjectId id, ulong offset, int length, CacheMode mode, bool isRetry)
    {
        StoreBuffer buffer;
        Memory<byte> memory;
        List<ExtentRead>? fromDisk;
        Task? readahead = null;
        Onode? onode;
        int count;
        bool isForSend = mode == CacheMode.RandomForSend;
        mode = isForSend ? CacheMode.Random : mode;
        using (_engine.StoreLock.Enter())
        {
            onode = _engine.IndexReader.Query((Reader: this, pg, id, offset, length), static s =>
                s.Reader.Prefetch(s.pg, s.id, s.offset, s.length)
            );
            if (onode is null)
            {
                return new ValueTask<StoreBuffer?>((StoreBuffer?)null);
            }

            count = offset >= onode.Size ? 0 : (int)Math.Min((ulong)length, onode.Size - offset);
            (buffer, memory) = RentBuffer(count);
            ReadaheadState? stream =
                mode == CacheMode.Bypass || count > MaxSequentialReadBytes ? null
                : isRetry ? onode.Readahead
                : TrackSequentialRead(onode, offset, count);
            mode = stream is not null ? CacheMode.Sequential : mode;
            fromDisk = CopyFromMemory(onode, offset, memory.Span[..count], mode);
            if (fromDisk is not null && !isRetry && stream?.IsInFlight(offset, offset + (ulong)count) == true)
            {
                readahead = stream.Pending;
            }

            if (stream is not null)
            {
                ReadAhead(onode, stream);
            }

            _engine.Catalog.TrimCache();
            _engine.WasReadFromDisk |= fromDisk is not null;
            AdjustPinCounts(readahead is null ? fromDisk : null, +1);
        }

        if (readahead is not null)
        {
            buffer.Dispose();
            return ReadAfterReadaheadAsync(readahead, pg, id, offset, length, mode);
        }

        if (fromDisk is not null && mode == CacheMode.Random && count <= MaxCachedReadBytes)
        {
            return ServeSmallRead(buffer, memory, count, fromDisk, onode);
        }

        return
            fromDisk is null
            || (
                isForSend
                && count > MaxCachedReadBytes
                && onode.IsInPageCache
                && TryDeferRead(buffer, memory, count, fromDisk, onode)
            )
            ? new ValueTask<StoreBuffer?>(buffer)
            : new ValueTask<StoreBuffer?>(ReadOnThreadPool(buffer, memory, count, fromDisk, mode, onode));
    }

    /// <summary>Finds an object with the chunks that a read needs, including those that it may read ahead.</summary>
    private Onode? Prefetch(PgId pg, ObjectId id, ulong offset, int length)
    {
        Onode? onode = _engine.Catalog.Find(pg) is { } collection ? _engine.Catalog.Find(collection, id) : null;
        if (onode is null)
        {
            return null;
        }

        TransactionPrefetcher.PrefetchRead(_engine.Catalog, onode, offset, (ulong)length);
        if (offset == onode.LastReadEnd && length <= MaxSequentialReadBytes && _maxWindow >= ReadaheadState.MinWindow)
        {
            (ulong from, ulong to) = (onode.Readahead ?? new ReadaheadState(_maxWindow)).GetDueRange(
                offset + (ulong)length,
                onode.Size
            );
            TransactionPrefetcher.PrefetchRead(_engine.Catalog, onode, from, to - from);
        }

        return onode;
    }

    /// <summary>
    /// Serves a small read from the kernel's page cache, or else from the disk. It uses the caller's ring if there is
    /// one.
    /// </summary>
    private ValueTask<StoreBuffer?> ServeSmallRead(
        StoreBuffer buffer,
        Memory<byte> memory,
        int count,
        List<ExtentRead> stored,
        Onode onode
    )
    {
        DiskRing? ring = DiskRing.Current;
        bool usesPageCache =
            ring is null || _consecutiveMisses < MissThreshold || _consecutiveMisses % ProbeInterval == 0;
        if (usesPageCache && TryReadFromPageCache(buffer, memory.Span, count, stored, onode))
        {
            _consecutiveMisses = 0;
            return new ValueTask<StoreBuffer?>(buffer);
        }

        _consecutiveMisses++;
        return new ValueTask<StoreBuffer?>(
            ring is not null && RingRead.CanSubmit(ring, stored) && TryRegisterRingRead()
                ? ReadViaRing(
                    ring,
                    buffer,
                    memory,
                    count,
                    stored,
                    onode,
                    usesPageCache ? PageCacheMode.Fill : PageCacheMode.Bypass
                )
                : ReadOnThreadPool(buffer, memory, count, stored, CacheMode.Random, onode)
        );
    }

    private Task<StoreBuffer?> ReadViaRing(
        DiskRing ring,
        StoreBuffer buffer,
        Memory<byte> memory,
        int count,
        List<ExtentRead> stored,
        Onode onode,
        PageCacheMode pageCache
    )
    {
        var done = new TaskCompletionSource<StoreBuffer?>();
        new RingRead(_engine.Buffers, _disk, memory, new ReadContext(onode, pageCache, _cache), succeeded =>
        {
            if (succeeded)
            {
                AttachChecksums(buffer, count, stored);
                UnpinSegments(stored);
                SetResult(done, buffer);
            }
            else
            {
                ReadOnThreadPool(buffer, memory, count, stored, CacheMode.Random, onode)
                    .ContinueWith(done.SetFromTask, TaskScheduler.Default);
            }

            OnReadCompleted();
        }).Begin(ring, stored);
        return done.Task;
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

    /// <returns>False if the store is closing and would not wait for the read.</returns>
    private bool TryRegisterRingRead()
    {
        using (_engine.StoreLock.Enter())
        {
            _engine.ReadsInFlight += _isStopping ? 0 : 1;
            return !_isStopping;
        }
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
        return (
            new StoreBuffer(array, start, count, _engine.ReadBufferPool.Return),
            array.AsMemory(start, array.Length - IBlockFile.BlockSize)
        );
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
        else if (count > 0 && _maxWindow >= ReadaheadState.MinWindow)
        {
            onode.Readahead ??= new ReadaheadState(_maxWindow);
        }

        return onode.Readahead;
    }

    /// <summary>Starts reading the stream's next window, if necessary.</summary>
    private void ReadAhead(Onode onode, ReadaheadState stream)
    {
        (ulong from, ulong to) = _isStopping ? default : stream.Advance(onode.LastReadEnd, onode.Size);
        if (to > from && FindUncachedExtents(onode, from, to) is { } wanted)
        {
            AdjustPinCounts(wanted, +1);
            _engine.ReadsInFlight++;
            stream.Pending = Task.Run(() => FillCache(wanted, onode), CancellationToken.None);
        }
    }

    /// <summary>Returns the parts of a range that are only on disk.</summary>
    private List<ExtentRead>? FindUncachedExtents(Onode onode, ulong from, ulong to)
    {
        List<ExtentRead>? found = null;
        for (ulong at = from; at < to; )
        {
            int inChunk = (int)(at % ExtentLayout.ChunkBytes);
            int end = (int)Math.Min(ExtentLayout.ChunkBytes, (ulong)inChunk + to - at);
            Chunk? chunk = _engine.Catalog.ResolveChunk(onode, at, to);
            for (
                int i = chunk?.SeekExtent(inChunk) ?? 0;
                chunk is not null && i < chunk.Extents.Length && chunk.Extents[i].Offset < end;
                i++
            )
            {
                Extent extent = chunk
                    .Extents[i]
                    .Slice(Math.Max(chunk.Extents[i].Offset, inChunk), Math.Min(chunk.Extents[i].End, end));
                if (extent.IsStored && !IsInMemory(extent))
                {
                    (found ??= []).Add(CreateDiskRead(extent, 0));
                }
            }

            at += (ulong)(end - inChunk);
        }

        return found;
    }

    /// <summary>
    /// Copies the data that is in memory, zero-fills holes, and returns the pieces that must be read from disk.
    /// </summary>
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
            CopyChunkFromMemory(chunk, inChunk, result.Slice(done, length), done, mode, ref fromDisk);
            done += length;
        }

        return fromDisk;
    }

    private void CopyChunkFromMemory(
        Chunk? chunk,
        int from,
        Span<byte> result,
        int target,
        CacheMode mode,
        ref List<ExtentRead>? fromDisk
    )
    {
        int at = from;
        int to = from + result.Length;
        for (
            int i = chunk?.SeekExtent(from) ?? 0;
            chunk is not null && i < chunk.Extents.Length && chunk.Extents[i].Offset < to;
            i++
        )
        {
            Extent extent = chunk
                .Extents[i]
                .Slice(Math.Max(chunk.Extents[i].Offset, from), Math.Min(chunk.Extents[i].End, to));
            result[(at - from)..(extent.Offset - from)].Clear();
            at = extent.End;
            Span<byte> part = result.Slice(extent.Offset - from, extent.Length);
            if (extent.IsStaged)
            {
                _engine.Staging.Get(extent.Write).Data.Slice(extent.Position, extent.Length).CopyTo(part);
            }
            else if (!TryCopyFromMemory(extent, part, mode))
            {
                (fromDisk ??= []).Add(CreateDiskRead(extent, target + extent.Offset - from));
            }
        }

        result[(at - from)..].Clear();
    }

    private ExtentRead CreateDiskRead(in Extent extent, int target) =>
        new(_engine.Segments[extent.Slot], _engine.Segments.GetFile(extent.Slot), extent, target);

    private bool TryCopyFromMemory(in Extent extent, Span<byte> part, CacheMode mode)
    {
        Segment segment = _engine.Segments[extent.Slot];
        if (FindPendingAppend(segment, extent) is { } pending)
        {
            pending.Bytes.Slice(extent.Position - pending.Position + extent.Skip, extent.Length).CopyTo(part);
            return true;
        }

        return mode != CacheMode.Bypass
            && (extent.Length <= MaxCachedReadBytes || mode == CacheMode.Sequential)
            && TryCopyFromCache(segment, extent, part, mode);
    }

    private bool TryCopyFromCache(Segment segment, in Extent extent, Span<byte> part, CacheMode mode)
    {
        int skip = extent.Skip;
        int position = extent.Position;
        for (int done = 0; done < part.Length; position += ExtentLayout.UnitBytes)
        {
            if (
                !_engine.Cache.TryGet(
                    new DataBlockKey(extent.Slot, segment.Generation, position),
                    mode != CacheMode.Sequential,
                    out ReadOnlySpan<byte> unit
                )
            )
            {
                return false;
            }

            int length = Math.Min(unit.Length - skip, part.Length - done);
            unit.Slice(skip, length).CopyTo(part[done..]);
            done += length;
            skip = 0;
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
            if (!_engine.Cache.Contains(new DataBlockKey(extent.Slot, segment.Generation, extent.Position + at)))
            {
                return false;
            }
        }

        return true;
    }

    private static PendingAppend? FindPendingAppend(Segment segment, in Extent extent)
    {
        foreach (PendingAppend pending in segment.Pending)
        {
            if (
                extent.Position >= pending.Position
                && extent.Position + extent.StoredLength <= pending.Position + pending.Length
            )
            {
                return pending;
            }
        }

        return null;
    }

    /// <summary>
    /// Completes the read synchronously if the data is in the kernel's page cache, which is faster than handing it to
    /// another thread.
    /// </summary>
    private bool TryReadFromPageCache(
        StoreBuffer buffer,
        Span<byte> memory,
        int count,
        List<ExtentRead> stored,
        Onode onode
    )
    {
        try
        {
            if (!_disk.Read(stored, memory, count, new ReadContext(onode, PageCacheMode.CachedOnly, _cache)))
            {
                return false;
            }
        }
        catch (ObjectCorruptException)
        {
            return false; // The copy on the disk may still be good.
        }

        AttachChecksums(buffer, count, stored);
        UnpinSegments(stored);
        return true;
    }

    /// <summary>
    /// Leaves the data of a large read in the kernel's page cache. This saves the sender two copies, and it need not
    /// touch the bytes.
    /// </summary>
    private bool TryDeferRead(StoreBuffer buffer, Memory<byte> memory, int count, List<ExtentRead> stored, Onode onode)
    {
        if (
            ExtentRead.GetChecksums(stored, count) is not { } checksums
            || count % ExtentLayout.UnitBytes != 0
            || DiskReader.FindCachedRanges(stored, memory.Span) is not { } ranges
        )
        {
            return false;
        }

        buffer.SetDeferredData(
            new DeferredRead(
                ranges,
                () => ReadFromDisk(stored, memory.Span, count, CacheMode.Random, onode),
                () => UnpinSegments(stored)
            ),
            checksums
        );
        return true;
    }

    // This is a separate method because its closure is an allocation, which reads from memory should not pay for.
    private Task<StoreBuffer?> ReadOnThreadPool(
        StoreBuffer buffer,
        Memory<byte> memory,
        int count,
        List<ExtentRead> stored,
        CacheMode mode,
        Onode onode
    )
    {
        using (_engine.StoreLock.Enter())
        {
            // The retry of a ring read is never rejected, since that read still counts as in flight.
            if (_isStopping && _engine.ReadsInFlight == 0)
            {
                buffer.Dispose();
                return Task.FromException<StoreBuffer?>(new StoreFailedException("the store is closed"));
            }

            _engine.ReadsInFlight++;
        }

        return Task.Run(() => CompleteRead(buffer, memory, count, stored, mode, onode), CancellationToken.None);
    }

    private StoreBuffer? CompleteRead(
        StoreBuffer buffer,
        Memory<byte> memory,
        int count,
        List<ExtentRead> stored,
        CacheMode mode,
        Onode onode
    )
    {
        try
        {
            ReadFromDisk(stored, memory.Span, count, mode, onode);
            AttachChecksums(buffer, count, stored);
            return buffer;
        }
        catch
        {
            buffer.Dispose();
            throw;
        }
        finally
        {
            UnpinSegments(stored);
            OnReadCompleted();
        }
    }

    private static void AttachChecksums(StoreBuffer buffer, int count, List<ExtentRead> stored)
    {
        if (count >= ReadBufferPool.MinBytes && ExtentRead.GetChecksums(stored, count) is { } checksums)
        {
            buffer.SetChecksums(checksums);
        }
    }

    private void ReadFromDisk(List<ExtentRead> stored, Span<byte> memory, int count, CacheMode mode, Onode onode)
    {
        bool isLarge = count > MaxCachedReadBytes;
        PageCacheMode pageCache =
            mode != CacheMode.Random ? PageCacheMode.Bypass
            : !isLarge ? PageCacheMode.Fill
            : onode.IsInPageCache ? PageCacheMode.PreferCached
            : Random.Shared.Next(LargeReadCacheInterval) == 0 ? PageCacheMode.Fill
            : PageCacheMode.Bypass;
        VerifiedUnitCallback? cache = mode == CacheMode.Bypass || isLarge ? null : _cache;
        if (pageCache != PageCacheMode.Bypass)
        {
            try
            {
                onode.IsInPageCache = _disk.Read(stored, memory, count, new ReadContext(onode, pageCache, cache));
                return;
            }
            catch (ObjectCorruptException)
            {
                // The cached page may be corrupt while the data on disk is intact.
                onode.IsInPageCache = false;
                stored.ForEach(static piece =>
                    piece.File.InvalidateCache(piece.Extent.Position, piece.Extent.StoredLength)
                );
            }
        }

        _disk.Read(stored, memory, count, new ReadContext(onode, PageCacheMode.Bypass, cache));
    }

    private void FillCache(List<ExtentRead> pieces, Onode onode)
    {
        try
        {
            _disk.Read(pieces, default, 0, new ReadContext(onode, PageCacheMode.Bypass, _cache));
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

    private void OnReadCompleted()
    {
        using (_engine.StoreLock.Enter())
        {
            if (--_engine.ReadsInFlight == 0 && _isStopping)
            {
                _drained.SetResult();
            }
        }
    }

    /// <summary>Adds a verified unit to the cache. The segment is pinned, so the data still matches the key.</summary>
    private void AddToCache(ExtentRead piece, int position, ReadOnlySpan<byte> unit)
    {
        using (_engine.StoreLock.Enter())
        {
            _engine.Cache.Add(new DataBlockKey(piece.Extent.Slot, piece.Segment.Generation, position), unit);
        }
    }

    private void UnpinSegments(List<ExtentRead> pieces)
    {
        using (_engine.StoreLock.Enter())
        {
            AdjustPinCounts(pieces, -1);
        }
    }

    private static void AdjustPinCounts(List<ExtentRead>? pieces, int count)
    {
        foreach (ExtentRead piece in pieces ?? [])
        {
            piece.Segment.Pins += count;
        }
    }
}
