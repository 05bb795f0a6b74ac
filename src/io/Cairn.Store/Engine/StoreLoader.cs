using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Layout;
using Cairn.Store.Maintenance;
using Cairn.Store.Segments;
using Cairn.Store.Staging;
using Cairn.Store.Transactions;
using Cairn.Store.Wal;

namespace Cairn.Store.Engine;

/// <summary>
/// Opens a store. It reads a small part of the newest checkpoint, then replays the later transactions from the WAL.
/// </summary>
internal static class StoreLoader
{
    /// <summary>The number of transactions whose index pages are read from the disk together during replay.</summary>
    private const int ReplayWindow = 64;

    /// <param name="destage">
    /// Whether to move small writes to segments during replay. It is false for a store that is only inspected.
    /// </param>
    public static EngineContext Load(IBlockStorage storage, StoreOptions options, bool destage = false)
    {
        Superblock superblock = ReadSuperblock(storage);
        Manifest manifest = ReadManifest(storage);
        var engine = new EngineContext(storage, superblock, options, manifest);
        try
        {
            DeleteOrphanedTables(storage, manifest);
            manifest.Tables.ToList().ForEach(engine.TableFiles.Open);
            ReclaimWalFiles(engine);
            Replay(engine, superblock, manifest, destage);
            return engine;
        }
        catch
        {
            engine.Dispose();
            throw;
        }
    }

    /// <exception cref="StoreFormatException">There is no store, or it has an unsupported format version.</exception>
    public static Superblock ReadSuperblock(IBlockStorage storage)
    {
        if (!storage.Exists(Superblock.Name))
        {
            throw new StoreFormatException(
                ErrorCode.StoreNotFound,
                "no store found: the superblock is missing; run 'cairn-osd mkfs' to create a store"
            );
        }

        return Superblock.Read(storage);
    }

    private static Manifest ReadManifest(IBlockStorage storage)
    {
        try
        {
            return Manifest.Read(storage);
        }
        catch (FileNotFoundException e)
        {
            throw new StoreFailedException("the store's manifest is missing", e);
        }
    }

    /// <summary>Deletes the tables that the manifest does not refer to yet or no longer.</summary>
    private static void DeleteOrphanedTables(IBlockStorage storage, Manifest manifest)
    {
        HashSet<string> referenced = [.. manifest.Tables.Select(static table => IndexTable.GetFileName(table.Id))];
        foreach (string name in storage.List("index"))
        {
            string path = "index/" + name;
            if (name.EndsWith(".run", StringComparison.Ordinal) && !referenced.Contains(path))
            {
                storage.Delete(path);
            }
        }
    }

    /// <summary>
    /// Converts the WAL files that the checkpoint does not need into segments if they have a slot, and deletes the
    /// others.
    /// </summary>
    private static void ReclaimWalFiles(EngineContext engine)
    {
        foreach (WalFile file in WalFormat.List(engine.Storage))
        {
            switch (file.Number >= engine.Manifest.WalFile, file.Slot)
            {
                case (true, { } slot):
                    engine.Segments.RestoreWalSlot(slot, engine.Storage.Open(file.Name, create: false));
                    break;
                case (false, { } slot):
                    engine.Storage.Rename(file.Name, SegmentTable.GetFileName(slot));
                    break;
                case (false, null):
                    engine.Storage.Delete(file.Name);
                    break;
            }
        }
    }

