namespace Cairn.Objects.Operations;

/// <summary>The limits on client operations. The defaults are Ceph's, and options can lower or raise them.</summary>
public sealed record OpLimits
{
    public static OpLimits Default { get; } = new();

    /// <summary><c>osd_max_object_size</c>, in bytes.</summary>
    public ulong MaxObjectBytes { get; init; } = ObjectLimits.MaxObjectBytes;

    /// <summary><c>osd_max_object_name_len</c>, in UTF-8 bytes.</summary>
    public int MaxNameBytes { get; init; } = ObjectLimits.MaxNameBytes;

    /// <summary><c>osd_max_write_size</c>, in payload bytes per operation.</summary>
    public int MaxOperationBytes { get; init; } = ObjectLimits.MaxOperationBytes;

    /// <summary><c>osd_max_attr_size</c>, in bytes.</summary>
    public int MaxXattrValueBytes { get; init; } = ObjectLimits.MaxXattrValueBytes;

    /// <summary>
    /// The maximum size of the xattrs and omap entries in one operation, and of an object's xattrs. Ceph has no such
    /// limit; ours is the size that every store can accept.
    /// </summary>
    public int MaxAttributeBytes { get; init; } = ObjectLimits.MaxAttributeBytes;

    /// <summary>
    /// <c>osd_max_omap_entries_per_request</c>. The client fetches more entries with additional requests.
    /// </summary>
    public int MaxOmapEntries { get; init; } = 1024;

    /// <summary>
    /// <c>osd_max_omap_bytes_per_request</c>: the maximum size of the keys and values of a range. The client fetches
    /// more with additional requests. Ceph's default of 1 GiB would not fit in a message.
    /// </summary>
    public int MaxOmapRangeBytes { get; init; } = 8 << 20;

    /// <summary>The maximum size of the data and values that one operation returns.</summary>
    public long MaxReplyBytes { get; init; } = ObjectLimits.MaxReplyBytes;

    /// <summary>
    /// The maximum size of the omap and xattr values that one operation returns. Unlike data, they are not read into
    /// pooled buffers, and take memory until the next garbage collection.
    /// </summary>
    public long MaxReplyValueBytes { get; init; } = 16 << 20;

    /// <summary>
    /// The maximum size of the names and keys that one operation returns. The rest of the header is reserved for other
    /// fields.
    /// </summary>
    public long MaxReplyNamesBytes { get; init; } = ObjectLimits.MaxMessageHeaderBytes - (1 << 20);

    /// <summary>
    /// The maximum length of an omap key in UTF-8 bytes. Ceph has no such limit; ours keeps a key well below the page
    /// size of the store's index.
    /// </summary>
    public int MaxOmapKeyBytes { get; init; } = 4096;

    /// <summary>The maximum number of objects that one listing returns. The cursor continues after them.</summary>
    public int MaxListEntries { get; init; } = 1024;

    /// <summary>
    /// The maximum number of steps in one operation. It is far more than any client needs, and bounds the cost of a
    /// request.
    /// </summary>
    public int MaxSteps { get; init; } = ObjectLimits.MaxSteps;
}
