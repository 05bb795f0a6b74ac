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
/// Opens a store. It loads the index from the newest checkpoint's runs, then replays the later transactions from the WAL.
/// </summary>
internal static class StoreLoader
{
    private const int GrowthCheckInterval = 1024;

    /// <param name="destage">
    /// Whether to move small writes to segments during replay, and to upgrade the format version. It is false for a store that is only
    /// inspected.
    /// </param>
    public static EngineContext Load(IBlockStorage storage, StoreOptions options, bool destage = false)
    {
        if (!storage.Exists(Superblock.Name))
        {
            throw new StoreFormatException(ErrorCode.StoreNotFound, "there is no store here: its superblock is missing (mkfs makes one)");
        }

        Superblock superblock = Superblock.Read(storage);
        Manifest manifest = ReadManifest(storage);
        var engine = new EngineContext(storage, superblock, options, manifest);
        try
        {
            DeleteLeftovers(storage, manifest);
            SortWal(engine);
            Replay(engine, superblock, manifest, destage);
            if (destage && superblock.Version < Superblock.FormatVersion)
            {
                superblock.Write(storage); // This must precede any write that an older release can't read.
            }

            return engine;
        }
        catch
        {
            engine.Dispose();
            throw;
        }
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

    /// <summary>Deletes runs that a crash left behind: those not yet named in the manifest, or no longer.</summary>
    private static void DeleteLeftovers(IBlockStorage storage, Manifest manifest)
    {
        HashSet<string> named = [.. manifest.Runs.Select(static r => RunFormat.NameOf(r.Id))];
        foreach (string name in storage.List("index").Select(static n => "index/" + n)
            .Where(n => n.EndsWith(".run", StringComparison.Ordinal)))
        {
            if (!named.Contains(name))
            {
                storage.Delete(name);
            }
        }
    }

    /// <summary>WAL files that the checkpoint does not need become segments if they have a slot, and are deleted otherwise.</summary>
    private static void SortWal(EngineContext engine)
    {
        foreach (WalFile file in WalFormat.List(engine.Storage))
        {
            switch (file.Number >= engine.Manifest.WalFile, file.Slot)
            {
                case (true, { } slot):
                    engine.Segments.TakeForWal(slot, engine.Storage.Open(file.Name, create: false));
                    break;
                case (false, { } slot):
                    engine.Storage.Rename(file.Name, SegmentTable.NameOf(slot));
                    break;
                case (false, null):
                    engine.Storage.Delete(file.Name);
                    break;
            }
        }
    }

    private static void Replay(EngineContext engine, Superblock superblock, Manifest manifest, bool destage)
    {
        // The index may refer to data that was staged before the checkpoint. So load that data first, then the index, then later
        // transactions.
        var wal = new WalReader(engine.Storage, superblock.Salt);
        var last = new LastBatch();
        wal.ReadRaw(manifest.WalFile, manifest.WalSequence, entry =>
        {
            if (entry.Sequence <= manifest.Sequence)
            {
                Stage(engine, WalRecord.Decode(entry, engine.StagedBuffers));
                return;
            }

            List<Extent> bulk = [.. WalRecord.BulkOf(entry.Record)];
            bulk.ForEach(extent => engine.Segments.KeepForReplay(extent.Slot));
            if (wal.LastBatch.FirstSequence > manifest.Sequence)
            {
                last.Read(wal.LastBatch, bulk); // A batch that the checkpoint includes a part of was synced before it.
            }
        });
        if (wal.NextSequence <= manifest.Sequence)
        {
            throw new StoreFailedException(
                $"the WAL ends before transaction {wal.NextSequence}, but the checkpoint was made at {manifest.Sequence}: WAL files are "
                + "missing or damaged");
        }

        ulong next = last.IsWhole(engine, wal.LastBatch) ? wal.NextSequence : wal.LastBatch.FirstSequence;
        if (destage && next != wal.NextSequence)
        {
            LastBatch.Erase(engine.Storage, wal.LastBatch);
        }

        MakeDurable(engine.Storage, wal);
        LoadIndex(engine, manifest);
        engine.Segments.SealAllInUse();
        engine.Sequence = manifest.Sequence;
        if (next > manifest.Sequence + 1)
        {
            ReplayBehind(engine, superblock, wal.Files.Last(f => f.FirstSequence <= manifest.Sequence + 1), next, destage);
        }

        engine.Segments.SealAllInUse();
        engine.Index.GrowIfCrowded();
        engine.WalFiles.Recovered(wal.Files, Math.Max(wal.LastNumber, manifest.WalFile - 1));
    }

    /// <summary>
    /// Applies what is behind the checkpoint. The WAL is read once more rather than held in memory, and small writes are moved to segments
    /// on the way: a start needs no more memory than work does.
    /// </summary>
    /// <param name="until">The sequence number of the first transaction that is not replayed.</param>
    private static void ReplayBehind(
        EngineContext engine, Superblock superblock, (WalFile File, ulong FirstSequence) from, ulong until, bool destage)
    {
        using Destager? destager = destage ? new Destager(engine) : null;
        long stagedMax = engine.StagedBytesMax / 2;
        var wal = new WalReader(engine.Storage, superblock.Salt) { Buffers = engine.StagedBuffers };
        wal.Read(from.File.Number, from.FirstSequence, record =>
        {
            if (record.Sequence <= engine.Sequence || record.Sequence >= until)
            {
                foreach (WritePlacement placement in record.Placements)
                {
                    placement.Staged?.Release();
                }

                return;
            }

            Stage(engine, record);
            engine.Applier.Apply(record.Pg, record.Transaction, record.Placements);
            engine.Sequence = record.Sequence;
            if (record.Sequence % GrowthCheckInterval == 0)
            {
                engine.Index.GrowIfCrowded();
            }

            if (engine.Staging.MemoryBytes > stagedMax)
            {
                destager?.Run(ulong.MaxValue, () => engine.Staging.MemoryBytes < stagedMax / 2);
            }
        });
    }

    /// <summary>
    /// What a killed process wrote may be in the machine's caches only: the last batch, a manifest's name. All that follows builds on it.
    /// </summary>
    private static void MakeDurable(IBlockStorage storage, WalReader reader)
    {
        if (reader.Files.Count > 0)
        {
            using IBlockFile last = storage.Open(reader.Files[^1].File.Name, create: false);
            last.Sync();
        }

        storage.SyncDirectory(WalFormat.Folder);
        storage.SyncDirectory(SegmentTable.Folder);
        storage.SyncDirectory("");
    }

    private static void Stage(EngineContext engine, WalRecord record)
    {
        foreach (StagedBlob blob in record.Placements.Select(static p => p.Staged).OfType<StagedBlob>())
        {
            engine.Staging.Add(blob);
        }
    }

    private static void LoadIndex(EngineContext engine, Manifest manifest)
    {
        using var runs = new RunMerger(engine.Storage, manifest.Runs);
        using var index = new IndexLoading(engine.Index);
        while (runs.Next())
        {
            if (!runs.Removed)
            {
                engine.Catalog.Load(runs.Key, runs.Value);
                index.Add(runs.Key, runs.Value);
            }
        }

        engine.Catalog.EndLoad();
        index.End();
    }
}
