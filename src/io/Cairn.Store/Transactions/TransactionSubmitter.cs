using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Store.Commit;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Rings;
using Cairn.Store.Segments;
using Cairn.Store.Staging;

namespace Cairn.Store.Transactions;

/// <summary>
/// Submits transactions: throttles the caller, allocates space for the data, applies the transaction in memory, and queues it for commit.
/// </summary>
internal sealed class TransactionSubmitter(EngineContext engine, CommitQueue commits, Action needsMaintenance)
{
    /// <summary>The number of cleaning rounds without progress after which a waiting submitter fails because the store is full.</summary>
    private const int MaxRoundsWithoutProgress = 3;

    /// <summary>
    /// The maximum size of a transaction's metadata. This is several times the most that a PG may write in one transaction: its entire log
    /// and as many missing objects, all with the longest names.
    /// </summary>
    private const int MaxHeaderBytes = 64 << 20;

    private readonly InPlaceDestager _inPlaceDestager = new(engine);
    private readonly TransactionPreparer _preparer = new(engine.Options, commits.MaxRecordBytes, engine.Buffers, engine.StagedBlobPool);

    /// <summary>The number of completed maintenance rounds. Guarded by the store's lock.</summary>
    public long MaintenanceRounds { get; set; }

    public void Submit(PgId pg, StoreTransaction transaction, ICommitSink sink, ulong token, bool shouldCache, bool more)
    {
        engine.ThrowIfFailed();
        PendingTransaction pending = commits.Pool.Rent();
        bool isAdmitted = false;
        try
        {
            pending.Initialize(pg, sink, token, shouldCache);
            _preparer.Prepare(transaction, pending);
            using (engine.StoreLock.Enter())
            {
                try
                {
                    WaitForAdmission(transaction, pending);
                    isAdmitted = true;
                    Apply(transaction, pending);
                    commits.Enqueue(pending, more);
                    _inPlaceDestager.DestageDurableWrites();
                }
                catch (Exception e) when (isAdmitted || e is not (ArgumentException or StoreFullException or InvariantException))
                {
                    // This is not a clean rejection. The transaction may be partially applied, or a segment's name may not be durable, so
                    // the store must fail before another thread acquires the lock.
                    engine.Fail(e);
                    throw;
                }
            }
        }
        finally
        {
            if (!isAdmitted)
            {
                commits.Pool.Return(pending);
            }
        }
    }

    /// <summary>Waits until the transaction can be admitted, and allocates space for its bulk data.</summary>
    private void WaitForAdmission(StoreTransaction transaction, PendingTransaction pending)
    {
        if (TryAdmit(transaction, pending))
        {
            return;
        }

        commits.KickBeforeBlocking();
        using EngineContext.WaitScope waitScope = engine.RegisterWaiter();
        long lastProgressRound = MaintenanceRounds;
        (long FreeBytes, long StagedBytes) before = default;
        while (!TryAdmit(transaction, pending))
        {
            // Measure progress in bytes, since a cleaning round may reclaim only part of a segment when the store is nearly full.
            if (before != (engine.Segments.FreeBytes, engine.Staging.Bytes) || commits.InFlight > 0)
            {
                before = (engine.Segments.FreeBytes, engine.Staging.Bytes);
                lastProgressRound = MaintenanceRounds;
            }
            else if (MaintenanceRounds - lastProgressRound > MaxRoundsWithoutProgress)
            {
                throw new StoreFullException("the store is full: no segment is free, and garbage collection cannot reclaim any space");
            }

            needsMaintenance();
            if (DiskRing.Current is { IsBusy: true } ring)
            {
                // Reads on this thread's ring pin their segments until their completions are handled.
                Monitor.Wait(engine.StoreLock, millisecondsTimeout: 1);
                ring.Poll(waitMs: 0);
            }
            else
            {
                Monitor.Wait(engine.StoreLock);
            }
        }
    }

    private bool TryAdmit(StoreTransaction transaction, PendingTransaction pending)
    {
        engine.ThrowIfFailed();
        TransactionValidator.Validate(pending.Pg, transaction, engine.Catalog);
        ThrowIfInsufficientSpace(transaction, pending);
        bool isThrottled = IsWalOutOfSpace
            || commits.InFlight >= engine.Options.MaxInFlightTransactions
            || commits.InFlight > 0 && commits.InFlightBytes + pending.BulkBytes > engine.Options.MaxInFlightBytes
            || pending.StagedBytes > 0 && engine.Staging.Count > 0
                && engine.Staging.MemoryBytes + pending.StagedBytes > engine.MaxStagedBytes
            || commits.WalBytes > 2 * engine.MaxWalBytes;
        return !isThrottled && TryAllocateExtents(pending);
    }

    private bool TryAllocateExtents(PendingTransaction pending)
    {
        pending.Placements.Clear();
        foreach (PreparedWrite write in pending.Writes)
        {
            if (write.Staged is { } blob)
            {
                pending.Placements.Add(new WriteDataLocation(blob, []));
                continue;
            }

            var pieces = new List<AllocatedExtent>(write.Pieces.Count);
            foreach (PreparedExtent piece in write.Pieces)
            {
                if (TryAllocate(piece.Length) is not { } location)
                {
                    return false;
                }

                pieces.Add(new AllocatedExtent(
                    piece.Chunk,
                    new Extent(piece.Offset, piece.Length, location.Segment.Slot, location.Position, 0, piece.Length, piece.Checksums)));
            }

            pending.Placements.Add(new WriteDataLocation(null, pieces));
        }

        return true;
    }

