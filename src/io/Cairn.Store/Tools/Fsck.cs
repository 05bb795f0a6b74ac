using System.Globalization;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Layout;
using Cairn.Store.Maintenance;
using Cairn.Store.Reading;
using Cairn.Store.Segments;
using Cairn.Store.Wal;

namespace Cairn.Store.Tools;

/// <summary>
/// Checks an entire offline store: its structure, every checksum, the space accounting, and unreferenced files.
/// </summary>
internal sealed class Fsck(EngineContext engine)
{
    private readonly List<string> _errors = [];
    private readonly List<string> _notes = [];

    /// <summary>The live bytes that have been counted in each slot.</summary>
    private readonly Dictionary<int, long> _liveBytesBySlot = [];

    /// <summary>The omaps of the current collection that have been checked. Clones may share an omap.</summary>
    private readonly HashSet<ulong> _checkedOmaps = [];

    private readonly DiskReader _disk = new(engine.Buffers);
    private long _objects;
    private long _dataBytes;
    private long _verifiedBytes;

    public static FsckReport Run(IBlockStorage storage, StoreOptions options)
    {
        EngineContext engine;
        try
        {
            engine = StoreLoader.Load(storage, options);
        }
        catch (StoreFailedException e)
        {
            return new FsckReport([e.Message], Notes: [], Collections: 0, Objects: 0, DataBytes: 0, BytesVerified: 0);
        }

        using (engine)
        {
            return Run(engine);
        }
    }

    /// <summary>Checks a loaded engine, which must not be used concurrently.</summary>
    public static FsckReport Run(EngineContext engine) => new Fsck(engine).Run();

    /// <summary>
    /// Runs all checks. An error that escapes a check ends the checks of the contents, but the files are still checked.
    /// </summary>
    private FsckReport Run()
    {
        Collection[] collections = [.. engine.Catalog.Collections.All];
        try
        {
            CheckMetadataCopies();
            CheckTables();
            foreach (Collection collection in collections)
            {
                CheckObjects(collection, isRemoved: false);
                CheckLog(collection);
            }

            CheckRemovedObjects();
            CheckSpaceAccounting();
        }
        catch (Exception e) when (e is StoreFailedException or FormatException)
        {
            _errors.Add(e.Message);
        }

        CheckFiles();
        return new FsckReport(_errors, _notes, collections.Length, _objects, engine.Catalog.DataBytes, _verifiedBytes);
    }

    /// <summary>Reports bad copies of the store's own records. One that a crash can explain is only noted.</summary>
    private void CheckMetadataCopies()
    {
        foreach (BadCopy copy in MetadataCopies.FindBad(engine.Storage))
        {
            List<string> findings = copy.Defect == CopyDefect.Damaged ? _errors : _notes;
            findings.Add($"{copy.Describe()}; starting the OSD rewrites it from the other copy");
        }
    }

    /// <summary>Verifies every block of the index, including those whose records have been replaced.</summary>
    private void CheckTables()
    {
        const int ReadaheadPages = 64;
        using PageSet pages = new(engine.TableFiles, engine.Buffers) { IsBlocking = true, IsDirect = true };
        foreach (IndexTable table in engine.Manifest.Tables)
        {
            int page = 0;
            while (page < table.Pages && pages.TryGet(table, page, ReadaheadPages, out ReadOnlySpan<byte> payload))
            {
                page += BlockFrame.GetPageCount(payload.Length);
            }
        }
    }

    /// <summary>Checks the objects that are waiting to be deleted, which still count toward the totals.</summary>
    private void CheckRemovedObjects()
    {
        byte[] from = [(byte)RecordKind.Garbage];
        List<Garbage> queue = GarbageCollector.List(engine.Index.ScanBlocking, ref from, int.MaxValue);
        foreach (Garbage garbage in queue)
        {
            if (garbage.Kind == GarbageKind.Objects)
            {
                CheckObjects(garbage.ToCollection(), isRemoved: true);
            }
        }
    }

    /// <summary>
    /// Checks every clone and head of a collection, and the recorded totals of the data that they own.
    /// </summary>
    private void CheckObjects(Collection collection, bool isRemoved)
    {
        long cloneBytes = 0;
        int earlierErrors = _errors.Count;
        CollectionUsage actualUsage = new();
        _checkedOmaps.Clear();
        foreach (ObjectId id in EnumerateClonesAndHeads(collection))
        {
            CheckedSize size = CheckObject(collection, id, isRemoved);
            cloneBytes += size.CloneBytes;

            // The recorded usage omits pending and temporary objects, and those that the background count has not
            // reached.
            if (UsageTable.IsCountable(id) && collection.Usage.HasCounted(id))
            {
                actualUsage.Add(id.Namespace, id.Snapshot, size.DataBytes);
                actualUsage.MetadataBytes += size.MetadataBytes;
            }
        }

        // The usage can be compared only if no object is damaged, because the size of such an object is not known.
        if (_errors.Count == earlierErrors)
        {
            CheckUsage(collection, actualUsage);
        }

        // The recorded total is null if it is unknown, as after a split.
        if (collection.CloneBytes is not null && collection.CloneBytes != cloneBytes)
        {
            _errors.Add(
                $"pg {collection.Pg} is recorded as having {collection.CloneBytes} bytes in clones, "
                    + $"but actually has {cloneBytes}"
            );
        }
    }

