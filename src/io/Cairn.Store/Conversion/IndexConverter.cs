using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Maintenance;

namespace Cairn.Store.Conversion;

/// <summary>
/// Converts the checkpoint of a store of format version 5 or earlier. The new tables are written beside the old runs, and no data moves.
/// Until the caller writes the new manifest, the store is unchanged, and the tables are orphans that either release deletes at startup.
/// </summary>
internal sealed class IndexConverter(EngineContext engine, IReadOnlyList<LegacyRun> runs)
{
    private readonly SegmentOwnerBatch _owners = new(engine, maxExtents: 4 << 20);
    private readonly RecordWriter _records = new(engine.Index);
    private readonly IndexRunCompactor _compactor = new(engine);
    private readonly Dictionary<ulong, Collection> _collections = [];

    // The releases that wrote such stores kept at least as much in memory.
    private readonly Dictionary<ulong, long> _cloneBytes = [];
    private readonly HashSet<ulong> _withOmap = [];

    private readonly List<ChunkId> _staged = [];
    private (ulong NextId, long Objects, long DataBytes) _counts = (1, 0, 0);

    /// <exception cref="StoreFailedException">The checkpoint is corrupt.</exception>
    public void Run()
    {
        // Most of an index is chunks, and these are already in order. The onodes come last, because they depend on the other records.
        using IndexRunWriter chunks = engine.CreateRunWriter();
        Read(LegacyRecordKind.Log, record => Convert(record, chunks));
        Read(LegacyRecordKind.Onode, ConvertOnode);
        foreach (Collection collection in _collections.Values)
        {
            collection.Encode(_records.BeginValue());
            _records.Put(_records.Key.Begin(RecordKind.Collection).Number(collection.Id));
        }

        // Nothing is known about past overwrites, so all data may be defragmented.
        new CatalogSummary(_counts.NextId, _counts.Objects, _counts.DataBytes, 2 * _counts.DataBytes, _staged)
            .Encode(_records.BeginValue());
        _records.Put(CatalogSummary.Key);
        _owners.Flush();
        engine.Catalog.SegmentRecords.Flush();
        WriteRun();
        IndexRun[] oldest = chunks.Finish();
        engine.UpdateManifest(old => old with { Runs = [.. oldest, .. old.Runs] });
    }

    private static Onode DecodeOnode(ulong uid, ref ByteReader reader, Func<ulong, Collection> getCollection)
    {
        const byte Whiteout = 1, NewerIsHead = 2, NewerFollows = 4;
        bool hasSnapshotFields = reader.ReadByte() switch
        {
            1 => false,
            2 => true,
            _ => throw new MalformedDataException("onode has an unknown format version"),
        };
        Collection collection = getCollection(reader.ReadVarUInt());
        ObjectId id = new(reader.ReadVarInt(), reader.ReadString(), reader.ReadString(), unchecked(reader.ReadVarUInt() - 1));
        Onode onode = new(uid, collection.Id, collection, id)
        {
            Size = reader.ReadVarUInt(),
            Version = new Eversion(new Epoch(reader.ReadVarUInt32()), reader.ReadVarUInt()),
            ModifiedUnixMs = reader.ReadVarInt(),
        };
        if (hasSnapshotFields && reader.ReadByte() is var flags)
        {
            (onode.IsWhiteout, onode.Since, onode.OlderSnapshot) = ((flags & Whiteout) != 0, reader.ReadVarUInt(), reader.ReadVarUInt());
            onode.NewerSnapshot = (flags & NewerIsHead) != 0 ? ObjectId.Head : (flags & NewerFollows) != 0 ? reader.ReadVarUInt() : 0;
        }

        OnodeCodec.DecodeXattrsAndChunks(onode, ref reader);
        return onode;
    }

    /// <summary>Visits the current record of each key, up to the last kind.</summary>
    private void Read(LegacyRecordKind last, Action<LegacyRunReader> visit)
    {
        List<LegacyRunReader> readers = [];
        try
        {
            readers.AddRange(runs.Reverse().Select(run => new LegacyRunReader(engine.Storage, run)));
            List<LegacyRunReader> active = readers.FindAll(static r => r.MoveNext());
            while (active.MinBy(static r => r.Key) is { Key: var key } newest && key.Kind <= last)
            {
                Visit(newest, visit);
                active.RemoveAll(r => r.Key == key && !r.MoveNext());
                WriteRunIfNeeded();
            }
        }
        finally
        {
            readers.ForEach(static r => r.Dispose());
        }
    }

