using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Layout;
using Cairn.Store.Maintenance;
using Cairn.Store.Segments;
using Cairn.Store.Transactions;
using Cairn.Store.Wal;

namespace Cairn.Store.Engine;

/// <summary>
/// Brings a store that is being opened from its checkpoint to the end of the WAL. A first pass over the WAL finds its
/// end and restores the staged data that the checkpoint refers to. A second pass applies the transactions after the
/// checkpoint. The WAL is read twice rather than held in memory, and small writes are destaged along the way, so
/// startup needs no more memory than normal operation.
/// </summary>
/// <remarks>
/// A crash during replay is safe. Replay does not change the manifest, and the only batch that it erases was never
/// acknowledged, so the next startup replays the same transactions.
/// </remarks>
/// <param name="engine">The store, which is not running yet.</param>
/// <param name="manifest">The checkpoint from which replay starts.</param>
/// <param name="destage">
/// Whether to move small writes to segments, and to erase an incomplete last batch. It is false for a store that is
/// only inspected.
/// </param>
internal sealed class WalReplayer(EngineContext engine, Manifest manifest, bool destage)
{
    /// <summary>The number of transactions whose index pages are read from the disk together.</summary>
    private const int MaxWindowRecords = 64;

    /// <summary>The transactions that have been read in the second pass, but not applied yet.</summary>
    private readonly List<WalRecord> _window = [];
    private long _windowBytes;

    /// <summary>The memory use of staged data at which replay pauses to destage half of it.</summary>
    private long MaxStagedBytes => engine.MaxStagedBytes / 2;

    private long MaxWindowBytes => MaxStagedBytes / 8;

    /// <summary>Restores the state of the last durable transaction, and prepares the WAL for new batches.</summary>
    /// <exception cref="StoreFailedException">WAL files are missing or corrupt.</exception>
    public void Replay()
    {
        // The scan comes first, because it also loads the small writes that the checkpoint refers to.
        var wal = new WalReader(engine.Storage, engine.Superblock.Salt);
        ulong endSequence = ScanWal(wal);
        EraseLastBatchIfRejected(wal, endSequence);
        SyncRecoveredFiles(engine.Storage, wal);

        LoadCheckpoint();
        ReplayLaterTransactions(wal, endSequence);

        // Replay may have changed which segments have live data.
        engine.Segments.RebuildSegmentStates();

        ulong lastFileNumber = Math.Max(wal.LastNumber, manifest.WalFile - 1);
        engine.WalFileManager.Initialize(wal.Files, lastFileNumber);
    }

    private void EraseLastBatchIfRejected(WalReader wal, ulong endSequence)
    {
        // The scan rejects a last batch whose bulk data did not reach the disk. No later startup may find that batch.
        bool isLastBatchRejected = endSequence != wal.NextSequence;
        if (destage && isLastBatchRejected)
        {
            LastBatchVerifier.EraseBatch(engine.Storage, wal.LastBatch);
        }
    }

    private void LoadCheckpoint()
    {
        engine.Catalog.Load();
        engine.Segments.RebuildSegmentStates();
        engine.Sequence = manifest.Sequence;
    }

    /// <summary>
    /// Applies the transactions after the checkpoint and before <paramref name="endSequence"/>, if there are any.
    /// </summary>
    private void ReplayLaterTransactions(WalReader scannedWal, ulong endSequence)
    {
        ulong firstSequence = manifest.Sequence + 1;
        if (endSequence > firstSequence)
        {
            ActiveWalFile firstFile = scannedWal.Files.Last(file => file.FirstSequence <= firstSequence);
            ReplayFromFile(firstFile, endSequence);
        }
    }

    /// <summary>Performs the first pass over the WAL.</summary>
    /// <returns>The sequence number of the first transaction that must not be replayed.</returns>
    private ulong ScanWal(WalReader wal)
    {
        var verifier = new LastBatchVerifier();
        wal.ReadRaw(manifest.WalFile, manifest.WalSequence, entry => ScanEntry(entry, wal.LastBatch, verifier));
        if (wal.NextSequence <= manifest.Sequence)
        {
            throw new StoreFailedException(
                $"the WAL ends before transaction {wal.NextSequence}, "
                    + $"but the checkpoint is at transaction {manifest.Sequence}: WAL files are missing or corrupt"
            );
        }

        return verifier.IsComplete(engine, wal.LastBatch) ? wal.NextSequence : wal.LastBatch.FirstSequence;
    }

