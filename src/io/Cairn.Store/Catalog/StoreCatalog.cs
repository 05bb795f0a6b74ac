using System.Buffers;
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
/// All of the store's metadata, on top of the index: collections, onodes, extent maps, omap and PG metadata. The caller holds the store's
/// lock.
/// </summary>
internal sealed class StoreCatalog
{
    private readonly IndexStore _index;
    private readonly StagingTable _staging;
    private readonly Dictionary<PgId, Collection> _byPg = [];
    private readonly Dictionary<ulong, Collection> _byId = [];
    private readonly CatalogIdAllocator _ids = new();
    private readonly OmapTable _omap;
    private readonly NamedEntryStore _meta;
    private readonly ExtentAccounting _accounting;
    private readonly OnodeWriteBack _writeBack;
    private readonly OnodeCache _cache;

    /// <summary>While loading: the clones in the order of their IDs, which is also the order in which their chunks follow.</summary>
    private readonly Queue<(ulong Uid, Collection Collection)> _loadedClones = [];

    /// <summary>Most operations are on the same object as the previous one.</summary>
    private Onode? _lastFound;

    public StoreCatalog(IndexStore index, SegmentTable segments, StagingTable staging, DataBlockCache cache, int onodesCached)
    {
        _index = index;
        _staging = staging;
        _omap = new OmapTable(index, _ids);
        _meta = new NamedEntryStore(index, _ids, IndexRecordKind.Meta);
        Log = new LogTable(index, _ids);
        _accounting = new ExtentAccounting(segments, staging, cache);
        _writeBack = new OnodeWriteBack(index);
        _cache = new OnodeCache(onodesCached, _writeBack.Write);
        Clones = new SnapshotCloneManager(this);
    }

    /// <summary>The collections, sorted by PG.</summary>
    public IEnumerable<Collection> Collections => _byPg.Values.OrderBy(static c => c.Pg);

    public LogTable Log { get; }

    public SnapshotCloneManager Clones { get; }

    public long ObjectCount { get; private set; }

    public long DataBytes => _accounting.DataBytes;

    public Collection? Find(PgId pg) => _byPg.GetValueOrDefault(pg);

    public Collection CreateCollection(PgId pg)
    {
        var collection = new Collection(_ids.Allocate(), pg);
        _byPg.Add(pg, collection);
        _byId.Add(collection.Id, collection);
        var encoded = new ArrayBufferWriter<byte>(32);
        var writer = new ByteWriter(encoded);
        writer.WriteVarInt(pg.Pool);
        writer.WriteVarUInt(pg.Seed);
        _index.Put(new IndexKey(collection.Id, 0, IndexRecordKind.Collection), encoded.WrittenSpan, isNew: true);
        return collection;
    }

    public void RemoveCollection(Collection collection)
    {
        foreach (ObjectSortKey sortKey in collection.ListAll())
        {
            RemoveOnode(GetByUid(sortKey.Uid));
            _cache.Trim();
        }

        _meta.RemoveAll(collection.Meta);
        Log.RemoveAll(collection);
        _byPg.Remove(collection.Pg);
        _byId.Remove(collection.Id);
        _index.Delete(new IndexKey(collection.Id, 0, IndexRecordKind.Collection));
    }

    /// <summary>Moves objects from one collection to another, replacing any that have the same ID.</summary>
    public void MoveObjects(Collection from, Collection to, Func<ObjectId, bool> predicate)
    {
        if (to.Objects.Count > 0)
        {
            RemoveConflictingObjects(from, to, predicate);
        }

        foreach (ObjectSortKey sortKey in from.ListAll())
        {
            Onode onode = GetByUid(sortKey.Uid);
            if (predicate(onode.Id))
            {
                MarkDirty(onode);
                from.GetSortKeyList(onode.Id).Remove(sortKey);
                to.GetSortKeyList(onode.Id).Add(sortKey);
                onode.Collection = to;
                if (onode.IsClone)
                {
                    long bytes = onode.FirstChunk.DataBytes + onode.ExtraChunks.EnumerateAll().Sum(n => FindChunk(onode, n)!.DataBytes);
                    from.CloneBytes -= bytes;
                    to.CloneBytes += bytes;
                }
            }

            _cache.Trim();
        }
    }

    /// <summary>
    /// Removes the objects that will be replaced, with all their clones, before anything is moved. The clones of two objects must not be
    /// mixed.
    /// </summary>
    private void RemoveConflictingObjects(Collection from, Collection to, Func<ObjectId, bool> predicate)
    {
        foreach (ObjectSortKey sortKey in from.ListAll())
        {
            ObjectId id = GetByUid(sortKey.Uid).Id;
            if (predicate(id) && (Find(to, id.HeadId) ?? Find(to, id)) is { } old)
            {
                Clones.Remove(old);
            }

            _cache.Trim();
        }
    }

