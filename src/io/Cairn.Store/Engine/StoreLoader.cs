using Cairn.Store.Devices;
using Cairn.Store.Index;
using Cairn.Store.Layout;
using Cairn.Store.Segments;
using Cairn.Store.Wal;

namespace Cairn.Store.Engine;

/// <summary>
/// Opens a store. It reads a small part of the newest checkpoint, then replays the later transactions from the WAL.
/// </summary>
internal static class StoreLoader
{
    /// <summary>Opens the last checkpoint, cleans up the files that it does not need, and replays the WAL.</summary>
    /// <param name="destage">
    /// Whether to move small writes to segments during replay. It is false for a store that is only inspected.
    /// </param>
    public static EngineContext Load(IBlockStorage storage, StoreOptions options, bool destage = false)
    {
        Superblock superblock = ReadSuperblock(storage);
        Manifest manifest = Manifest.Read(storage);
        var engine = new EngineContext(storage, superblock, options, manifest);
        try
        {
            DeleteOrphanedTables(storage, manifest);
            foreach (IndexTable table in manifest.Tables)
            {
                engine.TableFiles.Open(table);
            }

            ReclaimWalFiles(engine);
            new WalReplayer(engine, manifest, destage).Replay();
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

    /// <summary>Deletes the tables that the manifest does not list, because they are unfinished or obsolete.</summary>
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
    /// Disposes of the WAL files that the checkpoint does not need. A WAL file with a slot doubles as a data file
    /// (segment), so it is renamed instead of deleted, and keeps its slot while it is needed.
    /// </summary>
    private static void ReclaimWalFiles(EngineContext engine)
    {
        foreach (WalFile file in WalFormat.List(engine.Storage))
        {
            bool isNeeded = file.Number >= engine.Manifest.WalFile;
            if (file.Slot is int slot)
            {
                RestoreOrReclaimSlot(engine, file, slot, isNeeded);
            }
            else if (!isNeeded)
            {
                engine.Storage.Delete(file.Name);
            }
        }
    }

    /// <summary>
    /// Lets a WAL file keep its slot if replay needs the file, and otherwise renames it to the segment of that slot.
    /// </summary>
    private static void RestoreOrReclaimSlot(EngineContext engine, WalFile file, int slot, bool isNeeded)
    {
        if (isNeeded)
        {
            IBlockFile opened = engine.Storage.Open(file.Name, create: false);
            engine.Segments.RestoreWalSlot(slot, opened);
        }
        else
        {
            engine.Storage.Rename(file.Name, SegmentTable.GetFileName(slot));
        }
    }
}
