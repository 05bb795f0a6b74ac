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
/// Submits transactions: throttles the caller, allocates space for the data, applies the transaction in memory, and
/// queues it for commit.
/// </summary>
internal sealed class TransactionSubmitter(EngineContext engine, CommitQueue commits, Action needsMaintenance)
{
    /// <summary>
    /// The number of cleaning rounds without progress after which a waiting submitter fails because the store is full.
    /// </summary>
    private const int MaxRoundsWithoutProgress = 3;

    /// <summary>
    /// The maximum size of a transaction's metadata. This is several times the most that a PG may write in one
    /// transaction: its entire log and as many missing objects, all with the longest names.
    /// </summary>
    private const int MaxHeaderBytes = 64 << 20;

    /// <summary>The size of the record of a chunk that has been overwritten in 4 KiB pieces.</summary>
    private const int ChunkRecordBytes = 600;

    private readonly InPlaceDestager _inPlaceDestager = new(engine);
    private readonly TransactionPreparer _preparer = new(
        engine.Options,
        commits.MaxRecordBytes,
        engine.Buffers,
        engine.StagedBlobPool
    );

    /// <summary>The number of completed maintenance rounds. Guarded by the store's lock.</summary>
    public long MaintenanceRounds { get; set; }

    public void Submit(
        PgId pg,
        StoreTransaction transaction,
        ICommitSink sink,
        ulong token,
        bool shouldCache,
        bool more
    )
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
                    Prefetch(transaction, pending);
                    WaitForAdmission(transaction, pending);
                    isAdmitted = true;
                    Apply(transaction, pending);
                    commits.Enqueue(pending, more);
                    _inPlaceDestager.DestageDurableWrites();
                }
                catch (Exception e)
                    when (isAdmitted || e is not (ArgumentException or StoreFullException or InvariantException))
                {
                    // This is not a clean rejection. The transaction may be partially applied, or a segment's name may
                    // not be durable, so the store must fail before another thread acquires the lock.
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

    private void Prefetch(StoreTransaction transaction, PendingTransaction pending) =>
        engine.IndexReader.Query((engine.Catalog, pending.Pg, transaction), static s =>
            TransactionPrefetcher.Prefetch(s.Catalog, s.Pg, s.transaction)
        );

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
            // Measure progress in bytes, since a cleaning round may reclaim only part of a segment when the store is
            // nearly full.
            if (before != (engine.Segments.FreeBytes, engine.Staging.Bytes) || commits.InFlight > 0)
            {
                before = (engine.Segments.FreeBytes, engine.Staging.Bytes);
                lastProgressRound = MaintenanceRounds;
            }
            else if (MaintenanceRounds - lastProgressRound > MaxRoundsWithoutProgress)
            {
                throw new StoreFullException(
                    "the store is full: no segment is free, and garbage collection cannot reclaim any space"
                );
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

            Prefetch(transaction, pending);
        }
    }

    private bool TryAdmit(StoreTransaction transaction, PendingTransaction pending)
    {
        engine.ThrowIfFailed();
        TransactionValidator.Validate(pending.Pg, transaction, engine.Catalog);
        ThrowIfInsufficientSpace(transaction, pending);
        bool isThrottled =
            IsWalOutOfSpace
            || commits.InFlight >= engine.Options.MaxInFlightTransactions
            || commits.InFlight > 0 && commits.InFlightBytes + pending.BulkBytes > engine.Options.MaxInFlightBytes
            || pending.StagedBytes > 0
                && engine.Staging.Count > 0
                && engine.Staging.MemoryBytes + pending.StagedBytes > engine.MaxStagedBytes
            || commits.WalBytes > 2 * engine.MaxWalBytes
            || engine.AreChangesAtLimit
            || engine.IsWaitingForIndexSpace
            || engine.MergePacer.IsBlocking
            || (transaction.DataBytes > 0 && engine.CleanerPacer.IsBlocking);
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

                pieces.Add(
                    new AllocatedExtent(
                        piece.Chunk,
                        new Extent(
                            piece.Offset,
                            piece.Length,
                            location.Segment.Slot,
                            location.Position,
                            0,
                            piece.Length,
                            piece.Checksums
                        )
                    )
                );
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
                $"transaction has {pending.Header.WrittenCount} bytes of metadata, which exceeds the WAL limit of {MaxHeaderBytes} bytes"
            );
        }

        if (TransactionValidator.NeedsSpace(transaction))
        {
            if (engine.Space.AvailableBytes < transaction.DataBytes)
            {
                engine.Segments.RefreshAvailableSlots(); // Other processes may have freed space.
            }

            if (engine.Space.AvailableBytes < transaction.DataBytes)
            {
                throw new StoreFullException(
                    engine.Space.IndexUsage >= 1
                        ? $"the DB device is full: the index uses {engine.Manifest.RunBytes} bytes"
                        : $"the store is full: {engine.Space.UsedBytes} of {engine.Space.TotalBytes} bytes are used, "
                            + $"and the write needs {transaction.DataBytes} more"
                );
            }
        }
    }

    /// <summary>
    /// Whether the WAL has no next file because other processes have filled the file system. A checkpoint will free one
    /// if writers wait for it.
    /// </summary>
    private bool IsWalOutOfSpace =>
        !engine.WalFileManager.IsNextReady
        && engine.Segments is { IsLowOnSpace: true, HasNoSlotForWal: true }
        && commits.IsWalFileHalfFull;

    private void Apply(StoreTransaction transaction, PendingTransaction pending)
    {
        pending.Sequence = ++engine.Sequence;
        engine.CleanerPacer.Charge(transaction.DataBytes + pending.Header.WrittenCount);
        engine.MergePacer.Charge(pending.Header.WrittenCount + (pending.Writes.Count * ChunkRecordBytes));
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

    /// <summary>
    /// Builds the segment appends, coalescing pieces that are adjacent both in memory and in the segment.
    /// </summary>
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
                if (
                    appends.Count > 0
                    && appends[^1] is var last
                    && ReferenceEquals(last.Segment, segment)
                    && last.Position + last.Length == extent.Position
                    && last.DataEnd == piece.DataOffset
                )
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
