using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>The collections and their metadata. Guarded by the store's lock.</summary>
internal sealed class CollectionTable(IndexStore index, CatalogIdAllocator ids, LogTable log, GarbageQueue garbage)
{
    private readonly Dictionary<PgId, Collection> _byPg = [];
    private readonly Dictionary<ulong, Collection> _byId = [];
    private readonly RecordWriter _records = new(index);

    /// <summary>The collections, sorted by PG.</summary>
    public IEnumerable<Collection> All => _byPg.Values.OrderBy(static c => c.Pg);

    public Collection? Find(PgId pg) => _byPg.GetValueOrDefault(pg);

    public Collection Create(PgId pg) => Add(new Collection(ids.Allocate(), pg) { IsDirty = true });

    /// <summary>Removes a collection. Its objects are deleted in the background.</summary>
    public void Remove(Collection collection)
    {
        Array.ForEach(collection.Keyspaces.List(), range => garbage.AddObjects(collection.Pg.Pool, range));
        foreach ((string key, _) in collection.MetaKeys.EnumerateAll())
        {
            index.Delete(GetMetaKey(collection, key));
        }

        log.RemoveAll(collection);
        _byPg.Remove(collection.Pg);
        _byId.Remove(collection.Id);
        index.Delete(GetKey(collection));
    }

    public byte[]? GetMeta(Collection collection, string key) =>
        collection.MetaKeys.TryGet(key, out _)
        && index.TryGet(GetMetaKey(collection, key), out ReadOnlySpan<byte> value, isExpected: true)
            ? RecordWriter.Unwrap(value)
            : null;

    public List<KeyValuePair<string, byte[]>> ListMeta(Collection collection, string from, string to) =>
        [.. ListMetaKeys(collection, from, to).Select(key => KeyValuePair.Create(key, GetMeta(collection, key)!))];

    public void SetMeta(Collection collection, string key, ReadOnlySpan<byte> value)
    {
        collection.MetaKeys.GetOrAddRef(key, out bool isNew);
        _records.PutWrapped(GetMetaKey(collection, key), value, isNew);
    }

    public void RemoveMeta(Collection collection, string key)
    {
        if (collection.MetaKeys.Remove(key, out _))
        {
            index.Delete(GetMetaKey(collection, key));
        }
    }

    /// <summary>
    /// Removes the keys from <paramref name="from"/> (inclusive) to <paramref name="to"/> (exclusive).
    /// </summary>
    public void RemoveMetaRange(Collection collection, string from, string to) =>
        ListMetaKeys(collection, from, to).ToList().ForEach(key => RemoveMeta(collection, key));

    /// <summary>Writes the collections that have changed, at the start of a checkpoint.</summary>
    public void Flush()
    {
        foreach (Collection collection in _byPg.Values.Where(static c => c.IsDirty))
        {
            collection.Encode(_records.BeginValue());
            _records.Put(GetKey(collection));
            collection.IsDirty = false;
        }
    }

    /// <summary>Loads a collection, one of its metadata keys or one of its log blocks.</summary>
    /// <exception cref="MalformedDataException">The record is invalid.</exception>
    public void Load(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var fields = new RecordKeyReader(key);
        ulong id = fields.ReadNumber();
        switch ((RecordKind)key[0])
        {
            case RecordKind.Collection:
                Add(Collection.Decode(id, value));
                break;
            case RecordKind.Meta:
                Get(id).MetaKeys.Set(fields.ReadText(), true);
                break;
            default:
                LogTable.Load(Get(new ByteReader(value).ReadVarUInt()), id, value);
                break;
        }
    }

    private static IEnumerable<string> ListMetaKeys(Collection collection, string from, string to) =>
        collection
            .MetaKeys.EnumerateFrom(from)
            .Select(static e => e.Key)
            .TakeWhile(key => Utf8Order.Instance.Compare(key, to) < 0);

    private Collection Get(ulong id) =>
        _byId.GetValueOrDefault(id)
        ?? throw new MalformedDataException($"it refers to collection {id}, which does not exist");

    private Collection Add(Collection collection)
    {
        _byPg.Add(collection.Pg, collection);
        _byId.Add(collection.Id, collection);
        return collection;
    }

    private RecordKey GetKey(Collection collection) => _records.Key.Begin(RecordKind.Collection).Number(collection.Id);

    private RecordKey GetMetaKey(Collection collection, string key) =>
        _records.Key.Begin(RecordKind.Meta).Number(collection.Id).Text(key);
}
