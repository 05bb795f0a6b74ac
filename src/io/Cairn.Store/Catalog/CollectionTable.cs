using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>The collections and their metadata. Guarded by the store's lock.</summary>
internal sealed class CollectionTable(
    IndexStore index,
    CatalogIdAllocator ids,
    LogTable log,
    GarbageQueue garbage,
    UsageTable usage
)
{
    /// <summary>
    /// The number that ends the key of a collection's <see cref="CollectionUsage"/>. Release 0.1 wrote no such record,
    /// so its collections are counted in the background.
    /// </summary>
    private const ulong UsagePart = 1;

    private readonly Dictionary<PgId, Collection> _byPg = [];
    private readonly Dictionary<ulong, Collection> _byId = [];
    private readonly RecordWriter _records = new(index);

    /// <summary>The collections, sorted by PG.</summary>
    public IEnumerable<Collection> All => _byPg.Values.OrderBy(static c => c.Pg);

    public Collection? Find(PgId pg) => _byPg.GetValueOrDefault(pg);

    /// <summary>Finds the collection that stores the objects with a sort hash in a keyspace, if there is one.</summary>
    public Collection? FindByKeyspace(ulong keyspace, uint sortHash) =>
        _byPg.Values.FirstOrDefault(collection => collection.Keyspaces.Find(sortHash).Keyspace == keyspace);

    public Collection Create(PgId pg)
    {
        var collection = new Collection(ids.Allocate(), pg) { IsDirty = true };
        collection.Usage.CountedUpTo = CollectionUsage.EndOfHashes;
        Add(collection);
        return collection;
    }

    /// <summary>Removes a collection. Its objects are deleted in the background.</summary>
    public void Remove(Collection collection)
    {
        foreach (KeyspaceRange range in collection.Keyspaces.List())
        {
            garbage.AddObjects(collection.Pg.Pool, range);
        }

        foreach ((string key, _) in collection.MetaKeys.EnumerateAll())
        {
            index.Delete(GetMetaKey(collection, key));
        }

        log.RemoveAll(collection);
        usage.Discard(collection);
        _byPg.Remove(collection.Pg);
        _byId.Remove(collection.Id);
        index.Delete(GetKey(collection));
        index.Delete(GetUsageKey(collection));
    }

    public byte[]? GetMeta(Collection collection, string key)
    {
        if (!collection.MetaKeys.TryGet(key, out _))
        {
            return null;
        }

        bool isFound = index.TryGet(GetMetaKey(collection, key), out ReadOnlySpan<byte> value, isExpected: true);
        return isFound ? RecordWriter.Unwrap(value) : null;
    }

    /// <summary>
    /// Lists the entries from <paramref name="from"/> (inclusive) to <paramref name="to"/> (exclusive).
    /// </summary>
    public List<KeyValuePair<string, byte[]>> ListMeta(Collection collection, string from, string to)
    {
        List<KeyValuePair<string, byte[]>> entries = [];
        foreach (string key in ListMetaKeys(collection, from, to))
        {
            byte[] value = GetMeta(collection, key)!;
            entries.Add(KeyValuePair.Create(key, value));
        }

        return entries;
    }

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
    public void RemoveMetaRange(Collection collection, string from, string to)
    {
        // The keys are copied because the map must not change while it is enumerated.
        List<string> keys = [.. ListMetaKeys(collection, from, to)];
        foreach (string key in keys)
        {
            RemoveMeta(collection, key);
        }
    }

    /// <summary>Writes the collections that have changed, at the start of a checkpoint.</summary>
    public void Flush()
    {
        foreach (Collection collection in _byPg.Values.Where(static c => c.IsDirty))
        {
            collection.Encode(_records.BeginValue());
            _records.Put(GetKey(collection));
            collection.Usage.Encode(_records.BeginValue());
            _records.Put(GetUsageKey(collection));
            collection.IsDirty = false;
        }
    }

    /// <summary>Loads a collection, its usage, one of its metadata keys or one of its log blocks.</summary>
    /// <exception cref="MalformedDataException">The record is invalid.</exception>
    public void Load(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var fields = new RecordKeyReader(key);
        ulong id = fields.ReadNumber();
        switch ((RecordKind)key[0])
        {
            case RecordKind.Collection when fields.IsAtEnd:
                Add(Collection.Decode(id, value));
                break;
            case RecordKind.Collection:
                // A usage record's key is its collection's key with a suffix.
                Get(id).Usage = CollectionUsage.Decode(value);
                break;
            case RecordKind.Meta:
                // MetaKeys is a map that serves as a set, so the value has no meaning.
                Get(id).MetaKeys.Set(fields.ReadText(), true);
                break;
            default:
                // This is a log block. Its key has the block's own ID, and its value starts with the collection's ID.
                ulong collectionId = new ByteReader(value).ReadVarUInt();
                LogTable.Load(Get(collectionId), id, value);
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

    private void Add(Collection collection)
    {
        _byPg.Add(collection.Pg, collection);
        _byId.Add(collection.Id, collection);
    }

    private RecordKey GetKey(Collection collection) => _records.Key.Begin(RecordKind.Collection).Number(collection.Id);

    private RecordKey GetUsageKey(Collection collection) => GetKey(collection).Number(UsagePart);

    private RecordKey GetMetaKey(Collection collection, string key) =>
        _records.Key.Begin(RecordKind.Meta).Number(collection.Id).Text(key);
}
