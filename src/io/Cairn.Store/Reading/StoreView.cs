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
        PgId pg, ObjectId id, ulong offset, int length, UseOfCache use, CancellationToken cancellationToken) =>
        _reader.ReadAsync(pg, id, offset, length, use, cancellationToken);

    public bool CollectionExists(PgId pg) => Look(pg, static _ => true, false);

    public IReadOnlyList<PgId> ListCollections()
    {
        lock (engine.Gate)
        {
            return [.. engine.Catalog.Collections.Select(static c => c.Pg)];
        }
    }

    public bool TryStat(PgId pg, ObjectId id, out ObjectStat stat)
    {
        // Every operation calls this, so it is written out. The shared helper would allocate closures.
        using (engine.Gate.Enter())
        {
            engine.ThrowIfFailed();
            Onode? onode = engine.Catalog.Find(pg) is { } collection ? engine.Catalog.Find(collection, id) : null;
            stat = onode?.Stat ?? default;
            engine.Catalog.Trim();
            return onode is not null;
        }
    }

    public IReadOnlyList<StoredRange> ListData(PgId pg, ObjectId id, ulong offset, ulong length) =>
        Look(pg, id, onode => DataLister.List(engine.Catalog, onode, offset, length), []);

    public IReadOnlyList<StoredRange> ListChanges(PgId pg, ObjectId kept) =>
        Look(pg, kept, onode => DataLister.ListOwn(engine.Catalog, onode), []);

    public byte[]? GetXattr(PgId pg, ObjectId id, string name) => Look(pg, id, onode => onode.GetXattr(name), null);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetXattrs(PgId pg, ObjectId id) =>
        Look(pg, id, static onode => (IReadOnlyList<KeyValuePair<string, byte[]>>)[.. onode.Xattrs], []);

    public byte[]? GetOmap(PgId pg, ObjectId id, string key) => Look(pg, id, onode => engine.Catalog.GetOmap(onode, key), null);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetOmapRange(PgId pg, ObjectId id, string? after, int max) =>
        Look(pg, id, onode => engine.Catalog.GetOmapRange(onode, after, max), []);

    public IReadOnlyList<(ObjectId Id, ObjectStat Stat)> ListObjects(PgId pg, ObjectId? after, int max) =>
        Look(pg, collection => CollectionLister.List(engine.Catalog, collection, after, max), []);

    public byte[]? GetMeta(PgId pg, string key) => Look(pg, collection => engine.Catalog.GetMeta(collection, key), null);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListMeta(PgId pg, string from, string to) =>
        Look(pg, collection => engine.Catalog.ListMeta(collection, from, to), []);

    public IReadOnlyList<KeyValuePair<Eversion, byte[]>> ListLog(PgId pg) => Look(pg, collection => engine.Catalog.ListLog(collection), []);

    /// <summary>Completes when no read uses the store's memory or files any more.</summary>
    public Task StopAsync() => _reader.StopAsync();

    private T Look<T>(PgId pg, Func<Collection, T> look, T absent)
    {
        using (engine.Gate.Enter())
        {
            engine.ThrowIfFailed();
            T result = engine.Catalog.Find(pg) is { } collection ? look(collection) : absent;
            engine.Catalog.Trim();
            return result;
        }
    }

    private T Look<T>(PgId pg, ObjectId id, Func<Onode, T> look, T absent) =>
        Look(pg, collection => engine.Catalog.Find(collection, id) is { } onode ? look(onode) : absent, absent);
}
