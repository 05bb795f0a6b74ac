using Cairn.Volumes.Directory;

namespace Cairn.Volumes;

/// <summary>The metadata of a volume.</summary>
public sealed record VolumeInfo
{
    /// <summary>The volume ID, 32 hexadecimal digits. It does not change when the volume is renamed.</summary>
    public required string Id { get; init; }

    /// <summary>The volume's name, which is unique within the pool.</summary>
    public required string Name { get; init; }

    /// <summary>The pool name.</summary>
    public required string Pool { get; init; }

    /// <summary>The size in bytes.</summary>
    public required long Size { get; init; }

    /// <summary>The size in bytes of each object that stores a part of the volume.</summary>
    public required int ObjectSize { get; init; }

    /// <summary>The creation time, by the clock of the client that created the volume.</summary>
    public DateTimeOffset Created { get; init; }

    /// <summary>The volume's I/O rate limits.</summary>
    public VolumeLimits Limits { get; init; } = VolumeLimits.None;

    /// <summary>The namespace in which the volume's data objects are stored.</summary>
    internal string Namespace => VolumeNames.GetNamespace(Id);

    /// <summary>
    /// Whether the volume is being restored to a snapshot, during which it cannot be opened. See
    /// <see cref="VolumeSnapshots.RestoreAsync"/>.
    /// </summary>
    public bool IsBeingRestored { get; init; }

    /// <summary>A key that identifies what is opened: the live volume or one of its snapshots.</summary>
    internal string Key => Snapshot.Length == 0 ? Id : $"{Id}@{SnapshotId}";

    /// <summary>The offset beyond which the volume has no objects. It exceeds the size only while the volume is being shrunk.</summary>
    internal long DataEnd { get; init; }

    /// <summary>The name of the snapshot that this describes, or its ID if it has no name. Empty for the live volume.</summary>
    public string Snapshot { get; init; } = "";

    /// <summary>The ID of the snapshot that this describes, or 0 for the live volume.</summary>
    internal long SnapshotId { get; init; }

    /// <summary>Whether the volume was cloned from a snapshot and still depends on it.</summary>
    public bool IsClone { get; init; }

    /// <summary>Returns POOL/VOLUME, followed by @SNAPSHOT for a snapshot.</summary>
    public override string ToString() => Snapshot.Length == 0 ? $"{Pool}/{Name}" : $"{Pool}/{Name}@{Snapshot}";
}

/// <summary>A volume's I/O rate limits, for reads and writes combined. A value of 0 means no limit.</summary>
/// <param name="OperationsPerSecond">The maximum number of operations per second, regardless of their size.</param>
/// <param name="BytesPerSecond">The maximum number of bytes read or written per second.</param>
public sealed record VolumeLimits(long OperationsPerSecond, long BytesPerSecond)
{
    /// <summary>No limits.</summary>
    public static VolumeLimits None { get; } = new(0, 0);
}

/// <summary>A range of a volume that either contains data or is a hole, which reads as zeros and uses no space.</summary>
/// <param name="Offset">The start of the range.</param>
/// <param name="Length">The length in bytes.</param>
/// <param name="IsData">Whether the range may contain data.</param>
public readonly record struct VolumeExtent(long Offset, long Length, bool IsData);
