using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;

namespace Cairn.Store.Reading;

/// <summary>
/// The read-only operations of a store. They work on a running store, and on an engine that was loaded only for inspection.
/// </summary>
internal sealed class StoreView(EngineContext engine)
{
    private readonly ObjectReader _reader = new(engine);

    public LatencyMeter DiskLatency => _reader.DiskLatency;

    public ValueTask<StoreBuffer?> ReadAsync(
        PgId pg, ObjectId id, ulong offset, int length, CacheMode mode, CancellationToken cancellationToken) =>
        _reader.ReadAsync(pg, id, offset, length, mode, cancellationToken);

    public bool CollectionExists(PgId pg) => Query(pg, static _ => true, false);

    public IReadOnlyList<PgId> ListCollections()
    {
        lock (engine.StoreLock)
        {
            return [.. engine.Catalog.Collections.Select(static c => c.Pg)];
        }
    }

    public bool TryStat(PgId pg, ObjectId id, out ObjectStat stat)
    {
        // Every operation calls this, so it is inlined by hand: the shared helper would allocate closures.
        using (engine.StoreLock.Enter())
        {
            engine.ThrowIfFailed();
            Onode? onode = engine.Catalog.Find(pg) is { } collection ? engine.Catalog.Find(collection, id) : null;
            stat = onode?.Stat ?? default;
            engine.Catalog.TrimCache();
            return onode is not null;
        }
    }

    public IReadOnlyList<StoredRange> ListAllocatedRanges(PgId pg, ObjectId id, ulong offset, ulong length) =>
        Query(pg, id, onode => DataRangeLister.List(engine.Catalog, onode, offset, length), []);

    public IReadOnlyList<StoredRange> ListChangedRanges(PgId pg, ObjectId clone) =>
        Query(pg, clone, onode => DataRangeLister.ListCloneOwnedRanges(engine.Catalog, onode), []);

    public long GetCloneBytes(PgId pg) => Query(pg, static collection => collection.CloneBytes, 0);

    public byte[]? GetXattr(PgId pg, ObjectId id, string name) => Query(pg, id, onode => onode.GetXattr(name), null);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetXattrs(PgId pg, ObjectId id) =>
        Query(pg, id, static onode => (IReadOnlyList<KeyValuePair<string, byte[]>>)[.. onode.Xattrs], []);

    public byte[]? GetOmap(PgId pg, ObjectId id, string key) => Query(pg, id, onode => engine.Catalog.GetOmap(onode, key), null);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetOmapRange(PgId pg, ObjectId id, string? after, int max) =>
        Query(pg, id, onode => engine.Catalog.GetOmapRange(onode, after, max), []);

    public IReadOnlyList<(ObjectId Id, ObjectStat Stat)> ListObjects(PgId pg, ObjectId? after, int max) =>
        Query(pg, collection => CollectionLister.List(engine.Catalog, collection, after, max), []);

    public byte[]? GetMeta(PgId pg, string key) => Query(pg, collection => engine.Catalog.GetMeta(collection, key), null);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListMeta(PgId pg, string from, string to) =>
        Query(pg, collection => engine.Catalog.ListMeta(collection, from, to), []);

    public IReadOnlyList<KeyValuePair<Eversion, byte[]>> ListLog(PgId pg) =>
        Query(pg, collection => engine.Catalog.ListLog(collection), []);

    /// <summary>Completes when no read is using the store's memory or files.</summary>
    public Task StopAsync() => _reader.StopAsync();

    private T Query<T>(PgId pg, Func<Collection, T> query, T defaultValue)
    {
        using (engine.StoreLock.Enter())
        {
            engine.ThrowIfFailed();
            T result = engine.Catalog.Find(pg) is { } collection ? query(collection) : defaultValue;
            engine.Catalog.TrimCache();
            return result;
        }
    }

    private T Query<T>(PgId pg, ObjectId id, Func<Onode, T> query, T defaultValue) =>
        Query(pg, collection => engine.Catalog.Find(collection, id) is { } onode ? query(onode) : defaultValue, defaultValue);
}
