using System.Globalization;
using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Reading;
using Cairn.Store.Segments;
using Cairn.Store.Wal;

namespace Cairn.Store.Tools;

/// <summary>Checks an entire offline store: its structure, every checksum, the space accounting, and unreferenced files.</summary>
internal sealed class Fsck(EngineContext engine)
{
    private readonly List<string> _errors = [];
    private readonly List<string> _notes = [];
    private readonly Dictionary<int, long> _live = [];
    private readonly DiskReader _disk = new(engine.Buffers);
    private long _objects;
    private long _verified;

    public static FsckReport Run(IBlockStorage storage, StoreOptions options)
    {
        EngineContext engine;
        try
        {
            engine = StoreLoader.Load(storage, options);
        }
        catch (StoreFailedException e)
        {
            return new FsckReport([e.Message], [], 0, 0, 0, 0);
        }

        using (engine)
        {
            return Run(engine);
        }
    }

    /// <summary>Checks a loaded engine, which must not be used concurrently.</summary>
    public static FsckReport Run(EngineContext engine) => new Fsck(engine).Run();

    private FsckReport Run()
    {
        int collections = 0;
        foreach (Collection collection in engine.Catalog.Collections)
        {
            collections++;
            Check(collection, collection.Objects);
            Check(collection, collection.Clones);
            CheckLog(collection);
        }

        CheckSpaceAccounting();
        CheckFiles();
        return new FsckReport(_errors, _notes, collections, _objects, engine.Catalog.DataBytes, _verified);
    }

    private void Check(Collection collection, SortKeyList list)
    {
        ObjectSortKey? before = null;
        foreach (ObjectSortKey key in list.EnumerateAll().ToList())
        {
            _objects++;
            if (before is { } b && b.CompareTo(key) >= 0)
            {
                _errors.Add($"pg {collection.Pg}: onodes {b.Uid} and {key.Uid} are out of order");
            }

            before = key;
            try
            {
                Check(collection, key);
            }
            catch (Exception e) when (e is StoreFailedException or FormatException or Cairn.Common.InvariantException)
            {
                _errors.Add($"pg {collection.Pg}, onode {key.Uid}: {e.Message}");
            }

            engine.Catalog.TrimCache();
        }
    }

    private void CheckLog(Collection collection)
    {
        foreach ((LogTableBlock earlier, LogTableBlock later) in collection.Log.Zip(collection.Log.Skip(1)))
        {
            if (earlier.Last >= later.First)
            {
                _errors.Add($"pg {collection.Pg}: log blocks {earlier.Id} (ending at {earlier.Last}) and {later.Id} (starting at "
                    + $"{later.First}) overlap");
            }
        }
    }

    private void Check(Collection collection, ObjectSortKey key)
    {
        Onode onode = engine.Catalog.GetByUid(key.Uid);
        string name = $"{onode.Id} in pg {collection.Pg}";
        if (ObjectSortKey.From(onode) != key || !ReferenceEquals(onode.Collection, collection))
        {
            _errors.Add($"{name} is listed under the wrong sort key or collection");
        }

        if (onode.Id.Hash != new ObjectId(onode.Id.Pool, onode.Id.Namespace, onode.Id.Name).Hash)
        {
            _errors.Add($"{name} has an incorrect hash");
        }

        CheckCloneChain(onode, name);
        Check(onode, 0, onode.FirstChunk, name);
        foreach (uint number in onode.ExtraChunks.EnumerateAll())
        {
            Check(onode, number, engine.Catalog.FindChunk(onode, number)!, name);
        }
    }

    /// <summary>
    /// Checks that an object's clones link to each other in order. A clone without its newer neighbor would lack the data that they share.
    /// </summary>
    private void CheckCloneChain(Onode onode, string name)
    {
        if (onode.OlderSnapshot != 0 && engine.Catalog.Find(onode.Collection, onode.OlderId)?.NewerSnapshot != onode.Id.Snapshot)
        {
            _errors.Add($"{name}: older clone {onode.OlderSnapshot:x} is missing or does not link back to this object");
        }

        if (onode.NewerSnapshot != 0
            && engine.Catalog.Find(onode.Collection, onode.Id.AtSnapshot(onode.NewerSnapshot))?.OlderSnapshot != onode.Id.Snapshot)
        {
            _errors.Add($"{name}: the newer clone or head is missing or does not link back to this clone");
        }
    }

    private void Check(Onode onode, uint number, Chunk chunk, string name)
    {
        int end = 0;
        ulong start = (ulong)number * ExtentLayout.ChunkBytes;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            if (extent.Offset < end || extent.Length <= 0 || extent.End > ExtentLayout.ChunkBytes || start + (ulong)extent.End > onode.Size)
            {
                _errors.Add(
                    $"{name}: extent {extent.Offset}+{extent.Length} of chunk {number} is empty, overlaps another extent, "
                    + "or extends beyond the chunk or the object");
            }

            if (extent.IsHole && onode.NewerSnapshot == 0)
            {
                _errors.Add($"{name}: chunk {number} has an explicit hole at offset {extent.Offset}, but the object is not a clone");
            }

            end = extent.End;
            if (extent.IsStored)
            {
                _live[extent.Slot] = _live.GetValueOrDefault(extent.Slot) + extent.Length;
                VerifyExtent(extent, name);
            }
        }
    }

    private void VerifyExtent(Extent extent, string name)
    {
        try
        {
            if ((long)extent.Position + extent.StoredLength > engine.Segments.SegmentBytes)
            {
                throw new ObjectCorruptException($"{name}: extent extends beyond the end of segment {extent.Slot}");
            }

            byte[] bytes = new byte[extent.Length];
            Segment segment = engine.Segments[extent.Slot];
            _disk.Read([new ExtentRead(segment, engine.Segments.GetFile(extent.Slot), extent, 0)], bytes, name);
            _verified += extent.StoredLength;
        }
        catch (Exception e) when (e is IOException)
        {
            _errors.Add(e.Message);
        }
    }

    private void CheckSpaceAccounting()
    {
        foreach (Segment segment in engine.Segments.All)
        {
            long counted = _live.GetValueOrDefault(segment.Slot);
            if (segment.LiveBytes != counted)
            {
                _errors.Add($"segment {segment.Slot} is recorded as having {segment.LiveBytes} live bytes, but actually has {counted}");
            }
        }
    }

    private void CheckFiles()
    {
        int unused = 0;
        foreach (string name in engine.Storage.List("data").Where(static n => n != ".keep"))
        {
            if (!int.TryParse(name, CultureInfo.InvariantCulture, out int slot)
                || (slot >= engine.Segments.PlannedSlots && !_live.ContainsKey(slot)))
            {
                _notes.Add($"data/{name} does not belong to the store and can be deleted");
            }
            else if (!_live.ContainsKey(slot))
            {
                unused++;
            }
        }

        _notes.Add($"{unused} segment file(s) contain no live data and will be reused");
        _notes.Add($"{WalFormat.List(engine.Storage).Count} WAL file(s), {engine.Manifest.Runs.Count} index run(s) totaling "
            + $"{engine.Manifest.RunBytes} bytes, {engine.Staging.Count} small write(s) not yet flushed to segments");
        foreach (IndexRun run in engine.Manifest.Runs)
        {
            if (!engine.Storage.Exists(IndexRunFormat.GetFileName(run.Id)))
            {
                _errors.Add($"{IndexRunFormat.GetFileName(run.Id)} is missing");
            }
        }
    }
}
