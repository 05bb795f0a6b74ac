namespace Cairn.Store.Index;

/// <summary>
/// The kind of an index record. The values are stored on disk. Records are loaded in this order at startup, so each precedes those that
/// refer to it.
/// </summary>
internal enum IndexRecordKind : uint
{
    /// <summary>A PG's collection. Owner: collection.</summary>
    Collection = 1,

    /// <summary>One metadata entry of a PG. Owner: entry. The value contains the collection ID.</summary>
    Meta = 2,

    /// <summary>An object: identity, version, xattrs, and the extents of its first chunk. Owner: object.</summary>
    Onode = 3,

    /// <summary>The extents of one chunk of an object. Owner: object; item: chunk.</summary>
    Chunk = 4,

    /// <summary>One omap entry. Owner: entry. The value contains the onode ID.</summary>
    Omap = 5,

    /// <summary>A block of a PG's log. Owner: block.</summary>
    Log = 6,
}
