using Cairn.Backups.Archives;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Operations;

/// <summary>What one run backs up, and how.</summary>
/// <param name="Record">The target's record. The run does not read it again, so its caller's checks stay true.</param>
/// <param name="Volumes">One volume, or the members of a group. It is empty for a bucket.</param>
internal sealed record BackupOrder(string Target, TargetRecord Record, IReadOnlyList<VolumeInfo> Volumes)
{
    /// <summary>The bucket to back up instead of volumes, or null.</summary>
    public BucketRecord? Bucket { get; init; }

    /// <summary>The IDs of the chains that the run writes.</summary>
    public IReadOnlyList<string> Chains =>
        Bucket is not null
            ? [BucketPath.GetChainId(Bucket)]
            : [.. Volumes.Select(static volume => BackupChain.GetChainId(volume.OriginalId))];

    /// <inheritdoc cref="GroupBackup.ExistingSnapshot"/>
    public string ExistingSnapshot { get; init; } = "";

    /// <inheritdoc cref="GroupBackup.AroundSnapshot"/>
    public SnapshotWrapper AroundSnapshot { get; init; } = static (create, token) => create(token);

    /// <summary>The name of the policy, or an empty string for a backup that is created by hand.</summary>
    public string Policy { get; init; } = "";

    /// <summary>For a cluster: the rules of all policies that select the volume. They are added to the standby's.</summary>
    public BackupSchedule[] Retention { get; init; } = [];

    /// <summary>Whether to use nothing of earlier backups.</summary>
    public bool IsFull { get; init; }

    public IProgress<CopyProgress>? Progress { get; init; }

    /// <summary>Called before old backups are removed, which can fail by itself.</summary>
    public Action<IReadOnlyList<BackupResult>> OnCompleted { get; init; } = static _ => { };

    /// <summary>Returns the name of what one of the chains is for.</summary>
    public string GetName(string chain) =>
        Bucket is not null
            ? BucketPath.Format(Bucket)
            : $"{Volumes.First(volume => BackupChain.GetChainId(volume.OriginalId) == chain)}";
}
