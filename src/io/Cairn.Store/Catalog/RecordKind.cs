namespace Cairn.Store.Catalog;

/// <summary>
/// The first byte of a record's key. The comment on each kind lists the fields that make up the rest of the key.
/// Startup reads the kinds before <see cref="Garbage"/>, whose size depends on the number of PGs and segments, but not
/// on the number of objects.
/// </summary>
internal enum RecordKind : byte
{
    /// <summary>The key has no fields. See <see cref="CatalogSummary"/>.</summary>
    Summary,

    /// <summary>
    /// The collection ID. In a second record, which has its <see cref="CollectionUsage"/>, the number 1 follows.
    /// </summary>
    Collection,

    /// <summary>The collection ID and the metadata key.</summary>
    Meta,

    /// <summary>The block ID. See <see cref="LogTableBlock"/>.</summary>
    Log,

    /// <summary>The number of a group of slots. See <see cref="Segments.SegmentRecords"/>.</summary>
    SegmentUsage,

    /// <summary>The kind of garbage and its ID. See <see cref="GarbageQueue"/>.</summary>
    Garbage,

    /// <summary>
    /// The keyspace, hash, namespace and name. The records are the onodes of heads, in listing order.
    /// </summary>
    Head,

    /// <summary>
    /// The keyspace, namespace, snapshot, hash and name. The records are the onodes of clones, and an empty record for
    /// each head outside the default namespace. Removing a snapshot or a namespace therefore visits only what it holds.
    /// </summary>
    Namespace,

    /// <summary>The <see cref="Onode.Uid"/> of the object and the chunk number.</summary>
    Chunk,

    /// <summary>The slot and the record's ordinal. See <see cref="Segments.SegmentRecords"/>.</summary>
    SegmentOwners,

    /// <summary>The omap ID and the omap key.</summary>
    Omap,

    /// <summary>The omap ID, the omap key and the generation. See <see cref="OmapTable"/>.</summary>
    OmapHistory,

    /// <summary>The omap ID. See <see cref="OmapSharing"/>.</summary>
    OmapSharing,

    /// <summary>The table ID, the section, the namespace and the snapshot. See <see cref="UsageTable"/>.</summary>
    Usage,

    /// <summary>The omap ID. See <see cref="OmapSizeTable"/>.</summary>
    OmapSize,
}
