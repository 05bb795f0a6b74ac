namespace Cairn.Objects;

/// <summary>The limits on every object, with Ceph's defaults. Those that are named after an option can be lowered.</summary>
public static class ObjectLimits
{
    /// <summary><c>osd_max_object_size</c>, bytes.</summary>
    public const ulong ObjectBytesMax = 128UL << 20;

    /// <summary><c>osd_max_object_name_len</c>, UTF-8 bytes.</summary>
    public const int NameBytesMax = 2048;

    /// <summary><c>osd_max_object_namespace_len</c>, UTF-8 bytes.</summary>
    public const int NamespaceBytesMax = 256;

    /// <summary><c>osd_max_attr_name_len</c>, UTF-8 bytes.</summary>
    public const int XattrNameBytesMax = 100;

    /// <summary><c>osd_max_attr_size</c>, bytes.</summary>
    public const int XattrValueBytesMax = 64 << 10;

    /// <summary><c>osd_max_write_size</c>, bytes of payload in one operation.</summary>
    public const int OperationBytesMax = 90 << 20;

    /// <summary>
    /// Bytes of xattrs and omap entries that one operation sets or removes, and of all xattrs of an object; names and keys count, and
    /// <see cref="AttributeOverhead"/> for each. With the log entry they must fit a WAL record of the smallest store, which takes 256 KiB
    /// beside data.
    /// </summary>
    public const int AttributeBytesMax = 224 << 10;

    /// <summary>An upper bound on what the transaction's encoding adds to a name and a value.</summary>
    public const int AttributeOverhead = 16;

    /// <summary>
    /// Bytes of data and values that one operation returns: those of the largest object with its attributes. OSDs keep room for it until it
    /// is taken.
    /// </summary>
    public const int AnswerBytesMax = (128 + 16) << 20;

    /// <summary>The most steps in one operation. No client needs nearly this many; it bounds the cost of a request.</summary>
    public const int StepsMax = 1024;

    /// <summary>Bytes of data, xattrs and omap values in one message.</summary>
    public const int MessageBytesMax = 192 << 20;

    /// <summary>Bytes of everything else in a message, mostly names and keys.</summary>
    public const int MessageHeaderBytesMax = 16 << 20;
}
