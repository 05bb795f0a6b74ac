using System.Text.Json.Serialization;
using Cairn.Backups.Archives;
using Cairn.Common;

namespace Cairn.Backups;

/// <summary>A backup in a target. If its start record is missing or damaged, only its ID is known.</summary>
/// <param name="Id">Identifies it within the target.</param>
/// <param name="IsComplete">
/// Whether it has been finished, and has not been removed. Only a verification reads its data.
/// </param>
public sealed record BackupInfo(string Id, bool IsComplete)
{
    /// <summary>The volume's name at the time, as POOL/NAME, or the bucket's as s3://NAME.</summary>
    public string Volume =>
        Record switch
        {
            null => "",
            { Bucket: "" } => $"{Record.Pool}/{Record.Volume}",
            _ => BucketPath.Prefix + Record.Bucket,
        };

    /// <summary>The size of the volume, or of all versions in the bucket, in bytes.</summary>
    public long Size => (IsOfBucket ? Record?.BucketBytes : Record?.Size) ?? 0;

    /// <summary>When its snapshot was taken, by the monitors' clock.</summary>
    public DateTimeOffset? Created => Record is null ? null : Timestamp.FromUnixMs(Record.CreatedUnixMs);

    /// <summary>The name of its snapshot, which the volume keeps until the next backup.</summary>
    public string Snapshot => Record?.Snapshot ?? "";

    /// <summary>The policy that created it and will remove it, or an empty string.</summary>
    public string Policy => Record?.Policy ?? "";

    /// <summary>The volumes that were backed up at the same instant, including its own. Empty if it was alone.</summary>
    public IReadOnlyList<string> Group => [.. Record?.Group.Values.Order(StringComparer.Ordinal).AsEnumerable() ?? []];

    /// <summary>Why its records cannot be used, or an empty string.</summary>
    public string Damage { get; init; } = "";

    internal StartRecord? Record { get; init; }

    internal bool IsOfBucket => !string.IsNullOrEmpty(Record?.Bucket);

    /// <summary>The offset that no index may exceed. The numbers of a bucket's segments are unrelated to its size.</summary>
    internal long IndexLimit => IsOfBucket ? long.MaxValue : Size;

    /// <summary>Whether a new backup may build on it, provided that the volume still has its snapshot.</summary>
    internal bool CanBeParent { get; init; }

    /// <summary>
    /// Whether a new backup may continue it, provided that its snapshot and its parent are still usable.
    /// </summary>
    internal bool CanBeResumed { get; init; }

    /// <summary>
    /// Whether the target has shown its start record and its manifest. A restore does not depend on the inventory.
    /// </summary>
    internal bool HasBothRecords { get; init; }

    /// <summary>Whether it is known to be running or interrupted. A missing manifest does not prove that.</summary>
    internal bool IsUnfinished { get; init; }

    /// <summary>The part of the ID that identifies the backup among those of its volume.</summary>
    internal string Name => BackupChain.GetName(Id);

    /// <summary>The part of the ID that identifies its volume.</summary>
    internal string Chain => BackupChain.GetChainId(Id);

    /// <summary>The chains of the volumes in <see cref="Group"/>.</summary>
    internal ICollection<string> GroupChains => Record?.Group.Keys ?? [];

    /// <summary>The cluster that created it, or null if that is unknown.</summary>
    internal Guid? Cluster => Guid.TryParse(Record?.Cluster, out Guid id) ? id : null;

    /// <summary>Returns whether it was taken from a snapshot.</summary>
    /// <remarks>The original ID is compared, because a snapshot's present ID does not survive a move.</remarks>
    internal bool IsOf(VolumeSnapshot snapshot) =>
        Record is not null
        && snapshot.Name == Record.Snapshot
        && snapshot.OriginalId == Record.SnapshotId
        && snapshot.Created == Created;

    /// <summary>Returns whether it belongs to the same restore point of a group as another backup.</summary>
    internal bool IsInGroupOf(BackupInfo other) =>
        GroupChains.Count > 0
        && Record!.SnapshotId == other.Record?.SnapshotId
        && Created == other.Created
        && GroupChains.Count == other.GroupChains.Count
        && GroupChains.All(other.GroupChains.Contains);

    /// <summary>Returns why its records do not allow a restore, or null if they do.</summary>
    internal string? FindDefect()
    {
        if (Damage != "")
        {
            return Damage;
        }

        if (!HasBothRecords)
        {
            return "it is incomplete: it is running or was interrupted, or its manifest is missing";
        }

        return null;
    }
}

