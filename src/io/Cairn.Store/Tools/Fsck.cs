using System.Globalization;
using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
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
    private readonly Dictionary<int, long> _live = [];
    private readonly DiskReader _disk = new(engine.Buffers);
    private long _objects;
    private long _dataBytes;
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
        Collection[] collections = [.. engine.Catalog.Collections.All];
        try
        {
            CheckTables();
            foreach (Collection collection in collections)
            {
                CheckObjects(collection, isRemoved: false);
                CheckLog(collection);
            }

            // Objects that are waiting to be deleted still count.
            byte[] from = [(byte)RecordKind.Garbage];
            GarbageCollector
                .List(engine.Index.ScanBlocking, ref from, int.MaxValue)
                .FindAll(static g => g.Kind == GarbageKind.Objects)
                .ForEach(garbage => CheckObjects(garbage.ToCollection(), isRemoved: true));
            CheckSpaceAccounting();
        }
        catch (Exception e) when (e is StoreFailedException or FormatException)
        {
            _errors.Add(e.Message);
        }

        CheckFiles();
        return new FsckReport(_errors, _notes, collections.Length, _objects, engine.Catalog.DataBytes, _verified);
    }

    /// <summary>Verifies every block of the index, including those whose records have been replaced.</summary>
    private void CheckTables()
    {
        const int ReadaheadPages = 64;
        using PageSet pages = new(engine.TableFiles, engine.Buffers) { IsBlocking = true, IsDirect = true };
        foreach (IndexTable table in engine.Manifest.Tables)
        {
            for (
                int page = 0;
                page < table.Pages && pages.TryGet(table, page, ReadaheadPages, out ReadOnlySpan<byte> payload);

            )
            {
                page += BlockFrame.GetPageCount(payload.Length);
            }
        }
    }

    private void CheckObjects(Collection collection, bool isRemoved)
    {
        const int Batch = 1024;
        KeyspaceLister lister = new(
            engine.Catalog,
            engine.Index.ScanBlocking,
            collection.Pg.Pool,
            collection.Keyspaces.List()
        );
        long cloneBytes = 0;
        foreach (Func<ObjectId?, List<ObjectId>> list in lister.GetCloneAndHeadListings(Batch))
        {
            for (List<ObjectId> batch = list(null); batch.Count > 0; batch = list(batch[^1]))
            {
                cloneBytes += batch.Sum(id => Check(collection, id, isRemoved));
            }
        }

        if (cloneBytes != (collection.CloneBytes ?? cloneBytes))
        {
            _errors.Add(
                $"pg {collection.Pg} is recorded as having {collection.CloneBytes} bytes in clones, but actually has {cloneBytes}"
            );
        }
    }

    private void CheckLog(Collection collection)
    {
        foreach ((LogTableBlock earlier, LogTableBlock later) in collection.Log.Zip(collection.Log.Skip(1)))
        {
            if (earlier.Last >= later.First)
            {
                _errors.Add(
                    $"pg {collection.Pg}: log blocks {earlier.Id} (ending at {earlier.Last}) and {later.Id} (starting at "
                        + $"{later.First}) overlap"
                );
            }
        }
    }

    /// <returns>The bytes that the object owns if it is a clone; otherwise 0.</returns>
    private long Check(Collection collection, ObjectId id, bool isRemoved)
    {
        string name = $"{id} in {(isRemoved ? "a removed PG" : $"pg {collection.Pg}")}";
        _objects++;
        try
        {
            Onode onode = engine.Catalog.Find(collection, id)
                ?? throw new StoreFailedException("it is listed, but has no onode");
            if (id.Hash != new ObjectId(id.Pool, id.Namespace, id.Name).Hash)
            {
                _errors.Add($"{name} has an incorrect hash");
            }

            if (!isRemoved)
            {
                CheckCloneChain(onode, name);
            }

            long bytes = onode
                .EnumerateChunks()
                .Sum(number => Check(onode, engine.Catalog.FindChunk(onode, number)!, name));
            _dataBytes += bytes;
            return onode.OwnedBytes == (onode.IsClone ? bytes : 0)
                ? onode.OwnedBytes
                : throw new StoreFailedException(
                    $"it is recorded as owning {onode.OwnedBytes} bytes of clone data, but has {bytes}"
                );
        }
        catch (Exception e) when (e is StoreFailedException or FormatException or Cairn.Common.InvariantException)
        {
            _errors.Add($"{name}: {e.Message}");
            return 0;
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
        if (
            onode.OlderSnapshot != 0
            && engine.Catalog.Find(onode.Collection, onode.OlderId)?.NewerSnapshot != onode.Id.Snapshot
        )
        {
            _errors.Add($"{name}: older clone {onode.OlderSnapshot:x} is missing or does not link back to this object");
        }

        if (
            onode.NewerSnapshot != 0
            && engine.Catalog.Find(onode.Collection, onode.Id.AtSnapshot(onode.NewerSnapshot))?.OlderSnapshot
                != onode.Id.Snapshot
        )
        {
            _errors.Add($"{name}: the newer clone or head is missing or does not link back to this clone");
        }
    }

    /// <returns>The size of the chunk's data.</returns>
    private long Check(Onode onode, Chunk chunk, string name)
    {
        (int end, uint number) = (0, chunk.Id.Number);
        ulong start = (ulong)number * ExtentLayout.ChunkBytes;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            if (
                extent.Offset < end
                || extent.Length <= 0
                || extent.End > ExtentLayout.ChunkBytes
                || start + (ulong)extent.End > onode.Size
            )
            {
                _errors.Add(
                    $"{name}: extent {extent.Offset}+{extent.Length} of chunk {number} is empty, overlaps another extent, "
                        + "or extends beyond the chunk or the object"
                );
            }

            if (extent.IsHole && onode.NewerSnapshot == 0)
            {
                _errors.Add(
                    $"{name}: chunk {number} has an explicit hole at offset {extent.Offset}, but the object is not a clone"
                );
            }

            end = extent.End;
            if (extent.IsStored)
            {
                _live[extent.Slot] = _live.GetValueOrDefault(extent.Slot) + extent.Length;
                VerifyExtent(extent, name);
            }
        }

        return chunk.DataBytes;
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
                _errors.Add(
                    $"segment {segment.Slot} is recorded as having {segment.LiveBytes} live bytes, but actually has {counted}"
                );
            }
            else if (counted > 0 && SumBytesOfOwners(segment) is var owned && owned != counted)
            {
                _errors.Add(
                    $"segment {segment.Slot} has {counted} live bytes, but its owner records account for {owned}"
                );
            }
        }

        if ((_objects, _dataBytes) != (engine.Catalog.ObjectCount, engine.Catalog.DataBytes))
        {
            _errors.Add(
                $"the store is recorded as having {engine.Catalog.ObjectCount} objects with {engine.Catalog.DataBytes} bytes, "
                    + $"but actually has {_objects} with {_dataBytes}"
            );
        }
    }

    private long SumBytesOfOwners(Segment segment)
    {
        List<ChunkId> owners = [];
        engine.Catalog.SegmentRecords.ReadOwners(segment, 0, int.MaxValue, owners);
        return owners
            .Distinct()
            .Sum(id =>
            {
                engine.Catalog.TrimCache();
                return (engine.Catalog.FindChunk(id)?.Extents.ToArray() ?? []).Sum(e =>
                    e.IsStored && e.Slot == segment.Slot ? e.Length : 0L
                );
            });
    }

    private void CheckFiles()
    {
        int unused = 0;
        foreach (string name in engine.Storage.List("data").Where(static n => n != ".keep"))
        {
            if (
                !int.TryParse(name, CultureInfo.InvariantCulture, out int slot)
                || (slot >= engine.Segments.PlannedSlots && !_live.ContainsKey(slot))
            )
            {
                _notes.Add($"data/{name} does not belong to the store and can be deleted");
            }
            else if (!_live.ContainsKey(slot))
            {
                unused++;
            }
        }

        _notes.Add($"{unused} segment file(s) contain no live data and will be reused");
        _notes.Add(
            $"{WalFormat.List(engine.Storage).Count} WAL file(s), {engine.Manifest.Runs.Count} index run(s) totaling "
                + $"{engine.Manifest.RunBytes} bytes, {engine.Staging.Count} small write(s) not yet flushed to segments"
        );
    }
}
