using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Reading;
using Cairn.Store.Segments;
using Cairn.Store.Staging;

namespace Cairn.Store.Catalog;

/// <summary>
/// All of the store's metadata, on top of the index: collections, onodes, extent maps, omap and PG metadata. The caller
/// holds the store's lock. While the index is probed, a lookup that would read the disk finds nothing; see
/// <see cref="IndexReader"/>.
/// </summary>
internal sealed class StoreCatalog
{
    private readonly IndexStore _index;
    private readonly StagingTable _staging;
    private readonly CatalogIdAllocator _ids = new();
    private readonly ExtentAccounting _accounting;
    private readonly RecordCache _cache;
    private readonly RecordWriter _records;

    /// <summary>Most operations are on the same object as the previous one, whether it exists or not.</summary>
    private (ulong Keyspace, ObjectId? Id, Onode? Onode) _last;

    private (ulong, long, long, long, int) _savedSummary = (1, 0, 0, 0, 0);

    public StoreCatalog(
        IndexStore index,
        SegmentTable segments,
        StagingTable staging,
        DataBlockCache cache,
        int onodesCached
    )
    {
        (_index, _staging, _records) = (index, staging, new RecordWriter(index));
        _cache = new RecordCache(index, 2 * onodesCached); // A small object also has a chunk.
        SegmentRecords = new SegmentRecords(index, segments);
        _accounting = new ExtentAccounting(segments, SegmentRecords, staging, cache);
        Garbage = new GarbageQueue(index, _ids);
        Log = new LogTable(index, _ids);
        Collections = new CollectionTable(index, _ids, Log, Garbage);
        Omap = new OmapTable(index, _ids, _cache, Garbage);
        Clones = new SnapshotCloneManager(this);
    }

    public CollectionTable Collections { get; }

    public LogTable Log { get; }

    public OmapTable Omap { get; }

    public SnapshotCloneManager Clones { get; }

    public GarbageQueue Garbage { get; }

    public SegmentRecords SegmentRecords { get; }

    /// <summary>
    /// The number of heads and clones, including those of removed collections that have not been deleted yet.
    /// </summary>
    public long ObjectCount { get; private set; }

    public long DataBytes => _accounting.DataBytes;

    /// <summary>
    /// The number of bytes that defragmentation may still read and write. Small overwrites add to it.
    /// </summary>
    public long DefragmentationCredit { get; set; }

    /// <inheritdoc cref="RecordCache.DirtyCount"/>
    public int DirtyCount => _cache.DirtyCount;

    public Collection? Find(PgId pg) => Collections.Find(pg);

    public Onode? Find(Collection collection, ObjectId id)
    {
        ulong keyspace = collection.Keyspaces.Find(id.SortHash).Keyspace;
        bool isRepeated = _last.Keyspace == keyspace && id.Equals(_last.Id) && _last.Onode?.IsCached != false;
        Onode? onode =
            isRepeated ? _last.Onode
            : keyspace == 0 ? null
            : _cache.Find(keyspace, id) ?? Load(keyspace, collection, id);
        if (onode is not null)
        {
            (onode.IsReferenced, onode.Collection) = (true, collection); // A split may have moved it.
        }

        _last = isRepeated || _index.HasMissed ? _last : (keyspace, id, onode);
        return onode;
    }

    /// <summary>Returns an onode that may be newer than its record. It does not use the index.</summary>
    public Onode? FindCached(ulong keyspace, ObjectId id) => _cache.Find(keyspace, id);

    /// <summary>Returns a chunk that may be newer than its record. It does not use the index.</summary>
    public Chunk? FindCached(ChunkId id) => _cache.Find(id);

    /// <param name="uid">The ID that the object had in another collection, or 0 for a new object.</param>
    public Onode CreateOnode(Collection collection, ObjectId id, ulong uid = 0)
    {
        Invariant.Require(id.Pool == collection.Pg.Pool, $"{id} does not belong to the pool of pg {collection.Pg}");
        KeyspaceRange range = collection.Keyspaces.Find(id.SortHash);
        if (range.Keyspace == 0)
        {
            collection.Keyspaces.Assign(range = range with { Keyspace = _ids.Allocate() });
            collection.IsDirty = true;
        }

        // Listings must see the object at once. They take its content from the cache until it has been written.
        var onode = new Onode(uid == 0 ? _ids.Allocate() : uid, range.Keyspace, collection, id) { IsInIndex = true };
        _index.Put(onode.GetKey(_records.Key), [], isNew: true);
        if (onode.HasNamespaceRecord)
        {
            _index.Put(_records.Key.InNamespace(range.Keyspace, id), [], isNew: true);
        }

        _cache.Add(onode);
        _cache.MarkDirty(onode);
        ObjectCount++;
        _last = (range.Keyspace, id, onode);
        return onode;
    }