    private static void Replay(EngineContext engine, Superblock superblock, Manifest manifest, bool destage)
    {
        // The index may refer to data that was staged before the checkpoint. So load that data first, then the index,
        // then later transactions.
        var wal = new WalReader(engine.Storage, superblock.Salt);
        var last = new LastBatchVerifier();
        wal.ReadRaw(manifest.WalFile, manifest.WalSequence, entry =>
        {
            if (entry.Sequence <= manifest.Sequence)
            {
                StageWrites(engine, WalRecord.Decode(entry, engine.StagedBlobPool));
                return;
            }

            List<Extent> bulk = [.. WalRecord.GetBulkExtents(entry.Record)];
            bulk.ForEach(extent => engine.Segments.RetainForReplay(extent.Slot));
            if (wal.LastBatch.FirstSequence > manifest.Sequence)
            {
                // A batch that is partly covered by the checkpoint was synced before the checkpoint.
                last.AddTransaction(wal.LastBatch, bulk);
            }
        });
        if (wal.NextSequence <= manifest.Sequence)
        {
            throw new StoreFailedException(
                $"the WAL ends before transaction {wal.NextSequence}, but the checkpoint is at transaction {manifest.Sequence}: "
                    + "WAL files are missing or corrupt"
            );
        }

        ulong next = last.IsComplete(engine, wal.LastBatch) ? wal.NextSequence : wal.LastBatch.FirstSequence;
        if (destage && next != wal.NextSequence)
        {
            LastBatchVerifier.EraseBatch(engine.Storage, wal.LastBatch);
        }

        SyncRecoveredFiles(engine.Storage, wal);
        engine.Catalog.Load();
        engine.Segments.RebuildSegmentStates();
        engine.Sequence = manifest.Sequence;
        if (next > manifest.Sequence + 1)
        {
            ReplayAfterCheckpoint(
                engine,
                superblock,
                wal.Files.Last(f => f.FirstSequence <= manifest.Sequence + 1),
                next,
                destage
            );
        }

        engine.Segments.RebuildSegmentStates();
        engine.WalFileManager.Initialize(wal.Files, Math.Max(wal.LastNumber, manifest.WalFile - 1));
    }

    /// <summary>
    /// Replays the transactions after the checkpoint. The WAL is read a second time rather than held in memory, and
    /// small writes are destaged along the way, so startup needs no more memory than normal operation.
    /// </summary>
    /// <param name="until">The sequence number of the first transaction that is not replayed.</param>
    private static void ReplayAfterCheckpoint(
        EngineContext engine,
        Superblock superblock,
        (WalFile File, ulong FirstSequence) from,
        ulong until,
        bool destage
    )
    {
        using Destager? destager = destage ? new Destager(engine) : null;
        long maxStaged = engine.MaxStagedBytes / 2;
        (List<WalRecord> window, long windowBytes) = ([], 0);
        new WalReader(engine.Storage, superblock.Salt).ReadRaw(from.File.Number, from.FirstSequence, entry =>
        {
            if (entry.Sequence > engine.Sequence && entry.Sequence < until)
            {
                window.Add(WalRecord.Decode(entry with { Record = entry.Record.ToArray() }, engine.StagedBlobPool));
                windowBytes += entry.Record.Length + window[^1].Transaction.DataBytes;
            }

            if (window.Count == ReplayWindow || windowBytes > maxStaged / 8)
            {
                ApplyWindow();
            }
        });
        ApplyWindow();

        void ApplyWindow()
        {
            engine.IndexReader.Query(window, all =>
                all.TrueForAll(r => TransactionPrefetcher.Prefetch(engine.Catalog, r.Pg, r.Transaction))
            );
            foreach (WalRecord record in window)
            {
                StageWrites(engine, record);
                engine.Applier.Apply(record.Pg, record.Transaction, record.Placements);
                engine.Sequence = record.Sequence;
                if (engine.Staging.MemoryBytes > maxStaged)
                {
                    destager?.Run(ulong.MaxValue, () => engine.Staging.MemoryBytes < maxStaged / 2);
                }
            }

            window.Clear();
            windowBytes = 0;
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

    private static void StageWrites(EngineContext engine, WalRecord record)
    {
        foreach (StagedBlob blob in record.Placements.Select(static p => p.Staged).OfType<StagedBlob>())
        {
            engine.Staging.Add(blob);
        }
    }
}