    /// <summary>
    /// Handles a transaction in the first of two recovery passes over the WAL. This pass loads or reserves the data
    /// that transactions refer to, and the second one applies those that are newer than the checkpoint.
    /// </summary>
    private void ScanEntry(WalEntry entry, WalBatchLocation batch, LastBatchVerifier verifier)
    {
        if (IsInCheckpoint(entry.Sequence))
        {
            // The checkpoint may refer to small writes whose data is only in the WAL, so these are loaded into memory.
            StageWrites(WalRecord.Decode(entry, engine.StagedBlobPool));
            return;
        }

        // Large writes (bulk extents) go directly to data files, each known by its slot. The checkpoint may consider
        // those files free, so they must be reserved.
        List<Extent> largeWrites = [.. WalRecord.GetBulkExtents(entry.Record)];
        foreach (Extent extent in largeWrites)
        {
            engine.Segments.RetainForReplay(extent.Slot);
        }

        // A crash may have lost a batch's large writes, so they must be verified. That is unnecessary if the checkpoint
        // includes the batch's first transaction, because a batch becomes durable as a whole.
        bool isKnownComplete = IsInCheckpoint(batch.FirstSequence);
        if (!isKnownComplete)
        {
            verifier.AddTransaction(batch, largeWrites);
        }
    }

    private bool IsInCheckpoint(ulong sequence) => sequence <= manifest.Sequence;

    /// <summary>Performs the second pass over the WAL, which applies the transactions after the checkpoint.</summary>
    /// <param name="firstFile">The file that contains the first of these transactions.</param>
    /// <param name="endSequence">The sequence number of the first transaction that is not replayed.</param>
    private void ReplayFromFile(ActiveWalFile firstFile, ulong endSequence)
    {
        using Destager? destager = destage ? new Destager(engine) : null;
        var wal = new WalReader(engine.Storage, engine.Superblock.Salt);
        wal.ReadRaw(firstFile.File.Number, firstFile.FirstSequence, entry => ReplayEntry(entry, endSequence, destager));
        ApplyWindow(destager);
    }

    private void ReplayEntry(WalEntry entry, ulong endSequence, Destager? destager)
    {
        if (entry.Sequence > engine.Sequence && entry.Sequence < endSequence)
        {
            // The reader's bytes are valid only during this call, but the record stays in the window.
            WalEntry copy = entry with { Record = entry.Record.ToArray() };
            WalRecord record = WalRecord.Decode(copy, engine.StagedBlobPool);
            _window.Add(record);
            _windowBytes += entry.Record.Length + record.Transaction.DataBytes;
        }

        if (_window.Count == MaxWindowRecords || _windowBytes > MaxWindowBytes)
        {
            ApplyWindow(destager);
        }
    }

    /// <summary>
    /// Applies the transactions that have been read, and destages if their small writes use too much memory.
    /// </summary>
    private void ApplyWindow(Destager? destager)
    {
        engine.IndexReader.Query(_window, Prefetch);
        foreach (WalRecord record in _window)
        {
            StageWrites(record);
            engine.Applier.Apply(record.Pg, record.Transaction, record.Placements);
            engine.Sequence = record.Sequence;

            if (engine.Staging.MemoryBytes > MaxStagedBytes)
            {
                destager?.Run(sequence: ulong.MaxValue, shouldStop: HasDestagedEnough);
            }
        }

        _window.Clear();
        _windowBytes = 0;
    }

    private bool HasDestagedEnough() => engine.Staging.MemoryBytes < MaxStagedBytes / 2;

    /// <returns>True, because a query needs a result.</returns>
    private bool Prefetch(List<WalRecord> records)
    {
        foreach (WalRecord record in records)
        {
            TransactionPrefetcher.Prefetch(engine.Catalog, record.Pg, record.Transaction);
        }

        return true;
    }

    private void StageWrites(WalRecord record)
    {
        foreach (WriteDataLocation placement in record.Placements)
        {
            if (placement.Staged is not null)
            {
                engine.Staging.Add(placement.Staged);
            }
        }
    }

    /// <summary>
    /// Syncs what a killed process may have left only in the host's caches: the last batch, or the manifest's directory
    /// entry. Everything that follows depends on it.
    /// </summary>
    private static void SyncRecoveredFiles(IBlockStorage storage, WalReader reader)
    {
        if (reader.Files.Count > 0)
        {
            using IBlockFile last = storage.Open(reader.Files[^1].File.Name, create: false);
            last.Sync();
        }

        storage.SyncDirectory(WalFormat.DirectoryName);
        storage.SyncDirectory(SegmentTable.DirectoryName);
        storage.SyncDirectory("");
    }
}
