using System.Buffers;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Transactions;

namespace Cairn.Store.Reading;

/// <summary>
/// Serves reads in two phases. Under the store's lock, a read finds its object, copies the data that is in memory
/// (<see cref="InMemoryReader"/>), starts any readahead (<see cref="ReadaheadScheduler"/>), and pins the segments that
/// have the rest (<see cref="DiskReadTracker"/>). It then reads the rest from the disk without the lock
/// (<see cref="StoredDataReader"/>).
/// </summary>
internal sealed class ObjectReader
{
    private readonly EngineContext _engine;
    private readonly DiskReadTracker _tracker;
    private readonly InMemoryReader _memory;
    private readonly StoredDataReader _stored;
    private readonly ReadaheadScheduler _readahead;

    public ObjectReader(EngineContext engine)
    {
        _engine = engine;
        _tracker = new DiskReadTracker(engine);
        _memory = new InMemoryReader(engine);
        _stored = new StoredDataReader(engine, _tracker);
        _readahead = new ReadaheadScheduler(engine, _tracker, _memory, _stored);
    }

    public LatencyMeter DiskLatency => _stored.DiskLatency;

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

    /// <summary>Completes when no read is using the store's memory.</summary>
    public Task StopAsync() => _tracker.StopAsync();

    /// <summary>
    /// Serves a read. Under the lock, it copies the data that is in memory. The rest comes from a readahead that is
    /// already in flight, after which the read is retried, or else from the disk.
    /// </summary>
    /// <param name="isRetry">Whether this is the retry after waiting for a readahead.</param>
    private ValueTask<StoreBuffer?> Read(PgId pg, ObjectId id, ulong offset, int length, CacheMode mode, bool isRetry)
    {
        // A read for sending differs from a random read only in how the data on disk is delivered.
        bool isForSend = mode == CacheMode.RandomForSend;
        CacheMode cacheMode = isForSend ? CacheMode.Random : mode;

        StartedRead read;
        using (_engine.StoreLock.Enter())
        {
            Onode? onode = FindObject(pg, id, offset, length);
            if (onode is null)
            {
                return ValueTask.FromResult<StoreBuffer?>(null);
            }

            read = StartRead(onode, offset, length, cacheMode, isRetry);
        }

        if (read.Next == NextStep.ReturnBuffer)
        {
            return new ValueTask<StoreBuffer?>(read.Buffer);
        }

        if (read.Next == NextStep.ReportLoss)
        {
            read.Buffer.Dispose();
            string message = $"{id}: the {length} bytes at offset {offset} include data that could not be rebuilt";
            return ValueTask.FromException<StoreBuffer?>(new ObjectCorruptException(message));
        }

        if (read.Next == NextStep.AwaitReadahead)
        {
            // The retry starts over with a new buffer, and does not wait for a readahead again.
            read.Buffer.Dispose();
            return ReadAfterReadaheadAsync(read.Readahead!, pg, id, offset, length, read.Mode);
        }

        // The disk read takes over the buffer. read.Mode is cacheMode, or Sequential if the read continues a stream.
        return _stored.FinishRead(read.DiskRead, read.Mode, isForSend);
    }

    /// <summary>
    /// Copies the data that is in memory to a new buffer, and decides how the read gets the rest. The caller holds the
    /// lock, and owns the buffer afterward.
    /// </summary>
    /// <param name="isRetry">Whether the read has already waited for a readahead, which it does at most once.</param>
    private StartedRead StartRead(Onode onode, ulong offset, int length, CacheMode requestedMode, bool isRetry)
    {
        int count = (int)Math.Min((ulong)length, onode.GetBytesAfter(offset));
        (StoreBuffer buffer, Memory<byte> memory) = RentBuffer(count);

        // A read belongs to a stream if it continues the previous read of the object. Only a stream is read ahead.
        ReadaheadState? stream = TrackStream(onode, offset, count, requestedMode, isRetry);
        CacheMode mode = stream is null ? requestedMode : CacheMode.Sequential;

        // The missing pieces are those that are only on disk. The list is null if everything was in memory.
        Span<byte> result = memory.Span[..count];
        bool isReadable = _memory.TryCopyFromMemory(onode, offset, result, mode, out List<ExtentRead>? missingPieces);
        if (!isReadable)
        {
            return new StartedRead(NextStep.ReportLoss, buffer, mode);
        }

        Task? readaheadToAwait = null;
        if (stream is not null)
        {
            // This starts the next readahead if it is due, and returns an earlier one that is fetching this data.
            bool mayWait = missingPieces is not null && !isRetry;
            readaheadToAwait = ContinueReadahead(onode, stream, offset, count, mayWait);
        }

        _engine.Catalog.TrimCache();

        if (missingPieces is null)
        {
            return new StartedRead(NextStep.ReturnBuffer, buffer, mode);
        }

        // The flag shows the maintenance loop that a read has missed the cache.
        _engine.WasReadFromDisk = true;
        if (readaheadToAwait is not null)
        {
            return new StartedRead(NextStep.AwaitReadahead, buffer, mode, Readahead: readaheadToAwait);
        }

        // The segments (data files) must not be reused while they are read without the lock.
        DiskReadTracker.PinSegments(missingPieces);
        PendingRead diskRead = new(
            onode,
            buffer,
            memory,
            count,
            missingPieces,
            MayBeRepeated: offset < onode.DiskReadEnd
        );
        onode.DiskReadEnd = Math.Max(onode.DiskReadEnd, offset + (ulong)count);
        return new StartedRead(NextStep.ReadDisk, buffer, mode, DiskRead: diskRead);
    }

    /// <summary>Starts the next readahead of a sequential stream if one is needed. The caller holds the lock.</summary>
    /// <returns>The earlier readahead if it is already fetching this read's data and the read may wait.</returns>
    private Task? ContinueReadahead(Onode onode, ReadaheadState stream, ulong offset, int count, bool mayWait)
    {
        bool shouldWait = mayWait && stream.IsInFlight(offset, offset + (ulong)count);
        Task? earlierReadahead = shouldWait ? stream.Pending : null;
        _readahead.ReadAhead(onode, stream);
        return earlierReadahead;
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
        _readahead.PrefetchWindow(onode, offset, length);
        return onode;
    }

    /// <summary>
    /// Records a read in its object's readahead state, unless it is large, bypasses the cache, or is a retry.
    /// </summary>
    /// <returns>The sequential stream that a read belongs to, or null if the read gets no readahead.</returns>
    private ReadaheadState? TrackStream(Onode onode, ulong offset, int count, CacheMode mode, bool isRetry)
    {
        if (mode == CacheMode.Bypass || count > ReadaheadScheduler.MaxSequentialReadBytes)
        {
            return null;
        }

        // The first attempt has already recorded the read. Recorded again, it would not look sequential.
        if (isRetry)
        {
            return onode.Readahead;
        }

        return _readahead.TrackSequentialRead(onode, offset, count);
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

    /// <summary>What a read does after it has released the lock.</summary>
    private enum NextStep
    {
        ReturnBuffer,
        ReportLoss,
        AwaitReadahead,
        ReadDisk,
    }

    /// <summary>A read whose buffer has the data that was in memory.</summary>
    /// <param name="Readahead">Set only for <see cref="NextStep.AwaitReadahead"/>.</param>
    /// <param name="DiskRead">Set only for <see cref="NextStep.ReadDisk"/>.</param>
    private readonly record struct StartedRead(
        NextStep Next,
        StoreBuffer Buffer,
        CacheMode Mode,
        Task? Readahead = null,
        PendingRead DiskRead = default
    );
}
