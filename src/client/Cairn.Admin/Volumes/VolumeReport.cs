using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Admin.Volumes;

/// <summary>A volume, together with the state of its pool.</summary>
/// <param name="PoolProblem">A sentence that says why I/O to the pool's volumes is blocked, or null if it is not.</param>
public sealed record VolumeReport(VolumeInfo Volume, string? PoolProblem)
{
    /// <summary>The bytes stored, excluding replication. Null if they were not counted.</summary>
    public long? AllocatedBytes { get; init; }

    /// <summary>The writers in the map. A dead process stays there until another writer takes over.</summary>
    public IReadOnlyList<NamespaceLockOwner> LockOwners { get; init; } = [];

    /// <summary>The snapshots, each with the bytes that only it uses, if they were counted. Null in a listing.</summary>
    public IReadOnlyList<(VolumeSnapshot Snapshot, long? ExclusiveBytes)>? Snapshots { get; init; }

    /// <summary>The rules of the snapshot schedule. Null in a listing.</summary>
    public IReadOnlyList<SnapshotRule>? Schedule { get; init; }

    /// <summary>Whether the volume is intact, and no operation has left its content incomplete.</summary>
    public bool IsReadable =>
        Volume is { Damage.Length: 0, Operation: VolumeOperation.None or VolumeOperation.Shrink or VolumeOperation.Flatten };
}