    private void Visit(LegacyRunReader record, Action<LegacyRunReader> visit)
    {
        try
        {
            _counts.NextId = Math.Max(_counts.NextId, record.Key.Owner + 1);
            (record.IsTombstone ? null : visit)?.Invoke(record);
        }
        catch (MalformedDataException e)
        {
            throw new StoreFailedException($"index checkpoint record {record.Key} is corrupt: {e.Message}", e);
        }
    }

    private void Convert(LegacyRunReader record, IndexRunWriter chunks)
    {
        (LegacyRecordKind kind, ulong owner, uint item) = record.Key;
        var reader = new ByteReader(record.Value);
        switch (kind)
        {
            case LegacyRecordKind.Collection:
                _collections.Add(owner, new Collection(owner, new PgId(reader.ReadVarInt(), reader.ReadVarUInt32())));
                _collections[owner].Keyspaces.Assign(new KeyspaceRange(0, uint.MaxValue, owner));
                break;
            case LegacyRecordKind.Meta or LegacyRecordKind.Omap:
                ulong parent = reader.ReadVarUInt();
                _ = kind == LegacyRecordKind.Omap && _withOmap.Add(parent);
                _records.Key.Begin(kind == LegacyRecordKind.Meta ? RecordKind.Meta : RecordKind.Omap)
                    .Number(parent).Text(reader.ReadString());
                _records.PutWrapped(_records.Key, record.Value[^reader.Remaining..]);
                break;
            case LegacyRecordKind.Onode:
                _ = DecodeOnode(owner, ref reader, GetCollection).IsClone && _cloneBytes.TryAdd(owner, 0);
                break;
            case LegacyRecordKind.Chunk:
                CountChunk(new ChunkId(owner, item), record.Value);
                chunks.Add(_records.Key.Chunk(new ChunkId(owner, item)), record.Value);
                break;
            case LegacyRecordKind.Log:
                engine.Index.Put(_records.Key.Begin(RecordKind.Log).Number(owner), record.Value);
                break;
            default:
                throw new MalformedDataException($"unknown record kind {(uint)kind}");
        }
    }

    private void ConvertOnode(LegacyRunReader record)
    {
        if (record.Key.Kind != LegacyRecordKind.Onode)
        {
            return;
        }

        var reader = new ByteReader(record.Value);
        Onode onode = DecodeOnode(record.Key.Owner, ref reader, GetCollection);
        ReadOnlySpan<byte> first = record.Value[^reader.Remaining..];
        if (CountChunk(new ChunkId(onode.Uid, 0), first))
        {
            onode.AddChunk(0);
            engine.Index.Put(_records.Key.Chunk(new ChunkId(onode.Uid, 0)), first);
        }

        (onode.OmapId, onode.OwnedBytes) = (_withOmap.Contains(onode.Uid) ? onode.Uid : 0, _cloneBytes.GetValueOrDefault(onode.Uid));
        onode.Collection.CloneBytes += onode.OwnedBytes;
        onode.Encode(_records.BeginValue());
        _records.Put(onode.GetKey(_records.Key));
        if (onode.HasNamespaceRecord)
        {
            engine.Index.Put(_records.Key.InNamespace(onode.Keyspace, onode.Id), []);
        }

        _counts.Objects++;
    }

    /// <returns>Whether the chunk has any extents.</returns>
    private bool CountChunk(ChunkId id, ReadOnlySpan<byte> value)
    {
        Chunk chunk = ChunkCodec.Decode(id, value);
        _counts.DataBytes += chunk.DataBytes;
        if (_cloneBytes.TryGetValue(id.Uid, out long owned))
        {
            _cloneBytes[id.Uid] = owned + chunk.DataBytes;
        }

        _owners.Add(chunk);
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            if (extent.IsStaged)
            {
                _staged.Add(id);
            }
        }

        return !chunk.IsEmpty;
    }

    private Collection GetCollection(ulong id) =>
        _collections.GetValueOrDefault(id) ?? throw new MalformedDataException($"onode refers to collection {id}, which does not exist");

    private void WriteRunIfNeeded()
    {
        if (engine.Index.ChangeBytes >= engine.Options.IndexMemoryBytes / 2)
        {
            WriteRun();
        }
    }

    private void WriteRun()
    {
        engine.Index.Freeze();
        engine.WriteFrozenRun();
        do
        {
            engine.Options.OnConversionProgress?.Invoke();
        }
        while (_compactor.RunStep());
    }
}
