using System.Buffers;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Rings;
using Cairn.Store.Segments;

namespace Cairn.Store.Reading;

/// <summary>Serves reads. Data in memory is copied under the store's lock, and the rest is read from the disk without the lock.</summary>
internal sealed class ObjectReader
{
    /// <summary>
    /// Smaller reads stay in the store's cache, larger ones, which would take many others' room, in the kernel's: one in
    /// <see cref="LargeReadsPerCached"/>.
    /// </summary>
    private const int CachedReadBytesMax = 64 << 10;

    /// <summary>This way data that is read often is cached soon, and a large one-time scan costs little.</summary>
    /// <remarks>Source: Qureshi et al., Adaptive Insertion Policies for High Performance Caching (2007), bimodal insertion.</remarks>
    private const int LargeReadsPerCached = 4;

    /// <summary>Larger reads get no readahead, since they are efficient by themselves.</summary>
    private const int SequentialReadBytesMax = 256 << 10;

    /// <summary>
    /// After so many misses the page cache is asked first only once in <see cref="MissesPerLook"/> reads. A look that fails sends its block
    /// to the disk alone, where a ring would send many together. A ring finds cached blocks too, only a little later.
    /// </summary>
    private const int MissesTolerated = 4;

    private const int MissesPerLook = 16;

    private readonly EngineContext _engine;
    private readonly DiskReader _disk;
    private readonly VerifiedUnit _cache;
    private readonly int _windowMax;
    private readonly TaskCompletionSource _drained = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>How many small reads in a row were not seen to be in the page cache. It is a hint, so threads may race for it.</summary>
    private uint _missesInRow;
    private bool _isStopping;

    public ObjectReader(EngineContext engine)
    {
        _engine = engine;
        _disk = new DiskReader(engine.Buffers);
        _cache = Cache;
        _windowMax = (int)Math.Min(engine.Options.ReadaheadBytesMax, engine.Options.CacheBytesMax / 16);
    }

    public LatencyMeter DiskLatency => _disk.Latency;

