using System.Collections.Immutable;

namespace Cairn.Provisioning.Disks;

/// <summary>A block device or a directory that holds, or could hold, the store of an OSD.</summary>
/// <param name="Path">The name by which it was inspected.</param>
public sealed record HostDisk(string Path, DiskType Type, DiskContents Contents)
{
    /// <summary>A value that is equal for all names of one disk.</summary>
    public string Identity { get; init; } = Path;

    /// <summary>A name that survives a reboot, if the device has one.</summary>
    public string StablePath { get; init; } = Path;

    /// <summary>The size of the device, or of the directory's file system.</summary>
    public long Bytes { get; init; }

    /// <summary>Whether it is an entire, empty and unused disk, which may be used without being named.</summary>
    public bool IsFree { get; init; }

    public bool IsReadOnly { get; init; }

    /// <summary>Whether it is mounted or held open. This is observed only before a wipe or a replacement.</summary>
    public bool IsInUse { get; init; }

    /// <summary>The OSDs whose sections of the configuration file lead to this disk.</summary>
    public ImmutableArray<int> ConfiguredOsds { get; init; } = [];

    /// <summary>The identities of the devices that are built directly on this one.</summary>
    public ImmutableArray<string> Holders { get; init; } = [];

    /// <summary>
    /// The number of the store's last transaction. It is observed only if another disk has the same OSD, and is unknown
    /// for an encrypted disk, and for one whose WAL is on a DB device.
    /// </summary>
    public ulong? LastSequence { get; init; }

    public bool IsMountPoint { get; init; }

    /// <summary>The type of the directory's file system, such as "ext4".</summary>
    public string FileSystem { get; init; } = "";

    /// <summary>The free space of the directory's file system.</summary>
    public long FreeBytes { get; init; }

    internal bool IsInMemory => FileSystem is "tmpfs" or "devtmpfs" or "ramfs";
}

public enum DiskType
{
    Missing,
    Device,
    Directory,
    OtherFile,
}

/// <summary>What a disk contains.</summary>
/// <param name="Description">The name of the owner, or else a phrase that can follow the name of the disk.</param>
public sealed record DiskContents(ContentsKind Kind, string Description, DiskOwner? Owner = null)
{
    public static DiskContents Empty { get; } = new(ContentsKind.Empty, "is empty");

    public bool IsEncrypted { get; init; }

    /// <summary>A phrase that can follow the name of the disk.</summary>
    public string Phrase => Owner is null ? Description : $"contains {Description}";
}

public enum ContentsKind
{
    /// <summary>Both ends of the device are zeroed, or the directory is missing or unused.</summary>
    Empty,

    /// <summary>The start of the device is zeroed, but its end is not.</summary>
    ZeroedStart,

    Store,

    /// <summary>The WAL and the index of a store.</summary>
    Db,

    /// <summary>A device whose formatting or wiping was interrupted.</summary>
    Incomplete,

    /// <summary>A store whose first block is zeroed, but which still has the second copy of its label.</summary>
    ZeroedLabel,

    Other,

    Unreadable,
}

/// <summary>The OSD that a disk belongs to. A replacement reuses the ID, but never the UUID.</summary>
public sealed record DiskOwner(Guid Fsid, Guid Uuid, int Id);
