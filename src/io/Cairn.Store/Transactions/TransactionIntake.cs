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
/// Accepts transactions: waits for room, gives the data its place, applies the transaction in memory, and queues it for the disk.
/// </summary>
internal sealed class TransactionIntake(EngineContext engine, CommitQueue commits, Action needsMaintenance)
{
    /// <summary>After this many rounds of cleaning that have gained nothing, a waiter is told that the store is full.</summary>
    private const int FruitlessRoundsMax = 3;

    /// <summary>
    /// The most metadata in a transaction. This is several times what a PG may have to write at once: its whole log, and as many missing
    /// objects, all with the longest names.
    /// </summary>
    private const int HeaderBytesMax = 64 << 20;

    private readonly Settler _settler = new(engine);
    private readonly TransactionPreparer _preparer = new(engine.Options, commits.RecordBytesMax, engine.Buffers, engine.StagedBuffers);

    /// <summary>How many rounds of maintenance have ended. The store's lock guards this.</summary>
    public long MaintenanceRounds { get; set; }

    public void Submit(PgId pg, StoreTransaction transaction, ICommitSink sink, ulong token, bool isRead, bool more)
    {
        engine.ThrowIfFailed();
        PendingTransaction pending = commits.Pool.Rent();
        bool isTaken = false;
        try
        {
            pending.Begin(pg, sink, token, isRead);
            _preparer.Prepare(transaction, pending);
            using (engine.Gate.Enter())
            {
                try
                {
                    WaitForRoom(transaction, pending);
                    isTaken = true;
                    Apply(transaction, pending);
                    commits.Enqueue(pending, more);
                    _settler.SettleSome();
                }
                catch (Exception e) when (isTaken || e is not (ArgumentException or StoreFullException or InvariantException))
                {
                    // This is not a refusal. The transaction may be partly applied, or a segment's name may not be durable. So the store
                    // must stop before another thread gets the lock.
                    engine.Fail(e);
                    throw;
                }
            }
        }
        finally
        {
            if (!isTaken)
            {
                commits.Pool.Return(pending);
            }
        }
    }

    /// <summary>Waits until there is room for the transaction, and gives its large data a place.</summary>
    private void WaitForRoom(StoreTransaction transaction, PendingTransaction pending)
    {
        if (HasRoom(transaction, pending))
        {
            return;
        }

        commits.KickAndLeave();
        using EngineContext.Wait wait = engine.BeginWait();
        long fruitlessFrom = MaintenanceRounds;
        (long FreeBytes, long StagedBytes) before = default;
        while (!HasRoom(transaction, pending))
        {
            // Counted in bytes, since a round of cleaning may gain only a part of a segment when the store is nearly full.
            if (before != (engine.Segments.FreeBytes, engine.Staging.Bytes) || commits.InFlight > 0)
            {
                before = (engine.Segments.FreeBytes, engine.Staging.Bytes);
                fruitlessFrom = MaintenanceRounds;
            }
            else if (MaintenanceRounds - fruitlessFrom > FruitlessRoundsMax)
            {
                throw new StoreFullException("no segment is free, and cleaning gains nothing");
            }

            needsMaintenance();
            if (DiskRing.Current is { IsBusy: true } ring)
            {
                // Reads on this thread's ring pin their segments until their completions are handled.
                Monitor.Wait(engine.Gate, millisecondsTimeout: 1);
                ring.StandIn(waitMs: 0);
            }
            else
            {
                Monitor.Wait(engine.Gate);
            }
        }
    }

    private bool HasRoom(StoreTransaction transaction, PendingTransaction pending)
    {
        engine.ThrowIfFailed();
        TransactionRules.Check(pending.Pg, transaction, engine.Catalog);
        RequireSpace(transaction, pending);
        bool isCrowded = WalIsShort
            || commits.InFlight >= engine.Options.InFlightTransactionsMax
            || commits.InFlight > 0 && commits.InFlightBytes + pending.BulkBytes > engine.Options.InFlightBytesMax
            || pending.StagedBytes > 0 && engine.Staging.Count > 0
                && engine.Staging.MemoryBytes + pending.StagedBytes > engine.StagedBytesMax
            || commits.WalBytes > 2 * engine.WalBytesMax;
        return !isCrowded && TryPlace(pending);
    }