    /// <summary>Subtracts a collection's recorded counts from the actual ones, which must leave nothing.</summary>
    private void CheckUsage(Collection collection, CollectionUsage actual)
    {
        if (collection.Usage.MetadataBytes != actual.MetadataBytes)
        {
            _errors.Add(
                $"pg {collection.Pg} is recorded as having {collection.Usage.MetadataBytes} bytes of metadata, "
                    + $"but actually has {actual.MetadataBytes}"
            );
        }

        foreach ((UsageKey key, long bytes) in UsageTable.ListAll(engine.Index.ScanBlocking, collection.Usage.TableId))
        {
            actual.AddChange(key, -bytes);
        }

        foreach ((UsageKey key, long bytes) in collection.Usage.Changes)
        {
            actual.AddChange(key, -bytes);
        }

        foreach (string nspace in actual.Changes.Keys.Select(static key => key.Namespace).Distinct())
        {
            _errors.Add($"pg {collection.Pg}: the recorded usage of namespace '{nspace}' differs from its objects");
        }
    }

    private IEnumerable<ObjectId> EnumerateClonesAndHeads(Collection collection)
    {
        const int BatchSize = 1024;
        KeyspaceLister lister = new(
            engine.Catalog,
            engine.Index.ScanBlocking,
            collection.Pg.Pool,
            collection.Keyspaces.List()
        );

        // There is one listing for the clones and one for the heads. Each returns the batch after a given object.
        foreach (Func<ObjectId?, List<ObjectId>> listAfter in lister.GetCloneAndHeadListings(BatchSize))
        {
            for (List<ObjectId> batch = listAfter(null); batch.Count > 0; batch = listAfter(batch[^1]))
            {
                foreach (ObjectId id in batch)
                {
                    yield return id;
                }
            }
        }
    }

    private void CheckLog(Collection collection)
    {
        foreach ((LogTableBlock earlier, LogTableBlock later) in collection.Log.Zip(collection.Log.Skip(1)))
        {
            if (earlier.Last >= later.First)
            {
                _errors.Add(
                    $"pg {collection.Pg}: log blocks {earlier.Id} (ending at {earlier.Last}) "
                        + $"and {later.Id} (starting at {later.First}) overlap"
                );
            }
        }
    }

    /// <summary>
    /// Checks an object's hash, clone links and data, and adds it to the totals. Any problem is recorded as an error.
    /// </summary>
    /// <returns>The size of the object, which is 0 if the check could not be completed.</returns>
    private CheckedSize CheckObject(Collection collection, ObjectId id, bool isRemoved)
    {
        string location = isRemoved ? "a removed PG" : $"pg {collection.Pg}";
        string name = $"{id} in {location}";
        _objects++;
        try
        {
            Onode onode = engine.Catalog.Find(collection, id)
                ?? throw new StoreFailedException("it is listed, but has no onode");

            uint hashOfName = new ObjectId(id.Pool, id.Namespace, id.Name).Hash;
            if (id.Hash != hashOfName)
            {
                _errors.Add($"{name} has an incorrect hash");
            }

            if (!isRemoved)
            {
                CheckCloneChain(onode, name);
            }

            long dataBytes = CheckObjectData(onode, name);
            long metadataBytes = onode.MetadataBytes + CheckOmapSize(onode, name);
            return new CheckedSize(dataBytes, CloneBytes: onode.OwnedBytes, metadataBytes);
        }
        catch (Exception e) when (e is StoreFailedException or FormatException or Cairn.Common.InvariantException)
        {
            _errors.Add($"{name}: {e.Message}");
            return new CheckedSize(DataBytes: 0, CloneBytes: 0, MetadataBytes: 0);
        }
        finally
        {
            engine.Catalog.TrimCache();
        }
    }

