using Cairn.Objects.Operations;

namespace Cairn.Objects.Transactions;

/// <summary>
/// Defines how many bytes metadata counts for in a pool's stored bytes, and so toward its quota. The figures
/// approximate the records in a store's index.
/// </summary>
public static class MetadataSize
{
    /// <summary>
    /// What each object and each snapshot clone counts for in addition to its name, even if it is empty.
    /// </summary>
    public const int ObjectOverheadBytes = 128;

    /// <summary>Returns the bytes that a head or a clone counts for without its data, xattrs and omap.</summary>
    public static long GetObjectBytes(ObjectId id) =>
        ObjectOverheadBytes + OmapKeyEncoding.GetByteCount(id.Namespace) + OmapKeyEncoding.GetByteCount(id.Name);

    /// <summary>Returns the bytes that an omap entry counts for.</summary>
    public static long GetOmapEntryBytes(string key, int valueBytes) =>
        StepValidator.GetAttributeBytes(key, valueBytes);
}