    public Onode? Find(Collection collection, ObjectId id)
    {
        if (_lastFound is { IsCached: true } last && ReferenceEquals(last.Collection, collection) && last.Id.Equals(id))
        {
            last.IsReferenced = true;
            return last;
        }

        if (_cache.Find(collection, id) is { } cached)
        {
            return _lastFound = cached;
        }

        SortKeyList list = collection.GetSortKeyList(id);
        for (ObjectSortKey from = ObjectSortKey.GetLowerBound(id); list.TryGetLowerBound(from, out ObjectSortKey sortKey)
            && sortKey.HasSameHash(id);
            from = sortKey with { Uid = sortKey.Uid + 1 })
        {
            Onode onode = GetByUid(sortKey.Uid);
            if (onode.Id.Equals(id))
            {
                return _lastFound = onode;
            }
        }

        return null;
    }

    public Onode CreateOnode(Collection collection, ObjectId id)
    {
        Invariant.Require(id.Pool == collection.Pg.Pool, $"{id} does not belong to the pool of pg {collection.Pg}");
        var onode = new Onode(_ids.Allocate(), collection, id);
        collection.GetSortKeyList(id).Add(ObjectSortKey.From(onode));
        _cache.Add(onode);
        ObjectCount++;
        MarkDirty(onode);
        return _lastFound = onode;
    }

    public void RemoveOnode(Onode onode)
    {
        MarkDirty(onode);
        foreach (uint number in onode.ExtraChunks.EnumerateAll().ToList())
        {
            PunchHole(onode, number, 0, ExtentLayout.ChunkBytes);
        }

        PunchHole(onode, 0, 0, ExtentLayout.ChunkBytes);
        _omap.Clear(onode.Uid);
        onode.Collection.GetSortKeyList(onode.Id).Remove(ObjectSortKey.From(onode));
        _cache.Remove(onode);
        OnodeWriteBack.Discard(onode);
        ObjectCount--;
        if (onode.IsInIndex)
        {
            _index.Delete(new IndexKey(onode.Uid, 0, IndexRecordKind.Onode));
        }
    }

    public Onode GetByUid(ulong uid) =>
        FindByUid(uid) ?? throw new StoreFailedException($"onode {uid} is listed by a collection but missing from the index");

    public Onode? FindByUid(ulong uid)
    {
        if (_cache.TryGet(uid, out Onode onode))
        {
            return onode;
        }

        if (!_index.TryGet(new IndexKey(uid, 0, IndexRecordKind.Onode), out ReadOnlySpan<byte> value))
        {
            return null;
        }

        onode = OnodeCodec.Decode(uid, value, _byId.GetValueOrDefault);
        _cache.Add(onode);
        return onode;
    }

    public Chunk? FindChunk(Onode onode, uint number)
    {
        if (number == 0)
        {
            return onode.FirstChunk;
        }

        if (onode.LoadedChunks is { } loaded && loaded.TryGetValue(number, out Chunk? chunk))
        {
            return chunk;
        }

        if (!onode.ExtraChunks.Contains(number))
        {
            return null;
        }

        Invariant.Require(_index.TryGet(new IndexKey(onode.Uid, number, IndexRecordKind.Chunk), out ReadOnlySpan<byte> value));
        var reader = new ByteReader(value);
        chunk = ChunkCodec.Decode(onode.Uid, number, ref reader);
        reader.EnsureFullyConsumed();
        AddLoadedChunk(onode, chunk);
        return chunk;
    }

    /// <summary>
    /// Returns the object's view of a chunk. For a clone, this includes the data shared with newer clones and the head. The result must not
    /// be modified.
    /// </summary>
    public Chunk? ResolveChunk(Onode onode, uint number) =>
        onode.NewerSnapshot == 0 ? FindChunk(onode, number) : Clones.ResolveChunk(onode, number);

    /// <summary>Marks the onode's own record dirty. Must be called before the record changes.</summary>
    public void MarkDirty(Onode onode)
    {
        _writeBack.MarkDirty(onode);
        onode.IsRecordDirty = true;
    }

    /// <summary>Updates the cache weight of an onode. Must be called after its xattrs have changed.</summary>
    public void OnXattrsChanged(Onode onode) => _cache.UpdateWeight(onode);

