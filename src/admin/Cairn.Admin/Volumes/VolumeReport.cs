using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Admin.Volumes;

/// <summary>A volume, together with the state of its pool.</summary>
/// <param name="PoolProblem">
/// A sentence that says why I/O to the pool's volumes is blocked, or null if it is not.
/// </param>
public sealed record VolumeReport(VolumeInfo Volume, string? PoolProblem)
{
    /// <summary>
    /// The bytes that the volume and its snapshots use, excluding replication. Null if they are unknown, or were not
    /// requested.
    /// </summary>
    public long? UsedBytes { get; init; }

    /// <summary>The part of <see cref="UsedBytes"/> that the current content uses. Null in a listing.</summary>
    public long? WrittenBytes { get; init; }

    /// <summary>The writers in the map. A dead process stays there until another writer takes over.</summary>
    public IReadOnlyList<NamespaceLockOwner> LockOwners { get; init; } = [];

    /// <summary>
    /// The snapshots, each with its <see cref="NamespaceUsage.BytesBySnapshot"/> if known. Null in a listing.
    /// </summary>
    public IReadOnlyList<(VolumeSnapshot Snapshot, long? UsedBytes)>? Snapshots { get; init; }

    /// <summary>The rules of the snapshot schedule. Null in a listing.</summary>
    public IReadOnlyList<SnapshotRule>? Schedule { get; init; }

    /// <summary>Whether the volume is intact, and no operation has left its content incomplete.</summary>
    public bool IsReadable =>
        Volume.Damage.Length == 0
        && Volume.Operation is VolumeOperation.None or VolumeOperation.Shrink or VolumeOperation.Flatten;

    /// <summary>Whether the volume has an unfinished operation that no process is running.</summary>
    public bool IsInterrupted => Volume.Operation != VolumeOperation.None && !Volume.Users.Any(RunsOperation);

    /// <summary>Whether a snapshot has one of the names that backups and mirroring give to theirs.</summary>
    public static bool IsBackupSnapshot(string name) =>
        name.StartsWith("cairn-backup-", StringComparison.Ordinal)
        || name.StartsWith("cairn-mirror-", StringComparison.Ordinal);

    /// <summary>Returns "ok", or what is unfinished, damaged or blocked, and the role of a mirrored volume.</summary>
    public string GetState(DateTimeOffset now)
    {
        string?[] parts =
        [
            DescribeLoss(),
            DescribeContent(),
            DescribeMirrorRole(now),
            DescribeMirrorSource(),
            DescribeBlockage(),
        ];
        return string.Join("; ", parts.OfType<string>().DefaultIfEmpty("ok"));
    }

    /// <summary>Whether a process runs the unfinished operation. The writer of a clone runs its flatten.</summary>
    private bool RunsOperation(VolumeUser user)
    {
        bool isRunByWriter = Volume.Operation == VolumeOperation.Flatten && Volume.CloneDepth > 0;
        return user.RunsOperation || (isRunByWriter && user.OwnsLock);
    }

    private string? DescribeLoss() => Volume.MayHaveLostData ? "data lost: see 'cairn loss ls'" : null;

    /// <returns>Null if the volume is intact and has no unfinished operation.</returns>
    private string? DescribeContent()
    {
        if (Volume.Damage.Length > 0)
        {
            return $"damaged: {Volume.Damage}";
        }

        if (Volume.Operation == VolumeOperation.None)
        {
            return null;
        }

        string operation = DescribeOperation();
        return IsReadable ? operation : $"unavailable: {operation}";
    }

    private string DescribeOperation()
    {
        (string inProgress, string noun) = Volume.Operation switch
        {
            VolumeOperation.Import => ("being imported", "import"),
            VolumeOperation.ImportDiff => ("importing a diff", "diff import"),
            VolumeOperation.Restore => ("being restored", "restore"),
            VolumeOperation.Shrink => ("being shrunk", "shrink"),
            _ => ("being flattened", "flatten"),
        };
        return IsInterrupted ? $"{noun} unfinished" : inProgress;
    }

    /// <returns>Null if the volume is not mirrored.</returns>
    private string? DescribeMirrorRole(DateTimeOffset now)
    {
        if (Volume.MirrorRole == MirrorRole.Standby && Volume.Synchronized is not null)
        {
            TimeSpan lag = now - Volume.Synchronized.Value;
            long wholeSeconds = Math.Max(0, (long)lag.TotalSeconds);
            return $"standby, lag {UnitFormatter.FormatDuration(TimeSpan.FromSeconds(wholeSeconds))}";
        }

        return Volume.MirrorRole switch
        {
            MirrorRole.None => null,
            MirrorRole.Ready => "ready for promotion",
            _ => Volume.MirrorRole.ToString().ToLowerInvariant(),
        };
    }

    private string? DescribeMirrorSource() => Volume.MirrorSource == "" ? null : $"copy of {Volume.MirrorSource}";

    /// <returns>Null if the pool has no problem and the volume is not waiting for anything.</returns>
    private string? DescribeBlockage()
    {
        if (PoolProblem is not null)
        {
            return PoolProblem;
        }

        return Volume.WaitReason.Length > 0 ? $"waiting: {Volume.WaitReason}" : null;
    }
}
