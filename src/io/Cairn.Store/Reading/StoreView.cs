using Cairn.Maps;
using Cairn.Objects;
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
        // Every operation calls this, so it is inlined by hand: the shared helper would allocate closures.
        using (engine.StoreLock.Enter())
        {
            Onode? onode = engine.IndexReader.Query((engine.Catalog, pg, id), static s =>
                s.Catalog.Find(s.pg) is { } collection ? s.Catalog.Find(collection, s.id) : null
            );
            stat = onode?.Stat ?? default;
            engine.Catalog.TrimCache();
            return onode is not null;
        }
    }

    public IReadOnlyList<StoredRange> ListAllocatedRanges(PgId pg, ObjectId id, ulong offset, ulong length) =>
        Query(pg, id, onode => DataRangeLister.List(engine.Catalog, onode, offset, length), []);

    public IReadOnlyList<StoredRange> ListChangedRanges(PgId pg, ObjectId clone) =>
        Query(pg, clone, onode => DataRangeLister.ListCloneOwnedRanges(engine.Catalog, onode), []);

    /// <remarks>Only the PG's own thread changes its clones, and only that thread asks.</remarks>
    public long GetCloneBytes(PgId pg)
    {
        if (Query(pg, static collection => collection.CloneBytes, 0) is { } known)
        {
            return known;
        }

        long sum = CreateLister(pg).SumCloneBytes();
        return Query(pg, collection => (collection.CloneBytes, collection.IsDirty) = (sum, true), default).Item1 ?? 0;
    }

    public byte[]? GetXattr(PgId pg, ObjectId id, string name) => Query(pg, id, onode => onode.GetXattr(name), null);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetXattrs(PgId pg, ObjectId id) =>
        Query(pg, id, static onode => (IReadOnlyList<KeyValuePair<string, byte[]>>)[.. onode.Xattrs], []);

    public byte[]? GetOmap(PgId pg, ObjectId id, string key) =>
        id.Snapshot == ObjectId.Head ? Query(pg, id, onode => engine.Catalog.Omap.GetCurrent(onode, key), null)
        : ListOmap(pg, id, new OmapRange(key, key + '\0'), max: 1) is [var entry] ? entry.Value
        : null;

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListOmap(PgId pg, ObjectId id, OmapRange range, int max) =>
        Query(pg, id, static onode => (onode.OmapId, onode.OmapGeneration), default)
            is (> 0 and var omap, var generation)
        && max > 0
        && !range.IsEmpty
            ? new OmapLister(engine.IndexReader, omap, generation).List(range, max)
            : [];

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

    private KeyspaceLister CreateLister(PgId pg) =>
        new(
            engine.Catalog,
            engine.IndexReader.Scan,
            pg.Pool,
            Query(pg, static collection => collection.Keyspaces.List(), [])
        );

    private T Query<T>(PgId pg, Func<Collection, T> query, T defaultValue)
    {
        using (engine.StoreLock.Enter())
        {
            T result = engine.IndexReader.Query((engine.Catalog, pg, query, defaultValue), static s =>
                s.Catalog.Find(s.pg) is { } found ? s.query(found) : s.defaultValue
            );
            engine.Catalog.TrimCache();
            return result;
        }
    }

    private T Query<T>(PgId pg, ObjectId id, Func<Onode, T> query, T defaultValue) =>
        Query(
            pg,
            collection => engine.Catalog.Find(collection, id) is { } onode ? query(onode) : defaultValue,
            defaultValue
        );
}