    /// <summary>Puts an extent into a chunk, replacing any overlapping data.</summary>
    public void PutExtent(Onode onode, uint number, in Extent extent)
    {
        Chunk? chunk = FindChunk(onode, number);
        if (chunk is null)
        {
            MarkDirty(onode);
            chunk = new Chunk(onode.Uid, number);
            AddLoadedChunk(onode, chunk);
            onode.AddExtraChunk(number);
        }

        MarkChunkDirty(onode, chunk);
        long before = DataBytes;
        chunk.Put(extent, _accounting);
        UpdateCloneBytes(onode, before);
    }

    /// <summary>Replaces one of the chunk's extents with one that holds the same bytes at a different location.</summary>
    public void ReplaceExtent(Onode onode, Chunk chunk, int at, in Extent replacement)
    {
        MarkChunkDirty(onode, chunk);
        chunk.Replace(at, replacement, _accounting);
    }

    /// <summary>Punches a hole in a chunk.</summary>
    public void PunchHole(Onode onode, uint number, int from, int to)
    {
        Chunk chunk = FindChunk(onode, number)!;
        MarkChunkDirty(onode, chunk);
        long before = DataBytes;
        chunk.PunchHole(from, to, _accounting);
        UpdateCloneBytes(onode, before);
        if (number == 0 || !chunk.IsEmpty)
        {
            return;
        }

        MarkDirty(onode);
        onode.RemoveExtraChunk(number);
        _cache.ChunksLoaded--;
        if (chunk.IsInIndex)
        {
            _index.Delete(new IndexKey(onode.Uid, number, IndexRecordKind.Chunk));
        }
    }

    /// <summary>Freezes all changes at the start of a checkpoint.</summary>
    public void FreezeForCheckpoint()
    {
        _writeBack.FreezeDirtyOnodes();
        Log.FreezeDirtyBlocks();
        _index.Freeze();
    }

    /// <summary>Writes up to <paramref name="max"/> frozen onodes or log blocks to the index.</summary>
    /// <returns>False if none remain.</returns>
    public bool FlushFrozenEntries(int max) => _writeBack.FlushFrozenOnodes(max) || Log.FlushFrozenBlocks(max);

    public void TrimCache() => _cache.Trim();

    public byte[]? GetOmap(Onode onode, string key) => _omap.Get(onode.Uid, key);

    public List<KeyValuePair<string, byte[]>> GetOmapRange(Onode onode, string? after, int max) => _omap.GetRange(onode.Uid, after, max);

    public void SetOmap(Onode onode, string key, ReadOnlySpan<byte> value) => _omap.Set(onode.Uid, key, value);

    public void RemoveOmap(Onode onode, string key) => _omap.Remove(onode.Uid, key);

    public void ClearOmap(Onode onode) => _omap.Clear(onode.Uid);

    public void CopyOmap(Onode from, Onode to) => _omap.Copy(from.Uid, to.Uid);

    public byte[]? GetMeta(Collection collection, string key) => _meta.Get(collection.Meta, key);

    public List<KeyValuePair<string, byte[]>> ListMeta(Collection collection, string from, string to) =>
        [.. collection.Meta.EnumerateFrom(from).TakeWhile(e => Utf8Order.Instance.Compare(e.Key, to) < 0).Select(_meta.Read)];

    public List<KeyValuePair<Eversion, byte[]>> ListLog(Collection collection) => Log.List(collection);

    public void SetMeta(Collection collection, string key, ReadOnlySpan<byte> value) =>
        _meta.Set(collection.Meta, collection.Id, key, value);

    public void RemoveMeta(Collection collection, string key) => _meta.Remove(collection.Meta, key);

    public void RemoveMetaRange(Collection collection, string from, string to) => _meta.RemoveRange(collection.Meta, from, to);

    /// <summary>
    /// Whether an index record belongs to a removed metadata entry. The names are in memory, so this needs no lookup in the index.
    /// </summary>
    public bool IsDeletedMeta(IndexKey key, ReadOnlySpan<byte> value)
    {
        if (key.Kind != IndexRecordKind.Meta)
        {
            return false;
        }

        var reader = new ByteReader(value);
        return !_byId.TryGetValue(reader.ReadVarUInt(), out Collection? collection)
            || !collection.Meta.TryGet(reader.ReadString(), out ulong entry)
            || entry != key.Owner;
    }

