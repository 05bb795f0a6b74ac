using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// A shard's catalog without the objects that hold pending data. Every shard has each object's full size and
/// attributes, but only its own part of the data, at offsets within the shard.
/// </summary>
/// <param name="store">The store's catalog.</param>
/// <param name="clientOp">
/// The client operation that uses this catalog, and lists extents at offsets within the object. If it is null, the
/// extents of the shard are listed.
/// </param>
internal sealed class ShardCatalog(IObjectCatalog store, ShardedOp? clientOp = null) : IObjectCatalog
{
    /// <summary>
    /// Lists the parts of a range that hold data. For a client operation, they are ranges of the whole object, as the
    /// shards have reported them. Otherwise they are those of the local shard.
    /// </summary>
    public IReadOnlyList<StoredRange> ListAllocatedRanges(PgId pg, ObjectId id, ulong offset, ulong length)
    {
        // Without a client operation, the caller wants the local shard's ranges. The local store can also answer for a
        // missing object or a range beyond the end, because every shard records the size of the whole object.
        if (clientOp is null || !TryStat(pg, id, out ObjectStat stat) || offset >= stat.Size)
        {
            return store.ListAllocatedRanges(pg, id, offset, length);
        }

        ulong end = offset + Math.Min(length, stat.Size - offset);
        List<StoredRange> clipped = [];
        foreach (StoredRange range in clientOp.ListExtents(new ExtentQuery(id.Snapshot, ExtentKind.Allocated)))
        {
            if (range.Offset < end && range.End > offset)
            {
                ulong from = Math.Max(range.Offset, offset);
                ulong to = Math.Min(range.End, end);
                clipped.Add(new StoredRange(from, to - from));
            }
        }

        return clipped;
    }

    public IReadOnlyList<StoredRange> ListChangedRanges(PgId pg, ObjectId clone)
    {
        if (clientOp is null)
        {
            return store.ListChangedRanges(pg, clone);
        }

        return [.. clientOp.ListExtents(new ExtentQuery(clone.Snapshot, ExtentKind.ChangedAfter))];
    }

    public IReadOnlyList<(ObjectId Id, ObjectStat Stat)> ListObjects(PgId pg, ObjectId? after, int max) =>
        store.ListObjects(pg, after, max);

    public IReadOnlyList<ObjectId> ListByNamespace(PgId pg, ObjectId? after, int max, Func<ObjectId, bool> isSkipped)
    {
        IReadOnlyList<ObjectId> page = store.ListByNamespace(pg, after, max, isSkipped);
        ObjectId[] visible = [.. page.Where(static id => !id.IsPending)];
        bool isLastPage = page.Count < max;
        if (isLastPage || visible.Length == max)
        {
            return visible;
        }

        // Callers treat a short page as the last one, so further objects must take the place of the hidden ones.
        IReadOnlyList<ObjectId> further = ListByNamespace(pg, page[^1], max - visible.Length, isSkipped);
        return [.. visible, .. further];
    }

    public bool CollectionExists(PgId pg) => store.CollectionExists(pg);

    public IReadOnlyList<PgId> ListCollections() => store.ListCollections();

    public bool TryStat(PgId pg, ObjectId id, out ObjectStat stat) => store.TryStat(pg, id, out stat);

    public long GetCloneBytes(PgId pg) => store.GetCloneBytes(pg);

    public long GetMetadataBytes(PgId pg) => store.GetMetadataBytes(pg);

    public IReadOnlyList<UsageEntry>? ListUsage(PgId pg, UsageQuery query, int max) => store.ListUsage(pg, query, max);

    public byte[]? GetXattr(PgId pg, ObjectId id, string name) => store.GetXattr(pg, id, name);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetXattrs(PgId pg, ObjectId id) => store.GetXattrs(pg, id);

    public byte[]? GetOmap(PgId pg, ObjectId id, string key) => store.GetOmap(pg, id, key);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListOmap(PgId pg, ObjectId id, OmapRange range, int max) =>
        store.ListOmap(pg, id, range, max);

    public byte[]? GetMeta(PgId pg, string key) => store.GetMeta(pg, key);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListMeta(PgId pg, string from, string to) =>
        store.ListMeta(pg, from, to);

    public IReadOnlyList<KeyValuePair<Eversion, byte[]>> ListLog(PgId pg) => store.ListLog(pg);
}