    public ValueTask<StoreBuffer?> ReadAsync(
        PgId pg, ObjectId id, ulong offset, int length, UseOfCache use, CancellationToken cancellationToken)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        cancellationToken.ThrowIfCancellationRequested();
        return Read(pg, id, offset, length, use, isRepeated: false);
    }

    /// <summary>Completes when no read uses the store's memory any more.</summary>
    public Task StopAsync()
    {
        lock (_engine.Gate)
        {
            _isStopping = true;
            return _engine.ReadsUnderWay == 0 ? Task.CompletedTask : _drained.Task;
        }
    }

    /// <param name="isRepeated">Whether this is the retry after waiting for a readahead.</param>
    private ValueTask<StoreBuffer?> Read(PgId pg, ObjectId id, ulong offset, int length, UseOfCache use, bool isRepeated)
    {
        StoreBuffer buffer;
        Memory<byte> room;
        List<StoredRead>? fromDisk;
        Task? ahead = null;
        Onode? onode;
        int count;
        bool isToSend = use == UseOfCache.RandomToSend;
        use = isToSend ? UseOfCache.Random : use;
        using (_engine.Gate.Enter())
        {
            _engine.ThrowIfFailed();
            Collection? collection = _engine.Catalog.Find(pg);
            onode = collection is null ? null : _engine.Catalog.Find(collection, id);
            if (onode is null)
            {
                return new ValueTask<StoreBuffer?>((StoreBuffer?)null);
            }

            count = offset >= onode.Size ? 0 : (int)Math.Min((ulong)length, onode.Size - offset);
            (buffer, room) = Rent(count);
            ReadStream? stream = use == UseOfCache.None || count > SequentialReadBytesMax ? null
                : isRepeated ? onode.Stream : Follow(onode, offset, count);
            use = stream is not null ? UseOfCache.Sequential : use;
            fromDisk = Gather(onode, offset, room.Span[..count], use);
            if (fromDisk is not null && !isRepeated && stream?.IsUnderWay(offset, offset + (ulong)count) == true)
            {
                ahead = stream.UnderWay;
            }

            if (stream is not null)
            {
                ReadAhead(onode, stream);
            }

            _engine.Catalog.Trim();
            _engine.WasReadFromDisk |= fromDisk is not null;
            Pin(ahead is null ? fromDisk : null, +1);
        }

        if (ahead is not null)
        {
            buffer.Dispose();
            return ReadBehindAsync(ahead, pg, id, offset, length, use);
        }

        if (fromDisk is not null && use == UseOfCache.Random && count <= CachedReadBytesMax)
        {
            return FinishSmall(buffer, room, count, fromDisk, onode);
        }

        return fromDisk is null
            || (isToSend && count > CachedReadBytesMax && onode.IsInPageCache && TryLeave(buffer, room, count, fromDisk, onode))
            ? new ValueTask<StoreBuffer?>(buffer)
            : new ValueTask<StoreBuffer?>(FinishLater(buffer, room, count, fromDisk, use, onode));
    }

    /// <summary>
    /// Serves a small read from the kernel's page cache, or else from the disk. It uses the caller's ring if there is one.
    /// </summary>
    private ValueTask<StoreBuffer?> FinishSmall(StoreBuffer buffer, Memory<byte> room, int count, List<StoredRead> stored, Onode onode)
    {
        DiskRing? ring = DiskRing.Current;
        if (ring is null || _missesInRow < MissesTolerated || _missesInRow % MissesPerLook == 0)
        {
            if (TryFinish(buffer, room.Span, count, stored, onode))
            {
                _missesInRow = 0;
                return new ValueTask<StoreBuffer?>(buffer);
            }
        }

        _missesInRow++;
        return new ValueTask<StoreBuffer?>(ring is not null && RingRead.Fits(ring, stored) && TryBeginOnRing()
            ? FinishOnRing(ring, buffer, room, count, stored, onode)
            : FinishLater(buffer, room, count, stored, UseOfCache.Random, onode));
    }

    private Task<StoreBuffer?> FinishOnRing(
        DiskRing ring, StoreBuffer buffer, Memory<byte> room, int count, List<StoredRead> stored, Onode onode)
    {
        var done = new TaskCompletionSource<StoreBuffer?>();
        new RingRead(_engine.Buffers, _disk, room, new ReadManner(onode, PageCacheUse.Fill, _cache), isRead =>
        {
            if (isRead)
            {
                TellSums(buffer, count, stored);
                Unpin(stored);
                Complete(done, buffer);
            }
            else
            {
                FinishLater(buffer, room, count, stored, UseOfCache.Random, onode).ContinueWith(done.SetFromTask, TaskScheduler.Default);
            }

            Ended();
        }).Begin(ring, stored);
        return done.Task;
    }

    private void Complete(TaskCompletionSource<StoreBuffer?> done, StoreBuffer buffer)
    {
        if (Monitor.IsEntered(_engine.Gate))
        {
            // The loop waits for room in the store, and attends to its ring meanwhile. The reader's code must not run under that lock.
            ThreadPool.UnsafeQueueUserWorkItem(static read => read.done.SetResult(read.buffer), (done, buffer), preferLocal: false);
        }
        else
        {
            done.SetResult(buffer);
        }
    }

    /// <returns>False if the store is being closed, and would not wait for the read.</returns>
    private bool TryBeginOnRing()
    {
        using (_engine.Gate.Enter())
        {
            _engine.ReadsUnderWay += _isStopping ? 0 : 1;
            return !_isStopping;
        }
    }

    /// <returns>A buffer, and its memory including the spare room after it.</returns>
    private (StoreBuffer Buffer, Memory<byte> Room) Rent(int count)
    {
        if (count < ReadBuffers.BytesMin)
        {
            byte[] small = ArrayPool<byte>.Shared.Rent(count);
            return (new StoreBuffer(small, 0, count, static a => ArrayPool<byte>.Shared.Return(a)), small);
        }

        (byte[] array, int start) = _engine.ReadArrays.Rent(count);
        return (
            new StoreBuffer(array, start, count, _engine.ReadArrays.Return, _engine.ReadArrays.Forget),
            array.AsMemory(start, array.Length - IBlockFile.BlockSize));
    }

    private async ValueTask<StoreBuffer?> ReadBehindAsync(Task ahead, PgId pg, ObjectId id, ulong offset, int length, UseOfCache use)
    {
        await ahead;
        return await Read(pg, id, offset, length, use, isRepeated: true);
    }

    /// <returns>The sequential stream that the read belongs to, or null if it does not continue an earlier read.</returns>
    private ReadStream? Follow(Onode onode, ulong offset, int count)
    {
        bool isSequential = offset == onode.ReadTo;
        onode.ReadTo = offset + (ulong)count;
        if (!isSequential)
        {
            onode.Stream = null;
        }
        else if (count > 0 && _windowMax >= ReadStream.WindowMin)
        {
            onode.Stream ??= new ReadStream(_windowMax);
        }

        return onode.Stream;
    }

    /// <summary>Starts to read what the stream will want next, if it is time to.</summary>
    private void ReadAhead(Onode onode, ReadStream stream)
    {
        (ulong from, ulong to) = _isStopping ? default : stream.Advance(onode.ReadTo, onode.Size);
        if (to > from && Stored(onode, from, to) is { } wanted)
        {
            Pin(wanted, +1);
            _engine.ReadsUnderWay++;
            stream.UnderWay = Task.Run(() => FillCache(wanted, onode), CancellationToken.None);
        }
    }

    /// <summary>The parts of a range that are only on the disk.</summary>
    private List<StoredRead>? Stored(Onode onode, ulong from, ulong to)
    {
        List<StoredRead>? found = null;
        for (ulong at = from; at < to;)
        {
            int inChunk = (int)(at % ExtentLayout.ChunkBytes);
            int end = (int)Math.Min(ExtentLayout.ChunkBytes, (ulong)inChunk + to - at);
            Chunk? chunk = _engine.Catalog.ShowChunk(onode, (uint)(at / ExtentLayout.ChunkBytes));
            for (int i = chunk?.FirstEndingAfter(inChunk) ?? 0;
                chunk is not null && i < chunk.Extents.Length && chunk.Extents[i].Offset < end;
                i++)
            {
                Extent extent = chunk.Extents[i].Slice(Math.Max(chunk.Extents[i].Offset, inChunk), Math.Min(chunk.Extents[i].End, end));
                if (extent.IsStored && !IsInMemory(extent))
                {
                    (found ??= []).Add(ReadOf(extent, 0));
                }
            }

            at += (ulong)(end - inChunk);
        }

        return found;
    }

    /// <summary>Copies what memory has, zeroes holes, and returns what is left to read.</summary>
    private List<StoredRead>? Gather(Onode onode, ulong offset, Span<byte> result, UseOfCache use)
    {
        List<StoredRead>? fromDisk = null;
        int done = 0;
        while (done < result.Length)
        {
            ulong at = offset + (ulong)done;
            int inChunk = (int)(at % ExtentLayout.ChunkBytes);
            int length = Math.Min(result.Length - done, ExtentLayout.ChunkBytes - inChunk);
            Chunk? chunk = _engine.Catalog.ShowChunk(onode, (uint)(at / ExtentLayout.ChunkBytes));
            GatherChunk(chunk, inChunk, result.Slice(done, length), done, use, ref fromDisk);
            done += length;
        }

        return fromDisk;
    }

    private void GatherChunk(Chunk? chunk, int from, Span<byte> result, int target, UseOfCache use, ref List<StoredRead>? fromDisk)
    {
        int at = from;
        int to = from + result.Length;
        for (int i = chunk?.FirstEndingAfter(from) ?? 0; chunk is not null && i < chunk.Extents.Length && chunk.Extents[i].Offset < to; i++)
        {
            Extent extent = chunk.Extents[i].Slice(Math.Max(chunk.Extents[i].Offset, from), Math.Min(chunk.Extents[i].End, to));
            result[(at - from)..(extent.Offset - from)].Clear();
            at = extent.End;
            Span<byte> part = result.Slice(extent.Offset - from, extent.Length);
            if (extent.IsStaged)
            {
                _engine.Staging.Get(extent.Write).Data.Slice(extent.Position, extent.Length).CopyTo(part);
            }
            else if (!TryFromMemory(extent, part, use))
            {
                (fromDisk ??= []).Add(ReadOf(extent, target + extent.Offset - from));
            }
        }

        result[(at - from)..].Clear();
    }

    private StoredRead ReadOf(in Extent extent, int target) =>
        new(_engine.Segments[extent.Slot], _engine.Segments.FileOf(extent.Slot), extent, target);

    private bool TryFromMemory(in Extent extent, Span<byte> part, UseOfCache use)
    {
        Segment segment = _engine.Segments[extent.Slot];
        if (PendingFor(segment, extent) is { } pending)
        {
            pending.Bytes.Slice(extent.Position - pending.Position + extent.Skip, extent.Length).CopyTo(part);
            return true;
        }

        return use != UseOfCache.None && (extent.Length <= CachedReadBytesMax || use == UseOfCache.Sequential)
            && TryFromCache(segment, extent, part, use);
    }

    private bool TryFromCache(Segment segment, in Extent extent, Span<byte> part, UseOfCache use)
    {
        int skip = extent.Skip;
        int position = extent.Position;
        for (int done = 0; done < part.Length; position += ExtentLayout.UnitBytes)
        {
            if (!_engine.Cache.TryGet(
                new UnitKey(extent.Slot, segment.Generation, position), use != UseOfCache.Sequential, out ReadOnlySpan<byte> unit))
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
        if (PendingFor(segment, extent) is not null)
        {
            return true;
        }

        for (int at = 0; at < extent.StoredLength; at += ExtentLayout.UnitBytes)
        {
            if (!_engine.Cache.Contains(new UnitKey(extent.Slot, segment.Generation, extent.Position + at)))
            {
                return false;
            }
        }

        return true;
    }

    private static PendingAppend? PendingFor(Segment segment, in Extent extent)
    {
        foreach (PendingAppend pending in segment.Pending)
        {
            if (extent.Position >= pending.Position && extent.Position + extent.StoredLength <= pending.Position + pending.Length)
            {
                return pending;
            }
        }

        return null;
    }

    /// <summary>
    /// Finishes the read at once if the kernel's page cache has the data. That is faster than handing it to another thread.
    /// </summary>
    private bool TryFinish(StoreBuffer buffer, Span<byte> room, int count, List<StoredRead> stored, Onode onode)
    {
        try
        {
            if (!_disk.Read(stored, room, count, new ReadManner(onode, PageCacheUse.Only, _cache)))
            {
                return false;
            }
        }
        catch (ObjectCorruptException)
        {
            return false; // The copy on the disk may still be good.
        }

        TellSums(buffer, count, stored);
        Unpin(stored);
        return true;
    }

    /// <summary>Leaves large data in the kernel's page cache. The sender then saves two copies, and need not read the bytes.</summary>
    private bool TryLeave(StoreBuffer buffer, Memory<byte> room, int count, List<StoredRead> stored, Onode onode)
    {
        if (StoredRead.SumsOf(stored, count) is not { } sums || count % ExtentLayout.UnitBytes != 0
            || DiskReader.Locate(stored, room.Span) is not { } ranges)
        {
            return false;
        }

        buffer.KnowWhere(
            new UnreadBytes(ranges, () => ReadStored(stored, room.Span, count, UseOfCache.Random, onode), () => Unpin(stored)), sums);
        return true;
    }

    // This is a separate method because its closure is an allocation, which reads from memory should not pay for.
    private Task<StoreBuffer?> FinishLater(
        StoreBuffer buffer, Memory<byte> room, int count, List<StoredRead> stored, UseOfCache use, Onode onode)
    {
        using (_engine.Gate.Enter())
        {
            // The retry of a ring's read is never refused, since that read still counts.
            if (_isStopping && _engine.ReadsUnderWay == 0)
            {
                buffer.Dispose();
                return Task.FromException<StoreBuffer?>(new StoreFailedException("the store was closed"));
            }

            _engine.ReadsUnderWay++;
        }

        return Task.Run(() => Finish(buffer, room, count, stored, use, onode), CancellationToken.None);
    }

    private StoreBuffer? Finish(StoreBuffer buffer, Memory<byte> room, int count, List<StoredRead> stored, UseOfCache use, Onode onode)
    {
        try
        {
            ReadStored(stored, room.Span, count, use, onode);
            TellSums(buffer, count, stored);
            return buffer;
        }
        catch
        {
            buffer.Dispose();
            throw;
        }
        finally
        {
            Unpin(stored);
            Ended();
        }
    }

    private static void TellSums(StoreBuffer buffer, int count, List<StoredRead> stored)
    {
        if (count >= ReadBuffers.BytesMin && StoredRead.SumsOf(stored, count) is { } sums)
        {
            buffer.KnowSums(sums);
        }
    }

    private void ReadStored(List<StoredRead> stored, Span<byte> room, int count, UseOfCache use, Onode onode)
    {
        bool isLarge = count > CachedReadBytesMax;
        PageCacheUse pageCache = use != UseOfCache.Random ? PageCacheUse.None
            : !isLarge ? PageCacheUse.Fill
            : onode.IsInPageCache ? PageCacheUse.Take
            : Random.Shared.Next(LargeReadsPerCached) == 0 ? PageCacheUse.Fill : PageCacheUse.None;
        VerifiedUnit? cache = use == UseOfCache.None || isLarge ? null : _cache;
        if (pageCache != PageCacheUse.None)
        {
            try
            {
                onode.IsInPageCache = _disk.Read(stored, room, count, new ReadManner(onode, pageCache, cache));
                return;
            }
            catch (ObjectCorruptException)
            {
                // The page cache may be wrong where the disk is right.
                onode.IsInPageCache = false;
                stored.ForEach(static piece => piece.File.ForgetCached(piece.Extent.Position, piece.Extent.StoredLength));
            }
        }

        _disk.Read(stored, room, count, new ReadManner(onode, PageCacheUse.None, cache));
    }

    private void FillCache(List<StoredRead> pieces, Onode onode)
    {
        try
        {
            _disk.Read(pieces, default, 0, new ReadManner(onode, PageCacheUse.None, _cache));
        }
        catch (ObjectCorruptException)
        {
            // The bad unit is not cached, so a later read of it gets the error.
        }
        finally
        {
            Unpin(pieces);
            Ended();
        }
    }

    private void Ended()
    {
        using (_engine.Gate.Enter())
        {
            if (--_engine.ReadsUnderWay == 0 && _isStopping)
            {
                _drained.SetResult();
            }
        }
    }

    /// <summary>The segment is pinned, so the data still matches the key.</summary>
    private void Cache(StoredRead piece, int position, ReadOnlySpan<byte> unit)
    {
        using (_engine.Gate.Enter())
        {
            _engine.Cache.Add(new UnitKey(piece.Extent.Slot, piece.Segment.Generation, position), unit);
        }
    }

    private void Unpin(List<StoredRead> pieces)
    {
        using (_engine.Gate.Enter())
        {
            Pin(pieces, -1);
        }
    }

    private static void Pin(List<StoredRead>? pieces, int count)
    {
        foreach (StoredRead piece in pieces ?? [])
        {
            piece.Segment.Pins += count;
        }
    }
}
