using Cairn.Objects;

namespace Cairn.Pg.Ops;

/// <summary>What an operation may ask for. The defaults are Ceph's; options lower or raise them.</summary>
public sealed record OpLimits
{
    public static OpLimits Default { get; } = new();

    /// <summary><c>osd_max_object_size</c>, bytes.</summary>
    public ulong ObjectBytesMax { get; init; } = ObjectLimits.ObjectBytesMax;

    /// <summary><c>osd_max_object_name_len</c>, UTF-8 bytes.</summary>
    public int NameBytesMax { get; init; } = ObjectLimits.NameBytesMax;

    /// <summary><c>osd_max_write_size</c>: payload bytes of one operation.</summary>
    public int OperationBytesMax { get; init; } = ObjectLimits.OperationBytesMax;

    /// <summary><c>osd_max_attr_size</c>, bytes.</summary>
    public int XattrValueBytesMax { get; init; } = ObjectLimits.XattrValueBytesMax;

    /// <summary>
    /// Bytes of xattrs and omap entries in one operation, and of an object's xattrs. Ceph has no limit; ours is what every store takes.
    /// </summary>
    public int AttributeBytesMax { get; init; } = ObjectLimits.AttributeBytesMax;

    /// <summary><c>osd_max_omap_entries_per_request</c>: the client gets further entries with further requests.</summary>
    public int OmapEntriesMax { get; init; } = 1024;

    /// <summary>
    /// <c>osd_max_omap_bytes_per_request</c>: keys and values of a range; more are given in further requests. Ceph's 1 GiB would not fit a
    /// message.
    /// </summary>
    public int OmapRangeBytesMax { get; init; } = 8 << 20;

    /// <summary>Bytes of data and values that one operation returns.</summary>
    public long AnswerBytesMax { get; init; } = ObjectLimits.AnswerBytesMax;

    /// <summary>Bytes of names and keys that one operation returns; the rest of the header is for its other fields.</summary>
    public long AnswerNamesBytesMax { get; init; } = ObjectLimits.MessageHeaderBytesMax - (1 << 20);

    /// <summary>UTF-8 bytes of an omap key. Ceph has no limit; ours keeps a key well under a page of the store's index.</summary>
    public int OmapKeyBytesMax { get; init; } = 4096;

    /// <summary>The most objects that one listing returns. The cursor continues after them.</summary>
    public int ListEntriesMax { get; init; } = 1024;

    /// <summary>The most steps in one operation. No client needs nearly this many; it bounds the cost of a request.</summary>
    public int StepsMax { get; init; } = ObjectLimits.StepsMax;
}
