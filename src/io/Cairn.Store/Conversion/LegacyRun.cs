namespace Cairn.Store.Conversion;

/// <summary>
/// A run of format versions 1 to 5, which is blocks of records sorted by kind, owner and item. A block has a 32-byte header (magic,
/// CRC-32C of the rest, payload length, entry count, run, block number) followed by entries (owner u64, item u32, kind u32, varint of value
/// length + 1 or 0 for a tombstone, value), and is padded to 4 KiB.
/// </summary>
internal readonly record struct LegacyRun(ulong Id, long Bytes, long Entries);

internal enum LegacyRecordKind : uint
{
    /// <summary>A PG's collection. Owner: collection.</summary>
    Collection = 1,

    /// <summary>One metadata entry of a PG. The value contains the collection ID and the name.</summary>
    Meta = 2,

    /// <summary>An object: identity, version, xattrs, and the extents of its first chunk. Owner: object.</summary>
    Onode = 3,

    /// <summary>The extents of one chunk of an object. Owner: object; item: chunk.</summary>
    Chunk = 4,

    /// <summary>One omap entry. The value contains the onode ID and the key.</summary>
    Omap = 5,

    /// <summary>A block of a PG's log. Owner: block.</summary>
    Log = 6,
}
