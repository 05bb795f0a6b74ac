using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Store.Commit;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Rings;
using Cairn.Store.Segments;
using Cairn.Store.Staging;
using Cairn.Store.Wal;

namespace Cairn.Store.Transactions;

/// <summary>
/// Submits transactions: throttles the caller, allocates space for the data, applies the transaction in memory, and
/// queues it for commit.
/// </summary>
/// <remarks>
/// A transaction is admitted, applied and queued without releasing the store's lock in between, so the WAL has the
/// transactions in the order in which they were applied. Until it is admitted, it can be rejected without any of it
/// having been applied. An error after that fails the store, and the next startup restores the state from the WAL.
/// </remarks>
internal sealed class TransactionSubmitter(EngineContext engine, CommitQueue commits, Action wakeMaintenance)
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
    private readonly ExtentCoalescer _coalescer = new(engine);
    private readonly TransactionPreparer _preparer = new(
        engine.Options,
        commits.MaxRecordBytes,
        engine.Buffers,
        engine.StagedBlobPool
    );

    /// <summary>The number of completed maintenance rounds. Guarded by the store's lock.</summary>
    public long MaintenanceRounds { get; set; }

    /// <summary>
    /// Waits until the store can admit a transaction, applies it in memory, and queues it for commit. The sink is
    /// notified with the token once it is durable. See <see cref="IObjectStore.Submit"/> for the arguments.
    /// </summary>
    public void Submit(
        PgId pg,
        StoreTransaction transaction,
        ICommitSink sink,
        ulong token,
        bool shouldCache,
        bool more
    )
    {
        HashSet<FragmentedChunk>? fragmented = SubmitOne(
            pg,
            transaction,
            sink,
            token,
            shouldCache,
            more,
            isRewrite: false
        );
        CoalesceAll(pg, fragmented, more);
    }

    private void CoalesceAll(PgId pg, HashSet<FragmentedChunk>? fragmented, bool more)
    {
        if (fragmented is null)
        {
            return;
        }

        foreach (FragmentedChunk chunk in fragmented)
        {
            Coalesce(pg, chunk, more);
        }
    }

    /// <summary>Submits the rewrite of a chunk that has too many extents. Nothing waits for it to be durable.</summary>
    private void Coalesce(PgId pg, FragmentedChunk chunk, bool more)
    {
        StoreTransaction rewrite = _coalescer.BuildRewrite(pg, chunk);
        if (rewrite.IsEmpty)
        {
            return;
        }

        try
        {
            // The rewrite of a head passes its extents to the newest clone. That of a clone passes on nothing.
            HashSet<FragmentedChunk>? fragmented = SubmitOne(
                pg,
                rewrite,
                IgnoringCommitSink.Instance,
                token: 0,
                shouldCache: false,
                more,
                isRewrite: true
            );
            CoalesceAll(pg, fragmented, more);
        }
        catch (StoreFullException)
        {
            // The caller's transaction has been accepted. The next write to the chunk causes another attempt.
        }
    }

    /// <returns>The chunks that have too many extents after the transaction, or null if there are none.</returns>
    private HashSet<FragmentedChunk>? SubmitOne(
        PgId pg,
        StoreTransaction transaction,
        ICommitSink sink,
        ulong token,
        bool shouldCache,
        bool more,
        bool isRewrite
    )
    {
        engine.ThrowIfFailed();
        PendingTransaction pending = commits.Pool.Rent();
        bool isAdmitted = false;
        try
        {
            // Encoding and copying need no lock.
            pending.Initialize(pg, sink, token, shouldCache);
            pending.IsRewrite = isRewrite;
            _preparer.Prepare(transaction, pending);
            using (engine.StoreLock.Enter())
            {
                // The call sets isAdmitted on admission, even if it throws later. If more is true, the caller is about
                // to submit further transactions, and starts the commit itself after the last one.
                return AdmitAndEnqueue(transaction, pending, more, ref isAdmitted);
            }
        }
        finally
        {
            // An admitted transaction belongs to the commit queue, which returns it to the pool.
            if (!isAdmitted)
            {
                commits.Pool.Return(pending);
            }
        }
    }

    /// <summary>
    /// Waits until the store accepts (admits) a transaction, applies it, and queues it for commit. The caller holds the
    /// store's lock. <paramref name="isAdmitted"/> is passed by reference so that the caller sees it after an
    /// exception.
    /// </summary>
    /// <returns>See <see cref="Catalog.StoreCatalog.FragmentedChunks"/>.</returns>
    private HashSet<FragmentedChunk>? AdmitAndEnqueue(
        StoreTransaction transaction,
        PendingTransaction pending,
        bool hasMoreToSubmit,
        ref bool isAdmitted
    )
    {
        try
        {
            Prefetch(transaction, pending);
            WaitForAdmission(transaction, pending);
            isAdmitted = true;

            Apply(transaction, pending);
            HashSet<FragmentedChunk>? fragmented = engine.Catalog.FragmentedChunks;
            commits.Enqueue(pending, hasMoreToSubmit);

            // Each submitter also gives a few earlier writes their permanent location, so that no backlog builds up.
            _inPlaceDestager.DestageDurableWrites();
            return fragmented;
        }
        catch (Exception e) when (isAdmitted || !IsRejection(e))
        {
            // The filter lets a rejection before admission pass, because that leaves the store intact. After any other
            // error, the store may be partially changed, so it must fail before another thread acquires the lock.
            engine.Fail(e);
            throw;
        }
    }

    private static bool IsRejection(Exception error) =>
        error is ArgumentException or StoreFullException or InvariantException;

    /// <summary>
    /// Loads the index records that the transaction needs. The lock is released while the disk is read.
    /// </summary>
    private void Prefetch(StoreTransaction transaction, PendingTransaction pending) =>
        engine.IndexReader.Query((engine.Catalog, pending.Pg, transaction), static state =>
            TransactionPrefetcher.Prefetch(state.Catalog, state.Pg, state.transaction)
        );

    /// <summary>
    /// Waits until the transaction can be admitted, and allocates space for its bulk data. It gives up if several
    /// rounds of background maintenance free no space.
    /// </summary>
    private void WaitForAdmission(StoreTransaction transaction, PendingTransaction pending)
    {
        if (TryAdmit(transaction, pending))
        {
            return;
        }

        // This thread is about to block, so the commit thread must take over the commits that it has deferred.
        commits.KickBeforeBlocking();
        using EngineContext.WaitScope waitScope = engine.RegisterWaiter();
        RetryUntilAdmitted(transaction, pending);
    }

    /// <summary>Retries admission after each change in the store, as long as maintenance makes progress.</summary>
    private void RetryUntilAdmitted(StoreTransaction transaction, PendingTransaction pending)
    {
        // The caller holds the store's lock. Background maintenance counts its rounds while WaitForChange releases it.
        long lastProgressRound = MaintenanceRounds;
        SpaceSample lastSample = default;
        while (!TryAdmit(transaction, pending))
        {
            // Waiting is worthwhile while the free or staged bytes change, or commits are still in flight.
            bool isProgressing = SampleSpace() != lastSample || commits.InFlight > 0;
            if (isProgressing)
            {
                lastSample = SampleSpace();
                lastProgressRound = MaintenanceRounds;
            }
            else if (MaintenanceRounds - lastProgressRound > MaxRoundsWithoutProgress)
            {
                throw new StoreFullException(
                    "the store is full: no segment is free, and garbage collection cannot reclaim any space"
                );
            }

            wakeMaintenance();
            WaitForChange();

            // The lock was released during the wait, so records may have been evicted from the cache.
            Prefetch(transaction, pending);
        }
    }

    /// <summary>
    /// Progress is measured in bytes, since a cleaning round may reclaim only part of a segment when the store is
    /// nearly full.
    /// </summary>
    private SpaceSample SampleSpace() => new(engine.Segments.FreeBytes, engine.Staging.Bytes);

    /// <summary>
    /// Releases the store's lock until another thread signals a change, or briefly if this thread must poll its ring.
    /// </summary>
    private void WaitForChange()
    {
        DiskRing? ring = DiskRing.Current;
        if (ring is not null && ring.IsBusy)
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

    /// <summary>Validates the transaction, and allocates space for its bulk data unless it is throttled.</summary>
    /// <returns>False if the transaction must wait and try again.</returns>
    private bool TryAdmit(StoreTransaction transaction, PendingTransaction pending)
    {
        engine.ThrowIfFailed();
        TransactionValidator.Validate(pending.Pg, transaction, engine.Catalog, pending.IsRewrite);
        ThrowIfHeaderTooLarge(pending);
        ThrowIfInsufficientSpace(transaction);

        if (IsThrottled(transaction, pending))
        {
            return false;
        }

        return TryAllocateExtents(pending);
    }

    /// <summary>Whether the transaction must wait for commits or for background work to catch up.</summary>
    private bool IsThrottled(StoreTransaction transaction, PendingTransaction pending)
    {
        if (IsWalOutOfSpace() || ExceedsInFlightLimits(pending) || ExceedsStagingLimit(pending))
        {
            return true;
        }

        // The WAL or the unwritten index changes have reached twice the size that triggers a checkpoint.
        bool isCheckpointOverdue = commits.WalBytes > 2 * engine.MaxWalBytes || engine.AreChangesAtLimit;
        if (isCheckpointOverdue)
        {
            return true;
        }

        // The index is out of space, or merging its runs has fallen behind.
        if (engine.IsWaitingForIndexSpace || engine.MergePacer.IsBlocking)
        {
            return true;
        }

        // Only transactions that write data wait for the cleaner.
        return transaction.DataBytes > 0 && engine.CleanerPacer.IsBlocking;
    }

    /// <summary>
    /// Whether the WAL has no next file because other processes have filled the file system. A checkpoint will free one
    /// if writers wait for it.
    /// </summary>
    private bool IsWalOutOfSpace()
    {
        if (engine.WalFileManager.IsNextReady)
        {
            return false;
        }

        return engine.Segments.IsLowOnSpace && engine.Segments.HasNoSlotForWal && commits.IsWalFileHalfFull;
    }

    private bool ExceedsInFlightLimits(PendingTransaction pending)
    {
        if (commits.InFlight >= engine.Options.MaxInFlightTransactions)
        {
            return true;
        }

        // A transaction that is larger than the limit is admitted once nothing else is in flight.
        return commits.InFlight > 0 && commits.InFlightBytes + pending.BulkBytes > engine.Options.MaxInFlightBytes;
    }

    private bool ExceedsStagingLimit(PendingTransaction pending)
    {
        // Waiting helps only if the transaction stages data, and there is other staged data that can be destaged.
        if (pending.StagedBytes == 0 || engine.Staging.Count == 0)
        {
            return false;
        }

        return engine.Staging.MemoryBytes + pending.StagedBytes > engine.MaxStagedBytes;
    }

    /// <summary>Determines where each write's data goes, and allocates segment space for the bulk writes.</summary>
    /// <returns>False if no segment has room for some of the bulk data.</returns>
    private bool TryAllocateExtents(PendingTransaction pending)
    {
        // An earlier attempt may have placed some of the writes before it failed.
        pending.Placements.Clear();
        foreach (PreparedWrite write in pending.Writes)
        {
            // A small (staged) write stays in memory and in the WAL, so it needs no segment yet.
            if (write.Staged is not null)
            {
                pending.Placements.Add(new WriteDataLocation(write.Staged, Pieces: []));
                continue;
            }

            List<AllocatedExtent>? pieces = TryAllocatePieces(write.Pieces);
            if (pieces is null)
            {
                return false;
            }

            pending.Placements.Add(new WriteDataLocation(Staged: null, pieces));
        }

        return true;
    }

    /// <summary>Allocates an extent in a segment for each piece of a bulk write.</summary>
    /// <returns>Null if no segment has room for one of the pieces.</returns>
    private List<AllocatedExtent>? TryAllocatePieces(IReadOnlyList<PreparedExtent> pieces)
    {
        var allocated = new List<AllocatedExtent>(pieces.Count);
        foreach (PreparedExtent piece in pieces)
        {
            (Segment Segment, int Position)? allocation = TryAllocate(piece.Length);
            if (allocation is null)
            {
                return null;
            }

            (Segment segment, int position) = allocation.Value;
            var extent = new Extent(
                piece.Offset,
                piece.Length,
                segment.Slot,
                position,
                skip: 0,
                storedLength: piece.Length,
                piece.Checksums
            );
            allocated.Add(new AllocatedExtent(piece.Chunk, extent));
        }

        return allocated;
    }

    private (Segment Segment, int Position)? TryAllocate(int bytes)
    {
        try
        {
            return engine.Segments.TryAllocate(AppendStream.Bulk, bytes);
        }
        catch (DiskFullException)
        {
            return null; // The slot count has been reduced. Cleaning may still reclaim some.
        }
    }

    private static void ThrowIfHeaderTooLarge(PendingTransaction pending)
    {
        if (pending.Header.WrittenCount > MaxHeaderBytes)
        {
            throw new ArgumentException(
                $"transaction has {pending.Header.WrittenCount} bytes of metadata, "
                    + $"which exceeds the WAL limit of {MaxHeaderBytes} bytes"
            );
        }
    }

    /// <summary>Rejects a transaction that needs more space than the store has available.</summary>
    private void ThrowIfInsufficientSpace(StoreTransaction transaction)
    {
        if (!TransactionValidator.NeedsSpace(transaction))
        {
            return;
        }

        // Other processes may have freed file system space, so it is measured again before the write is rejected.
        if (engine.Space.AvailableBytes < transaction.DataBytes)
        {
            engine.Segments.RefreshAvailableSlots();
        }

        if (engine.Space.AvailableBytes >= transaction.DataBytes)
        {
            return;
        }

        bool isDbDeviceFull = engine.Space.IndexUsage >= 1;
        if (isDbDeviceFull)
        {
            throw new StoreFullException($"the DB device is full: the index uses {engine.Manifest.RunBytes} bytes");
        }

        throw new StoreFullException(
            $"the store is full: {engine.Space.UsedBytes} of {engine.Space.TotalBytes} bytes are used, "
                + $"and the write needs {transaction.DataBytes} more"
        );
    }

    /// <summary>
    /// Gives an admitted transaction its sequence number, completes its WAL record, and makes it visible to reads.
    /// </summary>
    private void Apply(StoreTransaction transaction, PendingTransaction pending)
    {
        engine.Sequence++;
        pending.Sequence = engine.Sequence;

        // The pacers slow later writers down if cleaning or merging cannot keep up with these bytes.
        int headerBytes = pending.Header.WrittenCount;
        engine.CleanerPacer.Charge(transaction.DataBytes + headerBytes);
        engine.MergePacer.Charge(headerBytes + (pending.Writes.Count * ChunkRecordBytes));

        // Small writes stay in memory for now (they are staged), under IDs that contain the sequence number. Large
        // (bulk) data is appended to data files, at the locations that pending.Placements lists.
        StageSmallWrites(pending);
        if (!pending.Bulk.IsEmpty)
        {
            BuildSegmentAppends(pending);
        }

        // The WAL record starts with the locations of the data, followed by the length of the header.
        WalRecord.EncodeDataLocations(pending.Pg, pending.Placements, pending.RecordPrefix);
        var prefixWriter = new ByteWriter(pending.RecordPrefix);
        prefixWriter.WriteVarUInt((ulong)headerBytes);

        engine.Applier.Apply(pending.Pg, transaction, pending.Placements);
    }

    private void StageSmallWrites(PendingTransaction pending)
    {
        for (int i = 0; i < pending.Writes.Count; i++)
        {
            StagedBlob? blob = pending.Writes[i].Staged;
            if (blob is null)
            {
                continue;
            }

            blob.Id = new StagedWriteId(pending.Sequence, i);
            blob.ShouldCache = pending.ShouldCache;

            // The staging table needs its own reference, because the transaction releases its reference when it is
            // durable.
            blob.AddRef();
            engine.Staging.Add(blob);
        }
    }

    /// <summary>
    /// Builds the segment appends for the bulk data, and registers them with their segments so that reads find the
    /// data.
    /// </summary>
    private void BuildSegmentAppends(PendingTransaction pending)
    {
        for (int write = 0; write < pending.Writes.Count; write++)
        {
            IReadOnlyList<PreparedExtent> pieces = pending.Writes[write].Pieces;
            IReadOnlyList<AllocatedExtent> allocations = pending.Placements[write].Pieces;
            for (int i = 0; i < pieces.Count; i++)
            {
                AddAppend(pending, pieces[i], allocations[i].Extent);
            }
        }

        foreach (PendingAppend append in pending.Appends)
        {
            append.Segment.Pending.Add(append);
        }
    }

    /// <summary>
    /// Adds an append for a piece, or extends the last one if the two are adjacent both in memory and in the segment.
    /// </summary>
    private void AddAppend(PendingTransaction pending, in PreparedExtent piece, in Extent extent)
    {
        Segment segment = engine.Segments[extent.Slot];
        int length = AlignedBuffer.RoundUp(piece.Length);
        if (pending.Appends.Count > 0)
        {
            PendingAppend last = pending.Appends[^1];
            bool isAdjacentOnDisk =
                ReferenceEquals(last.Segment, segment) && last.Position + last.Length == extent.Position;
            bool isAdjacentInMemory = last.DataEnd == piece.DataOffset;
            if (isAdjacentOnDisk && isAdjacentInMemory)
            {
                last.Extend(length);
                return;
            }
        }

        pending.Appends.Add(new PendingAppend(segment, extent.Position, length, pending.Bulk, piece.DataOffset));
    }

    /// <summary>The values that a waiting submitter watches to see whether maintenance is making progress.</summary>
    private readonly record struct SpaceSample(long FreeBytes, long StagedBytes);

    private sealed class IgnoringCommitSink : ICommitSink
    {
        public static IgnoringCommitSink Instance { get; } = new();

        public void OnCommitted(PgId pg, ulong token) { }
    }
}