    /// <summary>
    /// Checks that an object's clones link to each other in order. A clone without its newer neighbor would lack the
    /// data that they share.
    /// </summary>
    private void CheckCloneChain(Onode onode, string name)
    {
        bool hasOlderClone = onode.OlderSnapshot != 0;
        if (hasOlderClone)
        {
            Onode? older = engine.Catalog.Find(onode.Collection, onode.OlderId);
            if (older is null || older.NewerSnapshot != onode.Id.Snapshot)
            {
                _errors.Add(
                    $"{name}: older clone {onode.OlderSnapshot:x} is missing or does not link back to this object"
                );
            }
        }

        bool hasNewerVersion = onode.NewerSnapshot != 0;
        if (hasNewerVersion)
        {
            Onode? newer = engine.Catalog.Find(onode.Collection, onode.Id.AtSnapshot(onode.NewerSnapshot));
            if (newer is null || newer.OlderSnapshot != onode.Id.Snapshot)
            {
                _errors.Add($"{name}: the newer clone or head is missing or does not link back to this clone");
            }
        }
    }

    /// <summary>Compares the recorded size of an object's omap, if it has one yet, with the omap's records.</summary>
    /// <returns>The size of the records, or 0 if there is no omap or it has been checked before.</returns>
    private long CheckOmapSize(Onode onode, string name)
    {
        if (onode.OmapId == 0 || _checkedOmaps.Contains(onode.OmapId))
        {
            return 0;
        }

        _checkedOmaps.Add(onode.OmapId);
        OmapMeasurement actual = new(onode.OmapId, OmapOwner.Of(onode));
        while (!actual.IsComplete)
        {
            actual.RunStep(engine.Index.ScanBlocking);
        }

        OmapSize? recorded = engine.Catalog.OmapSizes.Find(onode.OmapId);
        if (recorded is not null && recorded != actual.Size)
        {
            _errors.Add($"{name}: the omap is recorded as {recorded}, but actually is {actual.Size}");
        }

        return actual.Size.Bytes;
    }

    /// <summary>Checks an object's chunks, and adds their size to the total.</summary>
    /// <returns>The size of the chunks.</returns>
    /// <exception cref="StoreFailedException">
    /// The recorded size of the data that it owns as a clone is wrong.
    /// </exception>
    private long CheckObjectData(Onode onode, string name)
    {
        long bytes = 0;
        foreach (uint number in onode.EnumerateChunks())
        {
            Chunk chunk = engine.Catalog.FindChunk(onode, number)!;
            bytes += CheckChunk(onode, chunk, name);
        }

        _dataBytes += bytes;

        long expectedOwnedBytes = onode.IsClone ? bytes : 0;
        if (onode.OwnedBytes != expectedOwnedBytes)
        {
            throw new StoreFailedException(
                $"it is recorded as owning {onode.OwnedBytes} bytes of clone data, but has {bytes}"
            );
        }

        return bytes;
    }

    /// <summary>
    /// Checks the layout of a chunk's extents. Those that are stored in a segment are also verified, and counted as its
    /// live bytes.
    /// </summary>
    /// <returns>The size of the chunk's data.</returns>
    private long CheckChunk(Onode onode, Chunk chunk, string name)
    {
        uint number = chunk.Id.Number;
        int previousEnd = 0;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            CheckExtentLayout(onode, number, extent, previousEnd, name);
            previousEnd = extent.End;
            if (extent.IsStored)
            {
                _liveBytesBySlot[extent.Slot] = _liveBytesBySlot.GetValueOrDefault(extent.Slot) + extent.Length;
                VerifyExtent(extent, name);
            }
        }

