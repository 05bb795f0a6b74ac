namespace Cairn.Store.Catalog;

/// <summary>
/// The first byte of a record's key. The comments list the rest of the key. Startup reads the kinds before
/// <see cref="Garbage"/>, whose size depends on the number of PGs and segments, but not on the number of objects.
/// </summary>
internal enum RecordKind : byte
{
    /// <summary>Nothing. See <see cref="CatalogSummary"/>.</summary>
    Summary,

    /// <summary>Collection.</summary>
    Collection,

    /// <summary>Collection, name.</summary>
    Meta,

    /// <summary>Block. See <see cref="LogTableBlock"/>.</summary>
    Log,

    /// <summary>Group of slots. See <see cref="Segments.SegmentRecords"/>.</summary>
    SegmentUsage,

    /// <summary>Kind of garbage, its ID. See <see cref="GarbageQueue"/>.</summary>
    Garbage,

    /// <summary>Keyspace, hash, namespace, name: the onodes of heads, in listing order.</summary>
    Head,

    /// <summary>
    /// Keyspace, namespace, snapshot, hash, name: the onodes of clones, and an empty record for each head outside the
    /// default namespace. Removing a snapshot or a namespace therefore visits only what it holds.
    /// </summary>
    Namespace,

    /// <summary>Object, chunk number.</summary>
    Chunk,

    /// <summary>Slot, ordinal. See <see cref="Segments.SegmentRecords"/>.</summary>
    SegmentOwners,

    /// <summary>Omap, key.</summary>
    Omap,

    /// <summary>Omap, key, generation. See <see cref="OmapTable"/>.</summary>
    OmapHistory,

    /// <summary>Omap. See <see cref="OmapSharing"/>.</summary>
    OmapSharing,
}