/// <summary>A backup that has just been completed.</summary>
/// <param name="IsFull">
/// Whether all data was read, because there was no earlier backup to build on or this was requested.
/// </param>
/// <param name="IsResumed">Whether it continued an interrupted backup, and so has that backup's snapshot.</param>
/// <param name="ReadBytes">The data that this run read from the volume.</param>
/// <param name="StoredBytes">What this run wrote to the target, after compression and including metadata.</param>
public sealed record BackupResult(BackupInfo Backup, bool IsFull, bool IsResumed, long ReadBytes, long StoredBytes)
{
    /// <summary>
    /// For a target that is a cluster: a description of the copy that has been updated. Otherwise an empty string.
    /// </summary>
    public string Standby { get; init; } = "";
}

/// <summary>
/// The volumes that have data which their inventory does not cover, so that their space cannot be freed.
/// </summary>
/// <param name="Chains">
/// For each volume, the digits with which the IDs of its backups start. It may have no backups left.
/// </param>
/// <param name="Backups">All backups of those volumes that the target shows.</param>
/// <param name="Lost">
/// The IDs of the backups that an inventory names, but that have no records. The adoption removes them.
/// </param>
/// <param name="Code">Confirms exactly this list.</param>
public sealed record BackupAdoption(
    IReadOnlyList<string> Chains,
    IReadOnlyList<BackupInfo> Backups,
    IReadOnlyList<string> Lost,
    string Code
);

/// <summary>The result of verifying one backup.</summary>
/// <param name="Problem">Why the backup cannot be restored, or an empty string.</param>
public sealed record BackupVerification(BackupInfo Backup, string Problem);

/// <summary>A named place to which volumes are backed up.</summary>
/// <param name="DutyCycle">
/// The percentage of the time for which a backup reads from a volume that is open for writing.
/// </param>
public sealed record BackupTarget(string Name, string Url, bool IsEncrypted, int DutyCycle)
{
    /// <summary>
    /// The pool if the target is a cluster, whose configuration file is then the URL. Otherwise an empty string.
    /// </summary>
    public string Pool { get; init; } = "";

    /// <summary>How often the service reads all data in the target, in seconds. If 0, it reads only new data.</summary>
    public long VerifyPeriodSeconds { get; init; }

    /// <summary>The default retention of its bucket's object lock in days, or 0 if no locks are extended.</summary>
    public int LockDays { get; init; }

    /// <summary>False if it cannot be used, because it was altered, or was added before the last lockout.</summary>
    public bool IsApproved { get; init; } = true;
}

/// <summary>The settings of a target that is a directory or a bucket.</summary>
public sealed record TargetOptions
{
    /// <summary>See <see cref="BackupTarget.DutyCycle"/>: 1 to 100.</summary>
    public int DutyCycle { get; init; } = BackupCatalog.DefaultDutyCycle;

    /// <summary>How often the service reads all data: never if zero, and every 30 days if null.</summary>
    public TimeSpan? VerifyPeriod { get; init; }

    /// <summary>Whether to accept a bucket with versioning whose versions the credentials can delete.</summary>
    public bool AllowsUnprotectedVersions { get; init; }

    /// <summary>Receives what the user should know about the protection of a bucket.</summary>
    public Action<string> Notify { get; init; } = static _ => { };
}

/// <summary>Selects the volumes to back up to a target, and says how often and how many backups to keep.</summary>
/// <param name="Rules">As for snapshot schedules: "daily=7" creates a backup every day (UTC), and keeps seven.</param>
/// <param name="Sources">Pools, and volumes as POOL/NAME. The policy follows them if they are renamed.</param>
/// <param name="Labels">The labels that a volume must have.</param>
public sealed record BackupPolicy(
    string Name,
    string Target,
    IReadOnlyList<string> Rules,
    IReadOnlyList<string> Sources,
    IReadOnlyDictionary<string, string> Labels
)
{
    /// <summary>
    /// False if it does not run, because it was written to the pool directly. It is ignored in a request.
    /// </summary>
    public bool IsApproved { get; init; } = true;

    /// <summary>Whether all of its volumes, up to 100, are backed up at one instant.</summary>
    public bool IsGroup { get; init; }

    /// <summary>The label whose value groups its volumes, or an empty string. A volume without it is alone.</summary>
    public string GroupLabel { get; init; } = "";

    /// <summary>The program in the service's hook directory that runs around each snapshot, or an empty string.</summary>
    public string Hook { get; init; } = "";

    internal static BackupPolicy From(PolicyDescription policy) =>
        new(policy.Name, policy.Target, policy.Rules, policy.Sources, policy.Labels)
        {
            IsGroup = policy.IsGroup,
            GroupLabel = policy.GroupLabel,
            Hook = policy.Hook,
        };

    internal PolicyDescription ToDescription() =>
        new()
        {
            Name = Name,
            Target = Target,
            Rules = { Rules },
            Sources = { Sources },
            Labels = { Labels.ToDictionary() },
            IsGroup = IsGroup,
            GroupLabel = GroupLabel,
            Hook = Hook,
        };
}

