namespace Cairn.Store.Tools;

/// <summary>Describes the contents of a disk.</summary>
/// <param name="Owner">
/// The identity of the store, or null if the disk contains no store or the identity cannot be read.
/// </param>
/// <param name="Problem">The reason why the disk cannot be read.</param>
public sealed record DiskContent(DiskContentKind Kind, StoreIdentity? Owner = null, string Problem = "")
{
    /// <summary>Whether the store is inside a LUKS container.</summary>
    public bool IsEncrypted { get; init; }

    /// <summary>Whether the disk's first MiB is zeroed although it has other data. That is enough for mkfs.</summary>
    public bool HasZeroedStart { get; init; }

    /// <summary>Whether the disk has the second copy of a store's label, but zeroes in place of the first.</summary>
    public bool HasZeroedLabel { get; init; }

    /// <summary>Returns the owner's name, or else a description that can follow the disk's name in a message.</summary>
    public override string ToString() =>
        Kind switch
        {
            DiskContentKind.Empty => "is empty",
            DiskContentKind.Store => $"osd.{Owner!.OsdId}",
            DiskContentKind.WalAndIndex => $"the WAL and index of osd.{Owner!.OsdId}",
            DiskContentKind.Incomplete => $"an incomplete store of osd.{Owner!.OsdId}",
            DiskContentKind.Other when HasZeroedLabel => "contains a store whose label has been zeroed",
            DiskContentKind.Other => "contains a file system or other data",
            _ => $"cannot be read: {Problem}",
        };
}

/// <summary>The kinds of content that a disk can have.</summary>
public enum DiskContentKind
{
    /// <summary>
    /// Both ends of the disk are zeroed. File systems, partition tables, RAID and LVM all write a signature at one end.
    /// </summary>
    Empty,

    Store,

    /// <summary>The fast device of a store.</summary>
    WalAndIndex,

    /// <summary>A device whose formatting or wiping was interrupted. It still names its owner.</summary>
    Incomplete,

    Other,

    /// <summary>
    /// The disk has I/O errors, access is denied, or its store is corrupt.
    /// </summary>
    Unreadable,
}
