namespace Cairn.Store.Tools;

/// <summary>What is on a disk.</summary>
/// <param name="Owner">Whose store it is; null if it is none, or if that can't be read.</param>
/// <param name="Problem">Why it can't be read.</param>
public sealed record DiskContent(DiskKind Kind, StoreIdentity? Owner = null, string Problem = "")
{
    /// <summary>Returns the owner's name, or else a description that can follow the disk's name in a message.</summary>
    public override string ToString() => Kind switch
    {
        DiskKind.Empty => "is empty",
        DiskKind.Store => $"osd.{Owner!.OsdId}",
        DiskKind.LogAndIndex => $"the log and index of osd.{Owner!.OsdId}",
        DiskKind.Other => "holds a file system or other data",
        _ => $"can't be read: {Problem}",
    };
}

/// <summary>The kinds of things that are found on disks.</summary>
public enum DiskKind
{
    /// <summary>Both ends are zeroes. File systems, partition tables, RAID and LVM all leave a mark at one of them.</summary>
    Empty,

    Store,

    /// <summary>The fast device of a store.</summary>
    LogAndIndex,

    Other,

    /// <summary>The disk fails, we may not read it, or it has a store that is damaged or was never finished.</summary>
    Unreadable,
}