    private (Segment Segment, int Position)? TryAllocate(int bytes)
    {
        try
        {
            return engine.Segments.TryAllocate(AppendStream.Bulk, bytes);
        }
        catch (Devices.DiskFullException)
        {
            return null; // The slot count has been reduced. Cleaning may still reclaim some.
        }
    }

    private void ThrowIfInsufficientSpace(StoreTransaction transaction, PendingTransaction pending)
    {
        if (pending.Header.WrittenCount > MaxHeaderBytes)
        {
            throw new ArgumentException(
                $"transaction has {pending.Header.WrittenCount} bytes of metadata, which exceeds the WAL limit of {MaxHeaderBytes} bytes");
        }

        if (TransactionValidator.NeedsSpace(transaction))
        {
            if (AvailableBytes < transaction.DataBytes)
            {
                engine.Segments.RefreshAvailableSlots(); // Other processes may have freed space.
            }

            if (AvailableBytes < transaction.DataBytes)
            {
                throw new StoreFullException(
                    engine.IndexUsage >= 1 ? $"the DB device is full: the index uses {engine.Manifest.RunBytes} bytes"
                    : $"the store is full: {UsedBytes} of {SpaceLimit} bytes are used, and the write needs {transaction.DataBytes} more");
            }
        }
    }

    /// <summary>
    /// Whether the WAL has no next file because other processes have filled the file system. A checkpoint will free one if writers wait for
    /// it.
    /// </summary>
    private bool IsWalOutOfSpace =>
        !engine.WalFileManager.IsNextReady && engine.Segments is { IsLowOnSpace: true, HasNoSlotForWal: true } && commits.IsWalFileHalfFull;

    private long AvailableBytes => engine.IndexUsage >= 1 ? -1 : SpaceLimit - UsedBytes;

    /// <summary>
    /// The used portion of <see cref="SpaceLimit"/>. A store on two devices reports the usage of the fuller one, so that warnings are
    /// raised and writes are rejected before a checkpoint runs out of space.
    /// </summary>
    public long UsedBytes => Math.Max(
        engine.Segments.LiveBytes + engine.Staging.Bytes, engine.IndexUsage > 0 ? (long)(SpaceLimit * Math.Min(engine.IndexUsage, 1)) : 0);

    /// <summary>The maximum amount of data that the store accepts.</summary>
    public long SpaceLimit => Math.Max(
        0,
        (long)((engine.Segments.SlotCount - engine.Segments.SlotsForCleaning - engine.WalFileManager.SegmentsHeld - 3L)
            * engine.Segments.SegmentBytes * (1 - engine.Options.ReserveRatio))
        - (engine.MaxIndexBytes is null ? Math.Max(0, engine.Manifest.RunBytes - engine.Superblock.CapacityBytes / 32) : 0));

    private void Apply(StoreTransaction transaction, PendingTransaction pending)
    {
        pending.Sequence = ++engine.Sequence;
        for (int i = 0; i < pending.Writes.Count; i++)
        {
            if (pending.Writes[i].Staged is { } blob)
            {
                blob.Id = new StagedWriteId(pending.Sequence, i);
                blob.ShouldCache = pending.ShouldCache;
                blob.AddRef();
                engine.Staging.Add(blob);
            }
        }

        if (!pending.Bulk.IsEmpty)
        {
            BuildSegmentAppends(pending);
        }

        Wal.WalRecord.EncodeDataLocations(pending.Pg, pending.Placements, pending.RecordPrefix);
        new ByteWriter(pending.RecordPrefix).WriteVarUInt((ulong)pending.Header.WrittenCount);
        engine.Applier.Apply(pending.Pg, transaction, pending.Placements);
    }

    /// <summary>Builds the segment appends, coalescing pieces that are adjacent both in memory and in the segment.</summary>
    private void BuildSegmentAppends(PendingTransaction pending)
    {
        List<PendingAppend> appends = pending.Appends;
        for (int i = 0; i < pending.Writes.Count; i++)
        {
            for (int p = 0; p < pending.Writes[i].Pieces.Count; p++)
            {
                PreparedExtent piece = pending.Writes[i].Pieces[p];
                Extent extent = pending.Placements[i].Pieces[p].Extent;
                Segment segment = engine.Segments[extent.Slot];
                int length = Devices.AlignedBuffer.RoundUp(piece.Length);
                if (appends.Count > 0 && appends[^1] is var last
                    && ReferenceEquals(last.Segment, segment)
                    && last.Position + last.Length == extent.Position
                    && last.DataEnd == piece.DataOffset)
                {
                    last.Extend(length);
                }
                else
                {
                    appends.Add(new PendingAppend(segment, extent.Position, length, pending.Bulk, piece.DataOffset));
                }
            }
        }

        appends.ForEach(static a => a.Segment.Pending.Add(a));
    }
}
