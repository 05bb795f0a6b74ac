using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Admin.Volumes;

/// <summary>A volume, together with the state of its pool.</summary>
/// <param name="PoolProblem">
/// A sentence that says why I/O to the pool's volumes is blocked, or null if it is not.
/// </param>
public sealed record VolumeReport(VolumeInfo Volume, string? PoolProblem)
{
    /// <summary>The bytes stored, excluding replication. Null if they were not counted.</summary>
    public long? AllocatedBytes { get; init; }

    /// <summary>The writers in the map. A dead process stays there until another writer takes over.</summary>
    public IReadOnlyList<NamespaceLockOwner> LockOwners { get; init; } = [];

    /// <summary>
    /// The snapshots, each with the bytes that only it uses, if they were counted. Null in a listing.
    /// </summary>
    public IReadOnlyList<(VolumeSnapshot Snapshot, long? ExclusiveBytes)>? Snapshots { get; init; }

    /// <summary>The rules of the snapshot schedule. Null in a listing.</summary>
    public IReadOnlyList<SnapshotRule>? Schedule { get; init; }

    /// <summary>Whether the volume is intact, and no operation has left its content incomplete.</summary>
    public bool IsReadable =>
        Volume
            is {
                Damage.Length: 0,
                Operation: VolumeOperation.None or VolumeOperation.Shrink or VolumeOperation.Flatten
            };

    /// <summary>Returns "ok", or what is unfinished, damaged or blocked, and the role of a mirrored Volume.</summary>
    public string GetState(DateTimeOffset now)
    {
        (string? running, string? noun) = Volume.Operation switch
        {
            VolumeOperation.None => (null, null),
            VolumeOperation.Import => ("being imported", "import"),
            VolumeOperation.ImportDiff => ("importing a diff", "diff import"),
            VolumeOperation.Restore => ("being restored", "restore"),
            VolumeOperation.Shrink => ("being shrunk", "shrink"),
            _ => ("being flattened", "flatten"),
        };
        string? operation =
            noun is null || Volume.Users.Any(static u => u.RunsOperation) ? running : $"{noun} interrupted";
        string?[] parts =
        [
            Volume.Damage.Length > 0 ? $"damaged: {Volume.Damage}"
            : IsReadable ? operation
            : $"unavailable: {operation}",
            Volume.MirrorRole switch
            {
                MirrorRole.None => null,
                MirrorRole.Standby when Volume.Synchronized is { } at => "standby, lag "
                    + UnitFormatter.FormatDuration(TimeSpan.FromSeconds(Math.Max(0, (long)(now - at).TotalSeconds))),
                MirrorRole.Ready => "ready for promotion",
                var role => role.ToString().ToLowerInvariant(),
            },
            PoolProblem ?? (Volume.WaitReason.Length > 0 ? $"waiting: {Volume.WaitReason}" : null),
        ];
        return string.Join("; ", parts.OfType<string>().DefaultIfEmpty("ok"));
    }
}