        return chunk.DataBytes;
    }

    /// <summary>Checks an extent's bounds, and that it is an explicit hole only if it belongs to a clone.</summary>
    private void CheckExtentLayout(Onode onode, uint number, in Extent extent, int previousEnd, string name)
    {
        ulong chunkStart = (ulong)number * ExtentLayout.ChunkBytes;
        bool overlaps = extent.Offset < previousEnd;
        bool isOutOfBounds = extent.End > ExtentLayout.ChunkBytes || chunkStart + (ulong)extent.End > onode.Size;
        if (overlaps || extent.Length <= 0 || isOutOfBounds)
        {
            _errors.Add(
                $"{name}: extent {extent.Offset}+{extent.Length} of chunk {number} is empty, "
                    + "overlaps another extent, or extends beyond the chunk or the object"
            );
        }

        // A clone reads the ranges that it lacks from the next newer clone or the head, so it needs explicit holes to
        // hide that data. NewerSnapshot is 0 if the object has no such neighbor.
        if (extent.IsHole && onode.NewerSnapshot == 0)
        {
            _errors.Add(
                $"{name}: chunk {number} has an explicit hole at offset {extent.Offset}, "
                    + "but the object is not a clone"
            );
        }
    }

    /// <summary>Reads a stored extent, which verifies its checksums. A failure is recorded as an error.</summary>
    private void VerifyExtent(Extent extent, string name)
    {
        try
        {
            // StoredLength is the size of the extent on disk, and Length is the size of the data that it holds.
            if ((long)extent.Position + extent.StoredLength > engine.Segments.SegmentBytes)
            {
                throw new ObjectCorruptException($"{name}: extent extends beyond the end of segment {extent.Slot}");
            }

            byte[] bytes = new byte[extent.Length];
            Segment segment = engine.Segments[extent.Slot];
            IBlockFile file = engine.Segments.GetFile(extent.Slot);
            ExtentRead piece = new(segment, file, extent, ResultOffset: 0);
            _disk.Read([piece], bytes, name);
            _verifiedBytes += extent.StoredLength;
        }
        catch (IOException e)
        {
            // This includes ObjectCorruptException, which is an IOException.
            _errors.Add(e.Message);
        }
    }

    private void CheckSpaceAccounting()
    {
        foreach (Segment segment in engine.Segments.All)
        {
            CheckSegmentUsage(segment);
        }

        if (_objects != engine.Catalog.ObjectCount || _dataBytes != engine.Catalog.DataBytes)
        {
            _errors.Add(
                $"the store is recorded as having {engine.Catalog.ObjectCount} objects "
                    + $"with {engine.Catalog.DataBytes} bytes, but actually has {_objects} with {_dataBytes}"
            );
        }
    }

    /// <summary>Checks the recorded live bytes of a segment, and that its owner records lead to all of them.</summary>
    private void CheckSegmentUsage(Segment segment)
    {
        long counted = _liveBytesBySlot.GetValueOrDefault(segment.Slot);
        if (segment.LiveBytes != counted)
        {
            _errors.Add(
                $"segment {segment.Slot} is recorded as having {segment.LiveBytes} live bytes, "
                    + $"but actually has {counted}"
            );
            return;
        }

        if (counted <= 0)
        {
            return;
        }

        long owned = SumBytesOfOwners(segment);
        if (owned != counted)
        {
            _errors.Add($"segment {segment.Slot} has {counted} live bytes, but its owner records account for {owned}");
        }
    }

    /// <summary>Returns the bytes in a segment that belong to the chunks in its owner records.</summary>
    private long SumBytesOfOwners(Segment segment)
    {
        List<ChunkId> owners = [];
        engine.Catalog.SegmentRecords.ReadOwners(segment, first: 0, count: int.MaxValue, owners);

        long bytes = 0;
        foreach (ChunkId id in owners.Distinct())
        {
            engine.Catalog.TrimCache();

            // An owner record may be stale: its chunk may have been deleted, or its data may have moved.
            Chunk? chunk = engine.Catalog.FindChunk(id);
            if (chunk is null)
            {
                continue;
            }

            foreach (ref readonly Extent extent in chunk.Extents)
            {
                if (extent.IsStored && extent.Slot == segment.Slot)
                {
                    bytes += extent.Length;
                }
            }
        }

        return bytes;
    }

    /// <summary>
    /// Adds notes on the segment files that are unused or do not belong to the store, and on the WAL and the index.
    /// </summary>
    private void CheckFiles()
    {
        NoteUnusedSegmentFiles();

        int walFiles = WalFormat.List(engine.Storage).Count;
        _notes.Add(
            $"{walFiles} WAL file(s), {engine.Manifest.Runs.Count} index run(s) totaling "
                + $"{engine.Manifest.RunBytes} bytes, {engine.Staging.Count} small write(s) not yet flushed to segments"
        );
    }

    /// <summary>Adds notes on the segment files that have no live data or do not belong to the store.</summary>
    private void NoteUnusedSegmentFiles()
    {
        int unusedSegments = 0;
        foreach (string name in engine.Storage.List(SegmentTable.DirectoryName).Where(static n => n != ".keep"))
        {
            // A segment file is named after its slot. Only slots with live data have been counted.
            bool isSlotNumber = int.TryParse(name, CultureInfo.InvariantCulture, out int slot);
            if (isSlotNumber && _liveBytesBySlot.ContainsKey(slot))
            {
                continue;
            }

            if (isSlotNumber && slot < engine.Segments.PlannedSlots)
            {
                unusedSegments++;
            }
            else
            {
                _notes.Add($"data/{name} does not belong to the store and can be deleted");
            }
        }

        _notes.Add($"{unusedSegments} segment file(s) contain no live data and will be reused");
    }

    /// <param name="DataBytes">The bytes that a head or a clone owns.</param>
    /// <param name="CloneBytes">The same for a clone, and 0 for a head.</param>
    /// <param name="MetadataBytes">Its metadata, with its omap unless that was counted for another version.</param>
    private readonly record struct CheckedSize(long DataBytes, long CloneBytes, long MetadataBytes);
}
