namespace Cairn.Store.Index;

/// <summary>
/// The kind of an index record. The numbers are on disk. A start reads records in this order, so that each comes before those that refer to
/// it.
/// </summary>
internal enum IndexKind : uint
{
    /// <summary>A PG's collection. Owner: collection.</summary>
    Collection = 1,

    /// <summary>One metadata entry of a PG. Owner: entry. The record's value names the collection.</summary>
    Meta = 2,

    /// <summary>An object: identity, version, xattrs, and the extents of its first chunk. Owner: object.</summary>
    Onode = 3,

    /// <summary>The extents of one chunk of an object. Owner: object; item: chunk.</summary>
    Chunk = 4,

    /// <summary>One omap entry. Owner: entry. The record's value names the object.</summary>
    Omap = 5,

    /// <summary>A block of a PG's log. Owner: block.</summary>
    Log = 6,
}