    /// <summary>Removes an onode with its data and its omap, regardless of any clones.</summary>
    public void RemoveOnode(Onode onode)
    {
        foreach (uint number in onode.EnumerateChunks().ToList())
        {
            PunchHole(onode, number, 0, ExtentLayout.ChunkBytes);
        }

        Omap.Release(onode);
        Unlist(onode);
    }

    /// <summary>Removes only the records that lead from an object's name to its onode.</summary>
    public void Unlist(Onode onode)
    {
        _cache.MarkDirty(onode);
        _cache.Delete(onode);
        if (onode.HasNamespaceRecord)
        {
            _index.Delete(_records.Key.InNamespace(onode.Keyspace, onode.Id));
        }

        ObjectCount--;
    }

    /// <returns>Null if the object has no data in this chunk.</returns>
    public Chunk? FindChunk(Onode onode, uint number)
    {
        if (number == 0 && onode.FirstChunk is { IsCached: true } first)
        {
            first.IsReferenced = true;
            return first;
        }

        Chunk? chunk = !onode.HasChunk(number)
            ? null
            : FindChunk(new ChunkId(onode.Uid, number))
                ?? (
                    _index.HasMissed
                        ? null
                        : throw new StoreFailedException($"chunk {number} of {onode} is missing from the index")
                );
        onode.FirstChunk = number == 0 ? chunk : onode.FirstChunk;
        return chunk;
    }

    /// <summary>Finds a chunk without its onode, which those that only move data do not need.</summary>
    public Chunk? FindChunk(ChunkId id)
    {
        Chunk? chunk = _cache.Find(id);
        if (chunk is null && _index.TryGet(_records.Key.Chunk(id), out ReadOnlySpan<byte> value, isExpected: true))
        {
            _cache.Add(chunk = ChunkCodec.Decode(id, value));
        }

        chunk?.IsReferenced = true;
        return chunk;
    }

    /// <summary>
    /// Returns the object's view of the chunk that contains the offset <paramref name="from"/>. For a clone, this
    /// includes the data shared with newer clones and the head, but only between the two offsets. The result must not
    /// be modified.
    /// </summary>
    public Chunk? ResolveChunk(Onode onode, ulong from, ulong to)
    {
        (ulong number, ulong first) = Math.DivRem(from, ExtentLayout.ChunkBytes);
        return onode.NewerSnapshot == 0
            ? FindChunk(onode, (uint)number)
            : Clones.ResolveChunk(
                onode,
                (uint)number,
                ((int)first, (int)Math.Min(ExtentLayout.ChunkBytes, first + (to - from)))
            );
    }

    /// <summary>Returns a clone or the head that an onode refers to.</summary>
    /// <returns>Null only if the index has missed.</returns>
    public Onode? FindAdjacent(Onode onode, ulong snapshot) =>
        Find(onode.Collection, snapshot == onode.OlderSnapshot ? onode.OlderId : onode.Id.AtSnapshot(snapshot))
        ?? (
            _index.HasMissed
                ? null
                : throw new StoreFailedException($"{onode} refers to clone {snapshot:x}, which does not exist")
        );

    /// <summary>Marks the onode dirty. Must be called before it changes.</summary>
    public void MarkDirty(Onode onode) => _cache.MarkDirty(onode);

    /// <summary>Updates the cache weight of an onode. Must be called after its xattrs have changed.</summary>
    public void OnXattrsChanged(Onode onode) => _cache.UpdateWeight(onode);

    /// <summary>Puts an extent into a chunk, replacing any overlapping data.</summary>
    public Chunk PutExtent(Onode onode, uint number, in Extent extent)
    {
        Chunk? chunk = FindChunk(onode, number);
        if (chunk is null)
        {
            _cache.MarkDirty(onode);
            onode.AddChunk(number);
            _cache.Add(chunk = new Chunk(new ChunkId(onode.Uid, number)));
        }

        long before = DataBytes;
        PutExtent(chunk, extent);
        UpdateOwnedBytes(onode, before);
        return chunk;
    }

