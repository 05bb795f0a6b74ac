using Cairn.Volumes.Directory;

namespace Cairn.Volumes;

/// <summary>What is known of a volume.</summary>
public sealed record VolumeInfo
{
    /// <summary>The id has 32 hexadecimal digits. It stays the same when the volume is renamed.</summary>
    public required string Id { get; init; }

    /// <summary>Its name, unique in the pool.</summary>
    public required string Name { get; init; }

    /// <summary>The pool's name.</summary>
    public required string Pool { get; init; }

    /// <summary>Bytes that it holds.</summary>
    public required long Size { get; init; }

    /// <summary>The size in bytes of each object that stores a part of the volume.</summary>
    public required int ObjectSize { get; init; }

    /// <summary>The time of creation, by the clock of the client that created the volume.</summary>
    public DateTimeOffset Created { get; init; }

    /// <summary>The limits on the volume's rate of I/O.</summary>
    public VolumeLimits Limits { get; init; } = VolumeLimits.None;

    /// <summary>Where its data lies.</summary>
    internal string Namespace => VolumeNames.NamespaceOf(Id);

    /// <summary>
    /// It is being made what it was at a snapshot, and nobody can open it: see <see cref="VolumeSnapshots.RestoreAsync"/>.
    /// </summary>
    public bool IsBeingRestored { get; init; }

    /// <summary>Names what is opened: the volume as it is now, or as it was at a snapshot.</summary>
    internal string Key => Snapshot.Length == 0 ? Id : $"{Id}@{Snapshot}";

    /// <summary>The volume has no objects beyond this offset. It exceeds the size only while the volume shrinks.</summary>
    internal long Reach { get; init; }

    /// <summary>The name of the snapshot that this describes, or its number if it has no name. It is empty for the live volume.</summary>
    public string Snapshot { get; init; } = "";

    /// <summary>Whether the volume began as a snapshot of another volume, and still depends on it.</summary>
    public bool IsClone { get; init; }

    /// <summary>Its pool and name, and the snapshot.</summary>
    public override string ToString() => Snapshot.Length == 0 ? $"{Pool}/{Name}" : $"{Pool}/{Name}@{Snapshot}";
}

/// <summary>Limits a volume's I/O per second, reads and writes together. A value of 0 means no limit.</summary>
/// <param name="OperationsPerSecond">Of any size.</param>
/// <param name="BytesPerSecond">The limit on the data that is read or written.</param>
public sealed record VolumeLimits(long OperationsPerSecond, long BytesPerSecond)
{
    /// <summary>No limits.</summary>
    public static VolumeLimits None { get; } = new(0, 0);
}

/// <summary>A part of a volume that either holds data, or reads as zeroes and takes no space.</summary>
/// <param name="Offset">Where it begins.</param>
/// <param name="Length">Its bytes.</param>
/// <param name="IsData">Whether something may be stored there.</param>
public readonly record struct VolumeExtent(long Offset, long Length, bool IsData);
