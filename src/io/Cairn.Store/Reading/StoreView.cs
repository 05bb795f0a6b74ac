using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;

namespace Cairn.Store.Reading;

/// <summary>
/// The read-only operations of a store. They work on a running store, and on an engine that was loaded only for
/// inspection.
/// </summary>
internal sealed class StoreView(EngineContext engine)
{
    private readonly ObjectReader _reader = new(engine);

    public LatencyMeter DiskLatency => _reader.DiskLatency;

    public ValueTask<StoreBuffer?> ReadAsync(
        PgId pg,
        ObjectId id,
        ulong offset,
        int length,
        CacheMode mode,
        CancellationToken cancellationToken
    ) => _reader.ReadAsync(pg, id, offset, length, mode, cancellationToken);

    public bool CollectionExists(PgId pg) => Query(pg, static _ => true, false);

    public IReadOnlyList<PgId> ListCollections()
    {
        lock (engine.StoreLock)
        {
            return [.. engine.Catalog.Collections.All.Select(static c => c.Pg)];
        }
    }

    public bool TryStat(PgId pg, ObjectId id, out ObjectStat stat)
    {
        ObjectStat? found = Query<ObjectStat?>(pg, id, static onode => onode.Stat, defaultValue: null);
        stat = found ?? default;
        return found is not null;
    }

    public IReadOnlyList<StoredRange> ListAllocatedRanges(PgId pg, ObjectId id, ulong offset, ulong length) =>
        Query(pg, id, onode => DataRangeLister.List(engine.Catalog, onode, offset, length), []);

    public IReadOnlyList<StoredRange> ListChangedRanges(PgId pg, ObjectId clone) =>
        Query(pg, clone, onode => DataRangeLister.ListCloneOwnedRanges(engine.Catalog, onode), []);

    /// <summary>
    /// Returns the size of the data that a PG's clones own. After a split, it first has to be counted.
    /// </summary>
    /// <remarks>
    /// Only the PG's own thread changes its clones, and only that thread calls this, so they cannot change while they
    /// are counted.
    /// </remarks>
    public long GetCloneBytes(PgId pg)
    {
        long? known = Query(pg, static collection => collection.CloneBytes, defaultValue: 0);
        if (known is not null)
        {
            return known.Value;
        }

        long sum = CreateLister(pg).SumCloneBytes();

        long SaveSum(Collection collection)
        {
            collection.CloneBytes = sum;
            collection.IsDirty = true;
            return sum;
        }

        return Query(pg, SaveSum, defaultValue: 0L);
    }

    /// <inheritdoc cref="IObjectCatalog.GetMetadataBytes"/>
    public long GetMetadataBytes(PgId pg) =>
        Query(pg, static collection => collection.Usage.MetadataBytes, defaultValue: 0);

    /// <inheritdoc cref="IObjectCatalog.ListUsage"/>
    /// <remarks>
    /// Only the PG's own thread changes its objects, and only that thread calls this, so the records stay complete
    /// while they are listed.
    /// </remarks>
    public IReadOnlyList<UsageEntry>? ListUsage(PgId pg, UsageQuery query, int max)
    {
        ulong table;
        using (engine.StoreLock.Enter())
        {
            Collection? collection = engine.Catalog.Find(pg);
            if (collection is null)
            {
                return [];
            }

            if (!collection.Usage.IsComplete)
            {
                return null;
            }

            while (collection.Usage.Changes.Count > 0)
            {
                engine.Catalog.Usage.FoldSome(collection, engine.IndexReader);
            }

            table = collection.Usage.TableId;
        }

        return UsageTable.List(engine.IndexReader.Scan, table, query, max);
    }

    public byte[]? GetXattr(PgId pg, ObjectId id, string name) =>
        Query(pg, id, name, static (onode, wanted) => onode.GetXattr(wanted), null);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetXattrs(PgId pg, ObjectId id) =>
        Query(pg, id, static onode => (IReadOnlyList<KeyValuePair<string, byte[]>>)[.. onode.Xattrs], []);