/// <summary>Whether a volume could be restored from a target. Status, health, metrics and the console all show this.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<ProtectionState>))]
public enum ProtectionState
{
    /// <summary>Its backups are on schedule, and at least one has been read back.</summary>
    [JsonStringEnumMemberName("ok")]
    Ok,

    /// <summary>Its first backup has not been created or read back yet, but is not overdue.</summary>
    [JsonStringEnumMemberName("pending")]
    Pending,

    /// <summary>Its newest backup is overdue.</summary>
    [JsonStringEnumMemberName("late")]
    Late,

    /// <summary>The last attempt to back it up, or to read its backups, has failed.</summary>
    [JsonStringEnumMemberName("failed")]
    Failed,

    /// <summary>Some of its backups cannot be restored completely.</summary>
    [JsonStringEnumMemberName("damaged")]
    Damaged,

    /// <summary>The policy seems to be meant for it, but does not back it up.</summary>
    [JsonStringEnumMemberName("unprotected")]
    Unprotected,
}

/// <summary>The status of a policy for one volume, or of damaged backups that no policy continues.</summary>
/// <param name="Policy">The policy's name, or an empty string.</param>
/// <param name="LastSuccess">When the last run that produced a backup started, or null.</param>
/// <param name="IsLate">
/// Whether there has been no backup for more than two periods of the shortest rule, and a minute.
/// </param>
/// <param name="Error">Why the last run failed, or an empty string.</param>
public sealed record BackupStatus(
    string Policy,
    string Target,
    string Volume,
    DateTimeOffset? LastSuccess,
    string LastBackup,
    bool IsLate,
    string Error
)
{
    /// <summary>The seconds since <see cref="LastSuccess"/>, whose changes the target lacks, or null.</summary>
    public long? LagSeconds { get; init; }

    /// <summary>
    /// The time of the newest restore point that the service has read back, or null. For a standby, whose cluster checks
    /// the data, it is <see cref="LastSuccess"/>.
    /// </summary>
    public DateTimeOffset? LastVerified { get; init; }

    /// <summary>Whether the policy has groups by a label that the volume lacks, so that it is backed up alone.</summary>
    public bool LacksGroupLabel { get; init; }

    /// <summary>Which backups in the target are damaged, or an empty string.</summary>
    public string Damage { get; init; } = "";

    /// <summary>Why the policy does not back the volume up, or an empty string.</summary>
    public string Gap { get; init; } = "";

    public ProtectionState State
    {
        get
        {
            if (Gap != "")
            {
                return ProtectionState.Unprotected;
            }

            if (Error != "")
            {
                return ProtectionState.Failed;
            }

            if (Damage != "")
            {
                return ProtectionState.Damaged;
            }

            if (IsLate)
            {
                return ProtectionState.Late;
            }

            // The verified backup may be one that was created by hand.
            bool hasNotRun = Policy != "" && LastSuccess is null;
            return LastVerified is null || hasNotRun ? ProtectionState.Pending : ProtectionState.Ok;
        }
    }

    /// <summary>The state and its reason, such as "failed: the target is full".</summary>
    public string Summary =>
        State switch
        {
            ProtectionState.Unprotected => $"unprotected: {Gap}",
            ProtectionState.Failed when Damage != "" => $"failed: {Error}; also, {Damage}",
            ProtectionState.Failed => $"failed: {Error}",
            ProtectionState.Damaged => $"damaged: {Damage}",
            ProtectionState.Late => "late",
            ProtectionState.Pending => "pending",
            _ => "ok",
        };

    /// <summary>Whether the state needs a person, and so appears in health.</summary>
    public bool NeedsAttention => State is not (ProtectionState.Ok or ProtectionState.Pending);
}