    private bool TryPlace(PendingTransaction pending)
    {
        pending.Placements.Clear();
        foreach (PreparedWrite write in pending.Writes)
        {
            if (write.Staged is { } blob)
            {
                pending.Placements.Add(new WritePlacement(blob, []));
                continue;
            }

            var pieces = new List<PlacedPiece>(write.Pieces.Count);
            foreach (PreparedPiece piece in write.Pieces)
            {
                if (TryAllocate(piece.Length) is not { } place)
                {
                    return false;
                }

                pieces.Add(new PlacedPiece(
                    piece.Chunk, new Extent(piece.Offset, piece.Length, place.Segment.Slot, place.Position, 0, piece.Length, piece.Sums)));
            }

            pending.Placements.Add(new WritePlacement(null, pieces));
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
            return null; // The table has fewer slots now. Cleaning may still gain some.
        }
    }

    private void RequireSpace(StoreTransaction transaction, PendingTransaction pending)
    {
        if (pending.Header.WrittenCount > HeaderBytesMax)
        {
            throw new ArgumentException(
                $"transaction of {pending.Header.WrittenCount} bytes beside its data; the WAL takes {HeaderBytesMax}");
        }

        if (TransactionRules.NeedsSpace(transaction))
        {
            if (Room < transaction.DataBytes)
            {
                engine.Segments.FollowFileSystem(); // Other programs may have made room.
            }

            if (Room < transaction.DataBytes)
            {
                throw new StoreFullException(
                    engine.IndexUse >= 1 ? $"the index has filled the fast device, with {engine.Manifest.RunBytes} bytes"
                    : $"{UsedBytes} bytes of data in a store that takes {SpaceLimit}; {transaction.DataBytes} more do not fit");
            }
        }
    }

    /// <summary>
    /// Whether the WAL has no next file, because other programs have filled the file system. A checkpoint will give it one, if writers wait
    /// for it.
    /// </summary>
    private bool WalIsShort =>
        !engine.WalFiles.NextIsReady && engine.Segments is { LacksSpace: true, HasNoneForWal: true } && commits.WalFileIsHalfFull;

    private long Room => engine.IndexUse >= 1 ? -1 : SpaceLimit - UsedBytes;

    /// <summary>
    /// How much of <see cref="SpaceLimit"/> counts as used. A store on two devices is as full as the fuller one is. So warnings come, and
    /// writes are refused, before a checkpoint finds no room.
    /// </summary>
    public long UsedBytes => Math.Max(
        engine.Segments.LiveBytes + engine.Staging.Bytes, engine.IndexUse > 0 ? (long)(SpaceLimit * Math.Min(engine.IndexUse, 1)) : 0);

    /// <summary>How much data the store accepts.</summary>
    public long SpaceLimit => Math.Max(
        0,
        (long)((engine.Segments.SlotCount - engine.Segments.SlotsForCleaning - engine.WalFiles.SegmentsHeld - 3L)
            * engine.Segments.SegmentBytes * (1 - engine.Options.ReserveRatio))
        - (engine.IndexBytesMax is null ? Math.Max(0, engine.Manifest.RunBytes - engine.Superblock.CapacityBytes / 32) : 0));

    private void Apply(StoreTransaction transaction, PendingTransaction pending)
    {
        pending.Sequence = ++engine.Sequence;
        for (int i = 0; i < pending.Writes.Count; i++)
        {
            if (pending.Writes[i].Staged is { } blob)
            {
                blob.Id = new StagedId(pending.Sequence, i);
                blob.IsRead = pending.IsRead;
                blob.Hold();
                engine.Staging.Add(blob);
            }
        }

        if (!pending.Bulk.IsEmpty)
        {
            PlanAppends(pending);
        }

        Wal.WalRecord.EncodePlacements(pending.Pg, pending.Placements, pending.Places);
        new ByteWriter(pending.Places).VarUInt((ulong)pending.Header.WrittenCount);
        engine.Applier.Apply(pending.Pg, transaction, pending.Placements);
    }

    /// <summary>Pieces that are neighbours in memory and in the segment become one write.</summary>
    private void PlanAppends(PendingTransaction pending)
    {
        List<PendingAppend> appends = pending.Appends;
        for (int i = 0; i < pending.Writes.Count; i++)
        {
            for (int p = 0; p < pending.Writes[i].Pieces.Count; p++)
            {
                PreparedPiece piece = pending.Writes[i].Pieces[p];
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