    /// <summary>
    /// Loads one record of the checkpoint. Records must come in the order of <see cref="IndexKey"/>. The caller adds them to the index
    /// separately.
    /// </summary>
    /// <exception cref="StoreFailedException">The record is invalid, or refers to one that does not exist.</exception>
    public void Load(IndexKey key, ReadOnlySpan<byte> value)
    {
        try
        {
            _ids.MarkUsed(key.Owner);
            LoadRecord(key, value);
        }
        catch (MalformedDataException e)
        {
            throw new StoreFailedException($"index checkpoint record {key} is corrupt: {e.Message}", e);
        }
    }

    /// <summary>Finishes loading after all records of the checkpoint have been read.</summary>
    public void EndLoad()
    {
        _loadedClones.Clear();
        _loadedClones.TrimExcess();
        foreach (Collection collection in _byPg.Values)
        {
            collection.EndLoad();
            LogTable.EndLoad(collection);
        }
    }

    private void LoadRecord(IndexKey key, ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        switch (key.Kind)
        {
            case IndexRecordKind.Collection:
                var collection = new Collection(key.Owner, new PgId(reader.ReadVarInt(), reader.ReadVarUInt32()));
                _byPg.Add(collection.Pg, collection);
                _byId.Add(collection.Id, collection);
                break;
            case IndexRecordKind.Meta:
                ulong owner = reader.ReadVarUInt();
                if (!_byId.TryGetValue(owner, out Collection? metaOwner))
                {
                    throw new MalformedDataException($"metadata entry refers to collection {owner}, which does not exist");
                }

                metaOwner.Meta.Set(reader.ReadString(), key.Owner);
                break;
            case IndexRecordKind.Onode:
                OnodeSummary summary = OnodeCodec.DecodeSummary(key.Owner, value);
                if (!_byId.TryGetValue(summary.Collection, out Collection? onodeOwner))
                {
                    throw new MalformedDataException($"onode refers to collection {summary.Collection}, which does not exist");
                }

                if (summary.Pool != onodeOwner.Pg.Pool)
                {
                    throw new MalformedDataException($"onode belongs to pool {summary.Pool} but is in pg {onodeOwner.Pg}");
                }

                onodeOwner.AddLoadedObject(summary.SortKey, summary.IsClone);
                ObjectCount++;
                if (summary.IsClone)
                {
                    _loadedClones.Enqueue((key.Owner, onodeOwner));
                }

                LoadExtents(summary.First, summary.IsClone ? onodeOwner : null);
                break;
            case IndexRecordKind.Chunk:
                LoadExtents(ChunkCodec.Decode(key.Owner, key.Item, ref reader), FindLoadedCloneCollection(key.Owner));
                break;
            case IndexRecordKind.Omap:
                ulong uid = reader.ReadVarUInt();
                _omap.Load(uid, reader.ReadString(), key.Owner);
                break;
            case IndexRecordKind.Log:
                ulong logOwnerId = reader.ReadVarUInt();
                if (!_byId.TryGetValue(logOwnerId, out Collection? logOwner))
                {
                    throw new MalformedDataException($"log block refers to collection {logOwnerId}, which does not exist");
                }

                LogTable.Load(logOwner, key.Owner, value);
                break;
            default:
                throw new MalformedDataException($"unknown record kind {(uint)key.Kind}");
        }
    }

    /// <returns>Null if the onode is not a clone.</returns>
    private Collection? FindLoadedCloneCollection(ulong uid)
    {
        while (_loadedClones.TryPeek(out var clone) && clone.Uid <= uid)
        {
            if (clone.Uid == uid)
            {
                return clone.Collection;
            }

            _loadedClones.Dequeue();
        }

        return null;
    }

    /// <param name="cloneOwner">The collection, if the chunk belongs to a clone.</param>
    private void LoadExtents(Chunk chunk, Collection? cloneOwner)
    {
        cloneOwner?.CloneBytes += chunk.DataBytes;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            if (extent.IsStaged && !_staging.Contains(extent.Write))
            {
                throw new MalformedDataException($"staged write {extent.Write} is not in the WAL");
            }

            _accounting.Add(chunk, extent);
        }
    }

    private void UpdateCloneBytes(Onode changed, long dataBytesBefore)
    {
        if (changed.IsClone)
        {
            changed.Collection.CloneBytes += DataBytes - dataBytesBefore;
        }
    }

    private void AddLoadedChunk(Onode onode, Chunk chunk)
    {
        onode.AddLoadedChunk(chunk);
        _cache.ChunksLoaded++;
    }

    private void MarkChunkDirty(Onode onode, Chunk chunk)
    {
        if (chunk.Number == 0)
        {
            MarkDirty(onode);
            return;
        }

        _writeBack.MarkDirty(onode);
        chunk.IsDirty = true;
    }
}
