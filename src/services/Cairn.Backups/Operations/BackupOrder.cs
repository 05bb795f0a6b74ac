namespace Cairn.Backups.Operations;

/// <summary>What one run backs up, and how.</summary>
/// <param name="Record">The target's record. The run does not read it again, so its caller's checks stay true.</param>
internal sealed record BackupOrder(string Target, TargetRecord Record, VolumeInfo Volume)
{
    /// <summary>The name of the policy, or an empty string for a backup that is created by hand.</summary>
    public string Policy { get; init; } = "";

    /// <summary>For a cluster: the rules of all policies that select the volume. Without any, nothing expires.</summary>
    public BackupSchedule[] Retention { get; init; } = [];

    /// <summary>Whether to use nothing of earlier backups.</summary>
    public bool IsFull { get; init; }

    public IProgress<CopyProgress>? Progress { get; init; }

    /// <summary>Called before old backups are removed, which can fail by itself.</summary>
    public Action<IReadOnlyList<BackupResult>> OnCompleted { get; init; } = static _ => { };
}