    /// <summary>Gives a range of a chunk a new location. The range must already have data.</summary>
    public void PutExtent(Chunk chunk, in Extent extent)
    {
        _cache.MarkDirty(chunk);
        chunk.Put(extent, _accounting);
        _cache.UpdateWeight(chunk);
        if (extent.IsStored)
        {
            SegmentRecords.AddOwner(extent.Slot, chunk.Id);
        }
    }

    /// <summary>Punches a hole in a chunk, which must exist.</summary>
    public void PunchHole(Onode onode, uint number, int from, int to)
    {
        Chunk chunk = FindChunk(onode, number)!;
        _cache.MarkDirty(chunk);
        long before = DataBytes;
        chunk.PunchHole(from, to, _accounting);
        UpdateOwnedBytes(onode, before);
        if (chunk.IsEmpty)
        {
            _cache.MarkDirty(onode);
            onode.RemoveChunk(number);
            _cache.Delete(chunk);
        }
    }

    /// <summary>Freezes all changes at the start of a checkpoint.</summary>
    public void FreezeForCheckpoint()
    {
        CatalogSummary summary = new(_ids.Next, ObjectCount, DataBytes, DefragmentationCredit, _staging.ListChunks());
        var current = (summary.NextId, ObjectCount, DataBytes, DefragmentationCredit, summary.StagedChunks.Count);
        if (current != _savedSummary || summary.StagedChunks.Count > 0)
        {
            summary.Encode(_records.BeginValue());
            _records.Put(CatalogSummary.Key);
            _savedSummary = current;
        }

        Collections.Flush();
        SegmentRecords.Flush();
        _cache.Freeze();
        Log.FreezeDirtyBlocks();
        _index.Freeze();
    }

    /// <summary>Writes up to <paramref name="max"/> frozen onodes, chunks or log blocks to the index.</summary>
    /// <returns>False if none remain.</returns>
    public bool FlushFrozenEntries(int max) => _cache.FlushFrozen(max) || Log.FlushFrozenBlocks(max);

    public void TrimCache() => _cache.Trim();

    /// <summary>
    /// Loads the part of the checkpoint that is kept in memory. The staged writes must have been loaded.
    /// </summary>
    /// <exception cref="StoreFailedException">A record is invalid, or refers to one that does not exist.</exception>
    public void Load()
    {
        List<ChunkId> staged = [];
        _index.ScanBlocking(new IndexScan([(byte)RecordKind.Summary], [(byte)RecordKind.Garbage], (key, value) =>
            {
                try
                {
                    Load(key, value, staged);
                    return true;
                }
                catch (MalformedDataException e)
                {
                    throw new StoreFailedException(
                        $"index record {Convert.ToHexStringLower(key)} is corrupt: {e.Message}",
                        e
                    );
                }
            }));
        foreach (Collection collection in Collections.All)
        {
            LogTable.EndLoad(collection);
        }

        foreach (ChunkId id in staged)
        {
            foreach (Extent extent in (FindChunk(id)?.Extents.ToArray() ?? []).Where(static e => e.IsStaged))
            {
                _staging.AddReference(
                    _staging.Contains(extent.Write)
                        ? extent.Write
                        : throw new StoreFailedException($"{extent.Write} is not in the WAL"),
                    id
                );
            }
        }
    }

    private void Load(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, List<ChunkId> staged)
    {
        switch ((RecordKind)key[0])
        {
            case RecordKind.Summary:
                (_ids.Next, ObjectCount, _accounting.DataBytes, DefragmentationCredit, List<ChunkId> chunks) =
                    CatalogSummary.Decode(value);
                _savedSummary = (_ids.Next, ObjectCount, DataBytes, DefragmentationCredit, chunks.Count);
                staged.AddRange(chunks);
                break;
            case RecordKind.SegmentUsage:
                SegmentRecords.LoadUsage(key, value);
                break;
            default:
                Collections.Load(key, value);
                break;
        }
    }

    private Onode? Load(ulong keyspace, Collection collection, ObjectId id)
    {
        if (!_index.TryGet(_records.Key.Onode(keyspace, id), out ReadOnlySpan<byte> value))
        {
            return null;
        }

        Onode onode = OnodeCodec.Decode(keyspace, collection, id, value);
        _cache.Add(onode);
        return onode;
    }

    private void UpdateOwnedBytes(Onode changed, long dataBytesBefore)
    {
        if (changed.IsClone && DataBytes != dataBytesBefore)
        {
            _cache.MarkDirty(changed);
            changed.OwnedBytes += DataBytes - dataBytesBefore;
            changed.Collection.CloneBytes += DataBytes - dataBytesBefore;
            changed.Collection.IsDirty = true;
        }
    }
}
