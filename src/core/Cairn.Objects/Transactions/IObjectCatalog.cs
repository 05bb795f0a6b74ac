using Cairn.Maps;

namespace Cairn.Objects.Transactions;

/// <summary>
/// Provides a store's metadata as of the last submitted transaction, whether or not it is durable yet. Calls are
/// synchronous, and read the index from the disk if it is not cached. Listings omit temporary objects (see
/// <see cref="ObjectId.TempId"/>).
/// </summary>
public interface IObjectCatalog
{
    bool CollectionExists(PgId pg);

    IReadOnlyList<PgId> ListCollections();

    bool TryStat(PgId pg, ObjectId id, out ObjectStat stat);

    /// <summary>
    /// Lists the ranges within a given range where the object has data, in order. The rest reads as zeroes.
    /// </summary>
    IReadOnlyList<StoredRange> ListAllocatedRanges(PgId pg, ObjectId id, ulong offset, ulong length);

    /// <summary>Lists the ranges where a clone may differ from the next newer clone or the head, in order.</summary>
    IReadOnlyList<StoredRange> ListChangedRanges(PgId pg, ObjectId clone);

    /// <summary>
    /// Returns the size of the PG's data that only snapshot clones reference. Shared data counts once.
    /// </summary>
    long GetCloneBytes(PgId pg);

    /// <summary>
    /// Returns the size of the PG's metadata: the names, xattrs and omaps of its objects and their clones. See
    /// <see cref="MetadataSize"/>. It does not read the disk. While the store is still counting the PG, after a split
    /// or an upgrade, the result covers only the objects that it has counted.
    /// </summary>
    long GetMetadataBytes(PgId pg);

    /// <summary>
    /// Lists up to <paramref name="max"/> counts of allocated bytes, omitting those that are 0. The cost does not
    /// depend on the number of objects. Temporary objects and pending data are not counted.
    /// </summary>
    /// <returns>Null while the store is still counting the PG, after a split or an upgrade.</returns>
    IReadOnlyList<UsageEntry>? ListUsage(PgId pg, UsageQuery query, int max);

    /// <returns>The value, or null if the object or the xattr does not exist.</returns>
    byte[]? GetXattr(PgId pg, ObjectId id, string name);

    /// <returns>All xattrs, sorted by name in <see cref="Utf8Order"/>; empty if the object does not exist.</returns>
    IReadOnlyList<KeyValuePair<string, byte[]>> GetXattrs(PgId pg, ObjectId id);

    byte[]? GetOmap(PgId pg, ObjectId id, string key);

    /// <summary>Returns the first <paramref name="max"/> entries of a range, in its direction.</summary>
    IReadOnlyList<KeyValuePair<string, byte[]>> ListOmap(PgId pg, ObjectId id, OmapRange range, int max);

    /// <summary>
    /// Lists up to <paramref name="max"/> objects in <see cref="ObjectId"/> order, starting after
    /// <paramref name="after"/>, or from the first if it is null. Use <see cref="ObjectCloneQuery.ListHeadAndClones"/>
    /// to list an object's clones.
    /// </summary>
    IReadOnlyList<(ObjectId Id, ObjectStat Stat)> ListObjects(PgId pg, ObjectId? after, int max);

    /// <summary>
    /// Lists up to <paramref name="max"/> clones, and heads outside the default namespace, grouped by namespace and
    /// snapshot.
    /// </summary>
    /// <param name="after">The last object of the previous call, or null.</param>
    /// <param name="isSkipped">
    /// Whether to skip the group that an object belongs to, at a cost that does not depend on its size. The object may
    /// be listed anyway, so that a call which skips many groups is bounded too. It must not use the catalog.
    /// </param>
    IReadOnlyList<ObjectId> ListByNamespace(PgId pg, ObjectId? after, int max, Func<ObjectId, bool> isSkipped);

    byte[]? GetMeta(PgId pg, string key);

    /// <summary>
    /// Lists the metadata with keys from <paramref name="from"/> (inclusive) to <paramref name="to"/> (exclusive), in
    /// ordinal order.
    /// </summary>
    IReadOnlyList<KeyValuePair<string, byte[]>> ListMeta(PgId pg, string from, string to);

    /// <summary>Lists the entire log, oldest entry first.</summary>
    IReadOnlyList<KeyValuePair<Eversion, byte[]>> ListLog(PgId pg);
}

public static class ObjectCatalogExtensions
{
    /// <summary>
    /// Returns up to <paramref name="max"/> omap entries after a key, or from the first if it is null.
    /// </summary>
    public static IReadOnlyList<KeyValuePair<string, byte[]>> GetOmapRange(
        this IObjectCatalog catalog,
        PgId pg,
        ObjectId id,
        string? after,
        int max
    ) => catalog.ListOmap(pg, id, new OmapRange("", null).After(after), max);
}
