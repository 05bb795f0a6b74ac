namespace Cairn.Backups;

/// <summary>How a backup is restored to a volume.</summary>
public sealed record RestoreOptions
{
    /// <summary>
    /// If set, damaged data is skipped and recorded here. The cluster cannot continue such a restore, because the caller
    /// would not learn what was skipped afterward.
    /// </summary>
    public LostRanges? SkippedDamage { get; init; }

    /// <summary>Whether to refuse unless the cluster can continue the operation.</summary>
    public bool NeedsSuccessor { get; init; }

    /// <summary>
    /// Whether the volume gets the original ID and the snapshot of the backup, so that it keeps its serial number and
    /// its next backup is incremental. That requires an administrator, and that the original no longer exists.
    /// </summary>
    public bool KeepsIdentity { get; init; }

    /// <summary>The name of a snapshot to create when the restore completes, or null. It excludes <see cref="KeepsIdentity"/>.</summary>
    internal string? NewSnapshot { get; init; }

    /// <summary>Receives a message for each setting of the volume that could not be restored.</summary>
    public Action<string> Notify { get; init; } = static _ => { };
}