    public byte[]? GetOmap(PgId pg, ObjectId id, string key)
    {
        if (id.Snapshot == ObjectId.Head)
        {
            return Query(pg, id, onode => engine.Catalog.Omap.GetCurrent(onode, key), null);
        }

        // A clone's value may be in the omap's history, which only a listing searches.
        var onlyThisKey = new OmapRange(key, key + '\0');
        IReadOnlyList<KeyValuePair<string, byte[]>> entries = ListOmap(pg, id, onlyThisKey, max: 1);
        return entries.Count == 1 ? entries[0].Value : null;
    }

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListOmap(PgId pg, ObjectId id, OmapRange range, int max)
    {
        (ulong omap, ulong generation) = Query(pg, id, static onode => (onode.OmapId, onode.OmapGeneration), default);
        if (omap == 0 || max <= 0 || range.IsEmpty)
        {
            return [];
        }

        return new OmapLister(engine.IndexReader, omap, generation).List(range, max);
    }

    public IReadOnlyList<(ObjectId Id, ObjectStat Stat)> ListObjects(PgId pg, ObjectId? after, int max) =>
        CreateLister(pg).ListHeads(after, max);

    public IReadOnlyList<ObjectId> ListByNamespace(PgId pg, ObjectId? after, int max, Func<ObjectId, bool> isSkipped) =>
        CreateLister(pg).ListByNamespace(after, max, isSkipped);

    public byte[]? GetMeta(PgId pg, string key) =>
        Query(pg, collection => engine.Catalog.Collections.GetMeta(collection, key), null);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListMeta(PgId pg, string from, string to) =>
        Query(pg, collection => engine.Catalog.Collections.ListMeta(collection, from, to), []);

    public IReadOnlyList<KeyValuePair<Eversion, byte[]>> ListLog(PgId pg) =>
        Query(pg, collection => engine.Catalog.Log.List(collection), []);

    /// <summary>Completes when no read is using the store's memory or files.</summary>
    public Task StopAsync() => _reader.StopAsync();

    private KeyspaceLister CreateLister(PgId pg)
    {
        KeyspaceRange[] ranges = Query(pg, static collection => collection.Keyspaces.List(), []);
        return new KeyspaceLister(engine.Catalog, engine.IndexReader.Scan, pg.Pool, ranges) { OmitsTemp = true };
    }

    /// <summary>
    /// Runs a query on a collection under the store's lock, or returns the default value if the collection does not
    /// exist. The query may run several times; see <see cref="Index.IndexReader"/>.
    /// </summary>
    private T Query<T>(PgId pg, Func<Collection, T> query, T defaultValue)
    {
        using (engine.StoreLock.Enter())
        {
            var state = (engine.Catalog, pg, query, defaultValue);
            T result = engine.IndexReader.Query(state, static s =>
            {
                Collection? collection = s.Catalog.Find(s.pg);
                return collection is null ? s.defaultValue : s.query(collection);
            });
            engine.Catalog.TrimCache();
            return result;
        }
    }

    /// <summary>Runs a query on an object, or returns the default value if the object does not exist.</summary>
    private T Query<T>(PgId pg, ObjectId id, Func<Onode, T> query, T defaultValue) =>
        Query(pg, id, query, static (onode, run) => run(onode), defaultValue);

    /// <summary>
    /// Runs a query that takes an argument on an object. Every operation runs several queries, and passing the argument
    /// saves them a closure.
    /// </summary>
    private T Query<TArgument, T>(
        PgId pg,
        ObjectId id,
        TArgument argument,
        Func<Onode, TArgument, T> query,
        T defaultValue
    )
    {
        using (engine.StoreLock.Enter())
        {
            var state = (engine.Catalog, pg, id, argument, query, defaultValue);
            T result = engine.IndexReader.Query(state, static s =>
            {
                Onode? onode = s.Catalog.Find(s.pg, s.id);
                return onode is null ? s.defaultValue : s.query(onode, s.argument);
            });
            engine.Catalog.TrimCache();
            return result;
        }
    }
}
