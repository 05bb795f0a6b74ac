namespace Cairn.Objects;

/// <summary>
/// The limits that apply to every object, with Ceph's defaults. Limits that correspond to an option can be lowered.
/// </summary>
public static class ObjectLimits
{
    /// <summary>The default for <c>osd_max_object_size</c>, in bytes.</summary>
    public const ulong MaxObjectBytes = 128UL << 20;

    /// <summary>The default for <c>osd_max_object_name_len</c>, in UTF-8 bytes.</summary>
    public const int MaxNameBytes = 2048;

    /// <summary>The maximum length of a namespace, in UTF-8 bytes.</summary>
    public const int MaxNamespaceBytes = 256;

    /// <summary>The default for <c>osd_max_attr_name_len</c>, in UTF-8 bytes.</summary>
    public const int MaxXattrNameBytes = 100;

    /// <summary>The default for <c>osd_max_attr_size</c>, in bytes.</summary>
    public const int MaxXattrValueBytes = 64 << 10;

    /// <summary>The default for <c>osd_max_write_size</c>, in payload bytes per operation.</summary>
    public const int MaxOperationBytes = 90 << 20;

    /// <summary>
    /// The maximum size of the xattrs and omap entries that one operation sets or removes, and of all xattrs of an
    /// object. It includes names and keys, plus <see cref="AttributeOverhead"/> for each entry. Together with the log
    /// entry, they must fit in a WAL record of the smallest store, which holds 256 KiB in addition to data.
    /// </summary>
    public const int MaxAttributeBytes = 224 << 10;

    /// <summary>An upper bound on what the transaction's encoding adds to a name and a value.</summary>
    public const int AttributeOverhead = 16;

    /// <summary>
    /// The maximum size of the data and values that one operation returns, enough for the largest object and its
    /// attributes. OSDs reserve memory for a reply until the client has received it.
    /// </summary>
    public const int MaxReplyBytes = (128 + 16) << 20;

    /// <summary>
    /// The maximum number of steps in one operation. It is far more than any client needs, and bounds the cost of a
    /// request.
    /// </summary>
    public const int MaxSteps = 1024;

    /// <summary>
    /// The maximum size of an object's locks and watches, which fit in a WAL record together with its xattrs.
    /// </summary>
    public const int MaxLeaseBytes = 24 << 10;

    /// <summary>The maximum number of locks and watches on one object.</summary>
    public const int MaxLeases = 256;

    /// <summary>The maximum size of a lock's name, tag or description, in UTF-8 bytes.</summary>
    public const int MaxLeaseTextBytes = 100;

    public const int MinLeaseMs = 1000;

    public const int MaxLeaseMs = 86_400_000;

    public const int MaxNotifyBytes = 64 << 10;

    /// <summary>
    /// The maximum size of one watcher's reply. The primary reserves this much for each watcher during a notification.
    /// </summary>
    public const int MaxNotifyReplyBytes = 4 << 10;

    /// <summary>
    /// The maximum number of bytes that the write-same steps of one operation produce in the primary's memory.
    /// </summary>
    public const int MaxWriteSameBytes = 16 << 20;

    /// <summary>The hidden xattr that stores the locks and watches.</summary>
    public const string LeaseXattr = "\0leases";

    /// <summary>The maximum size of the data, xattrs and omap values in one message.</summary>
    public const int MaxMessageBytes = 192 << 20;

    /// <summary>The maximum size of the rest of a message, mostly names and keys.</summary>
    public const int MaxMessageHeaderBytes = 16 << 20;
}
