using Cairn.Volumes.Directory;

namespace Cairn.Volumes;

/// <summary>What is known of a volume.</summary>
public sealed record VolumeInfo
{
    /// <summary>Never changes, whatever the volume is called: 32 hexadecimal digits.</summary>
    public required string Id { get; init; }

    /// <summary>Its name, unique in the pool.</summary>
    public required string Name { get; init; }

    /// <summary>The pool's name.</summary>
    public required string Pool { get; init; }

    /// <summary>Bytes that it holds.</summary>
    public required long Size { get; init; }

    /// <summary>Bytes of each of the objects that it lies in.</summary>
    public required int ObjectSize { get; init; }

    /// <summary>When it was made, by the clock of who made it.</summary>
    public DateTimeOffset Created { get; init; }

    /// <summary>How much of the cluster it may take.</summary>
    public VolumeLimits Limits { get; init; } = VolumeLimits.None;

    /// <summary>Where its data lies.</summary>
    internal string Namespace => VolumeNames.NamespaceOf(Id);

    /// <summary>
    /// It is being made what it was at a snapshot, and nobody can open it: see <see cref="VolumeSnapshots.RestoreAsync"/>.
    /// </summary>
    public bool IsBeingRestored { get; init; }

    /// <summary>Names what is opened: the volume as it is now, or as it was at a snapshot.</summary>
    internal string Key => Snapshot.Length == 0 ? Id : $"{Id}@{Snapshot}";

    /// <summary>Behind these bytes it has no objects. More than its size only while it is being made smaller.</summary>
    internal long Reach { get; init; }

    /// <summary>Of a volume as it was: the snapshot's name or, if it has none, its number. Empty: it is as it is now.</summary>
    public string Snapshot { get; init; } = "";

    /// <summary>It began as a snapshot of another volume, and needs that still.</summary>
    public bool IsClone { get; init; }

    /// <summary>Its pool and name, and the snapshot.</summary>
    public override string ToString() => Snapshot.Length == 0 ? $"{Pool}/{Name}" : $"{Pool}/{Name}@{Snapshot}";
}

/// <summary>What a volume may do a second, reads and writes together. 0: as much as it can.</summary>
/// <param name="OperationsPerSecond">Of any size.</param>
/// <param name="BytesPerSecond">Of data that is read or written.</param>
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
