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

    /// <summary>
    /// The last lookup. Most operations are on the same object as the previous one, whether it exists or not.
    /// </summary>
    private Lookup _lastLookup;

    /// <summary>The summary that is in the index. It starts as that of an empty store, which needs no record.</summary>
    private SummaryCounts _savedSummary = new() { NextId = 1 };

    public StoreCatalog(
        IndexStore index,
        SegmentTable segments,
        StagingTable staging,
        DataBlockCache cache,
        int onodesCached
    )
    {
        _index = index;
        _staging = staging;
        _records = new RecordWriter(index);
        _cache = new RecordCache(index, 2 * onodesCached); // A small object also has a chunk.
        SegmentRecords = new SegmentRecords(index, segments);
        _accounting = new ExtentAccounting(segments, SegmentRecords, staging, cache);
        Garbage = new GarbageQueue(index, _ids);
        Log = new LogTable(index, _ids);
        Usage = new UsageTable(index, _ids, Garbage);
        Collections = new CollectionTable(index, _ids, Log, Garbage, Usage);
        OmapSizes = new OmapSizeTable(index, Collections);
        Omap = new OmapTable(index, _ids, _cache, Garbage, OmapSizes);
        Clones = new SnapshotCloneManager(this);
    }

    public CollectionTable Collections { get; }

    public LogTable Log { get; }

    public OmapTable Omap { get; }

    public OmapSizeTable OmapSizes { get; }

    public SnapshotCloneManager Clones { get; }

    /// <summary>The chunks that the latest transaction has changed and that have too many extents, or null.</summary>
    public HashSet<FragmentedChunk>? FragmentedChunks { get; set; }

    public GarbageQueue Garbage { get; }

    public UsageTable Usage { get; }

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

    /// <returns>Null if the collection or the object does not exist, or if the index has missed.</returns>
    public Onode? Find(PgId pg, ObjectId id)
    {
        Collection? collection = Find(pg);
        return collection is null ? null : Find(collection, id);
    }

    /// <summary>
    /// Finds an object, and marks it as recently used. The result is remembered, because most operations are on the
    /// same object as the previous one.
    /// </summary>
    /// <returns>Null if the object does not exist, or if the index has missed.</returns>
    public Onode? Find(Collection collection, ObjectId id)
    {
        ulong keyspace = collection.Keyspaces.Find(id.SortHash).Keyspace;
        bool isRepeated = _lastLookup.IsValidFor(keyspace, id);
        Onode? onode = isRepeated ? _lastLookup.Onode : FindOrLoad(keyspace, collection, id);
        if (onode is not null)
        {
            onode.IsReferenced = true;
            onode.Collection = collection; // A split may have moved the object to another collection.
        }

        // After a miss, the object may exist although it was not found, so the result must not be remembered.
        if (!isRepeated && !_index.HasMissed)
        {
            _lastLookup = new Lookup(keyspace, id, onode);
        }

        return onode;
    }

    /// <summary>Returns an onode that may be newer than its record. It does not use the index.</summary>
    public Onode? FindCached(ulong keyspace, ObjectId id) => _cache.Find(keyspace, id);

    /// <summary>Returns a chunk that may be newer than its record. It does not use the index.</summary>
    public Chunk? FindCached(ChunkId id) => _cache.Find(id);

    /// <summary>
    /// Creates the metadata record (onode) of an empty object, in the index and in the cache. The object must not
    /// exist.
    /// </summary>
    /// <param name="uid">The ID that the object had before it was moved, or 0 for a new object.</param>
    public Onode CreateOnode(Collection collection, ObjectId id, ulong uid = 0)
    {
        Invariant.Require(id.Pool == collection.Pg.Pool, $"{id} does not belong to the pool of pg {collection.Pg}");

        // A keyspace is the prefix of the index keys for one range of object hashes.
        KeyspaceRange range = GetOrAssignKeyspace(collection, id);
        if (uid == 0)
        {
            uid = _ids.Allocate();
        }

        // Listings must see the object at once, so it gets an empty placeholder record. Until the real record is
        // written, they take its content from the cache.
        var onode = new Onode(uid, range.Keyspace, collection, id) { IsInIndex = true };
        _index.Put(onode.GetKey(_records.Key), [], isNew: true);
        if (onode.HasNamespaceRecord)
        {
            _index.Put(_records.Key.InNamespace(range.Keyspace, id), [], isNew: true);
        }

        _cache.Add(onode);
        _cache.MarkDirty(onode);
        ObjectCount++;
        UsageTable.AddMetadata(onode, onode.MetadataBytes);
        _lastLookup = new Lookup(range.Keyspace, id, onode);
        return onode;
    }

    /// <summary>
    /// Returns the range of hashes that an object is in, with the key prefix (keyspace) of that range.
    /// </summary>
    private KeyspaceRange GetOrAssignKeyspace(Collection collection, ObjectId id)
    {
        // A range of hashes gets its keyspace with its first object. Until then, the keyspace is 0.
        KeyspaceRange range = collection.Keyspaces.Find(id.SortHash);
        if (range.Keyspace == 0)
        {
            range = range with { Keyspace = _ids.Allocate() };
            collection.Keyspaces.Assign(range);
            collection.IsDirty = true;
        }

        return range;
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
        UsageTable.AddMetadata(onode, -onode.MetadataBytes);
    }

    /// <summary>Returns a chunk that an object owns, from the cache or else from the index.</summary>
    /// <returns>Null if the object has no data in this chunk.</returns>
    public Chunk? FindChunk(Onode onode, uint number)
    {
        // The onode remembers its first chunk, which saves a small object a hash lookup.
        if (number == 0 && onode.FirstChunk is { IsCached: true } first)
        {
            first.IsReferenced = true;
            return first;
        }

        Chunk? chunk = onode.HasChunk(number) ? FindListedChunk(onode, number) : null;
        if (number == 0)
        {
            onode.FirstChunk = chunk;
        }

        return chunk;
    }

    /// <summary>
    /// Returns a chunk that the onode lists, or null if the index has yet to read its page. Any other absence is
    /// corruption.
    /// </summary>
    private Chunk? FindListedChunk(Onode onode, uint number)
    {
        Chunk? chunk = FindChunk(new ChunkId(onode.Uid, number));
        if (chunk is null && !_index.HasMissed)
        {
            throw new StoreFailedException($"chunk {number} of {onode} is missing from the index");
        }

        return chunk;
    }

    /// <summary>Finds a chunk without its onode, which code that only moves data does not need.</summary>
    public Chunk? FindChunk(ChunkId id)
    {
        Chunk? chunk = _cache.Find(id);
        if (chunk is null && _index.TryGet(_records.Key.Chunk(id), out ReadOnlySpan<byte> value, isExpected: true))
        {
            chunk = ChunkCodec.Decode(id, value);
            _cache.Add(chunk);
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
        uint number = (uint)(from / ExtentLayout.ChunkBytes);
        if (onode.NewerSnapshot == 0)
        {
            return FindChunk(onode, number);
        }

        ulong fromInChunk = from % ExtentLayout.ChunkBytes;
        ulong toInChunk = Math.Min(ExtentLayout.ChunkBytes, fromInChunk + (to - from));
        return Clones.ResolveChunk(onode, number, (int)fromInChunk, (int)toInChunk);
    }

    /// <summary>
    /// Returns the size of the data that a head or a clone owns. It is too low if the index has missed.
    /// </summary>
    public long GetDataBytes(Onode onode)
    {
        if (onode.IsClone)
        {
            return onode.OwnedBytes;
        }

        long bytes = 0;
        foreach (uint number in onode.EnumerateChunks())
        {
            bytes += FindChunk(onode, number)?.DataBytes ?? 0;
        }

        return bytes;
    }

    /// <summary>Returns a clone or the head that an onode refers to.</summary>
    /// <returns>Null only if the index has missed.</returns>
    public Onode? FindAdjacent(Onode onode, ulong snapshot)
    {
        ObjectId id = snapshot == onode.OlderSnapshot ? onode.OlderId : onode.Id.AtSnapshot(snapshot);
        Onode? adjacent = Find(onode.Collection, id);
        if (adjacent is null && !_index.HasMissed)
        {
            throw new StoreFailedException($"{onode} refers to clone {snapshot:x}, which does not exist");
        }

        return adjacent;
    }

    /// <summary>Marks the onode dirty. Must be called before it changes.</summary>
    public void MarkDirty(Onode onode) => _cache.MarkDirty(onode);

    /// <summary>
    /// Updates the cache weight and the usage of an onode. Must be called after its xattrs have changed.
    /// </summary>
    /// <param name="bytesBefore">The value of <see cref="Onode.XattrBytes"/> before the change.</param>
    public void OnXattrsChanged(Onode onode, long bytesBefore)
    {
        _cache.UpdateWeight(onode);
        UsageTable.AddMetadata(onode, onode.XattrBytes - bytesBefore);
    }

    /// <summary>Puts an extent into a chunk, replacing any overlapping data.</summary>
    public Chunk PutExtent(Onode onode, uint number, in Extent extent)
    {
        Chunk? chunk = FindChunk(onode, number);
        if (chunk is null)
        {
            _cache.MarkDirty(onode);
            onode.AddChunk(number);
            chunk = new Chunk(new ChunkId(onode.Uid, number));
            _cache.Add(chunk);
        }

        long before = DataBytes;
        PutExtent(chunk, extent);
        UpdateOwnedBytes(onode, before);
        NoteIfFragmented(onode, chunk);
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
        NoteIfFragmented(onode, chunk);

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
        SaveSummaryIfChanged();
        Collections.Flush();
        SegmentRecords.Flush();
        _cache.Freeze();
        Log.FreezeDirtyBlocks();
        _index.Freeze();
    }

    /// <summary>Writes up to <paramref name="max"/> frozen onodes, chunks or log blocks to the index.</summary>
    /// <returns>False if none remain.</returns>
    public bool FlushFrozenEntries(int max)
    {
        bool hasMoreRecords = _cache.FlushFrozen(max);
        if (hasMoreRecords)
        {
            return true;
        }

        return Log.FlushFrozenBlocks(max);
    }

    public void TrimCache() => _cache.Trim();

    /// <summary>
    /// Loads the part of the checkpoint that is kept in memory. The staged writes must have been loaded.
    /// </summary>
    /// <exception cref="StoreFailedException">A record is invalid, or refers to one that does not exist.</exception>
    public void Load()
    {
        List<ChunkId> stagedChunks = LoadResidentRecords();

        foreach (Collection collection in Collections.All)
        {
            LogTable.EndLoad(collection);
            Usage.EnqueueIfNeeded(collection);
        }

        // The summary lists the chunks whose data is only in the WAL. Their staged writes must know about them.
        foreach (ChunkId id in stagedChunks)
        {
            AddStagingReferences(id);
        }
    }

    /// <summary>
    /// Loads the records that are kept in memory, and returns the chunks that the summary lists as staged.
    /// </summary>
    private List<ChunkId> LoadResidentRecords()
    {
        List<ChunkId> stagedChunks = [];

        // The kinds of record that are kept in memory all sort before the garbage queue.
        var scan = new IndexScan(from: [(byte)RecordKind.Summary], to: [(byte)RecordKind.Garbage], (key, value) =>
        {
            LoadRecord(key, value, stagedChunks);
            return true; // The scan continues.
        });
        _index.ScanBlocking(scan);
        return stagedChunks;
    }

    /// <summary>
    /// Loads one record at startup. The chunks that the summary lists as staged are added to
    /// <paramref name="stagedChunks"/>.
    /// </summary>
    private void LoadRecord(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, List<ChunkId> stagedChunks)
    {
        try
        {
            switch ((RecordKind)key[0])
            {
                case RecordKind.Summary:
                    LoadSummary(value, stagedChunks);
                    break;
                case RecordKind.SegmentUsage:
                    SegmentRecords.LoadUsage(key, value);
                    break;
                default:
                    Collections.Load(key, value);
                    break;
            }
        }
        catch (MalformedDataException e)
        {
            throw new StoreFailedException($"index record {Convert.ToHexStringLower(key)} is corrupt: {e.Message}", e);
        }
    }

    private void LoadSummary(ReadOnlySpan<byte> value, List<ChunkId> stagedChunks)
    {
        CatalogSummary summary = CatalogSummary.Decode(value);
        _ids.Next = summary.NextId;
        ObjectCount = summary.ObjectCount;
        _accounting.DataBytes = summary.DataBytes;
        DefragmentationCredit = summary.DefragmentationCredit;
        _savedSummary = SummaryCounts.Of(summary);
        stagedChunks.AddRange(summary.StagedChunks);
    }

    private void SaveSummaryIfChanged()
    {
        CatalogSummary summary = new(_ids.Next, ObjectCount, DataBytes, DefragmentationCredit, _staging.ListChunks());
        SummaryCounts counts = SummaryCounts.Of(summary);

        // The staged chunks may have changed although their number has not, so a summary that has any is always saved.
        if (counts == _savedSummary && summary.StagedChunks.Count == 0)
        {
            return;
        }

        summary.Encode(_records.BeginValue());
        _records.Put(CatalogSummary.Key);
        _savedSummary = counts;
    }

    /// <summary>Registers a chunk of the checkpoint with the staged writes that its extents refer to.</summary>
    private void AddStagingReferences(ChunkId id)
    {
        Extent[] extents = FindChunk(id)?.Extents.ToArray() ?? [];
        foreach (Extent extent in extents.Where(static e => e.IsStaged))
        {
            if (!_staging.Contains(extent.Write))
            {
                throw new StoreFailedException($"{extent.Write} is not in the WAL");
            }

            _staging.AddReference(extent.Write, id);
        }
    }

    /// <summary>Returns an object's metadata record (onode) from the cache, or else loads it from the index.</summary>
    /// <returns>Null if the object does not exist, or if the index has yet to read its page.</returns>
    private Onode? FindOrLoad(ulong keyspace, Collection collection, ObjectId id)
    {
        // A keyspace is the key prefix of a range of hashes. The value 0 means that it has none, and so no objects.
        if (keyspace == 0)
        {
            return null;
        }

        Onode? cached = _cache.Find(keyspace, id);
        if (cached is not null)
        {
            return cached;
        }

        // If a page is missing, the index notes that, and the IndexReader reads it and runs the query again.
        if (!_index.TryGet(_records.Key.Onode(keyspace, id), out ReadOnlySpan<byte> value))
        {
            return null;
        }

        Onode onode = OnodeCodec.Decode(keyspace, collection, id, value);
        _cache.Add(onode);
        return onode;
    }

    /// <summary>Counts the data that a change has added to a head or a clone, or removed from it.</summary>
    private void UpdateOwnedBytes(Onode changed, long dataBytesBefore)
    {
        long addedBytes = DataBytes - dataBytesBefore;
        Usage.Add(changed, addedBytes);
        if (!changed.IsClone || addedBytes == 0)
        {
            return;
        }

        _cache.MarkDirty(changed);
        changed.OwnedBytes += addedBytes;
        changed.Collection.CloneBytes += addedBytes;
        changed.Collection.IsDirty = true;
    }

    private void NoteIfFragmented(Onode onode, Chunk chunk)
    {
        // Pending data is about to be moved into its object, whose chunk is then checked.
        if (chunk.Extents.Length <= Chunk.MaxExtents || onode.Id.IsPending)
        {
            return;
        }

        FragmentedChunks ??= [];
        FragmentedChunks.Add(new FragmentedChunk(onode.Id, chunk.Id.Number));
    }

    /// <summary>The result of looking up an object. The onode is null if the object did not exist.</summary>
    private readonly record struct Lookup(ulong Keyspace, ObjectId? Id, Onode? Onode)
    {
        /// <summary>
        /// Whether this is a lookup of the given object, and any onode that it found is still cached.
        /// </summary>
        public bool IsValidFor(ulong keyspace, ObjectId id) =>
            Keyspace == keyspace && id.Equals(Id) && (Onode is null || Onode.IsCached);
    }

    /// <summary>The numbers in a <see cref="CatalogSummary"/>, in a form that is compared by value.</summary>
    private readonly record struct SummaryCounts(
        ulong NextId,
        long ObjectCount,
        long DataBytes,
        long DefragmentationCredit,
        int StagedChunks
    )
    {
        public static SummaryCounts Of(CatalogSummary summary) =>
            new(
                summary.NextId,
                summary.ObjectCount,
                summary.DataBytes,
                summary.DefragmentationCredit,
                summary.StagedChunks.Count
            );
    }
}
