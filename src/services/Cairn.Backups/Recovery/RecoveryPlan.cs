using System.Text.Json.Serialization;
using Cairn.Buckets.Records;
using Google.Protobuf;

namespace Cairn.Backups.Recovery;

/// <summary>What a recovery restores.</summary>
public sealed record RecoveryOptions
{
    /// <summary>The time whose state is restored, or null for the newest.</summary>
    public DateTimeOffset? At { get; init; }

    /// <summary>The ID of the lost cluster. It is needed only if several have used the target.</summary>
    public Guid? Cluster { get; init; }

    /// <summary>The pools, volumes (POOL/NAME) and buckets (s3://NAME) to restore. If empty, everything is.</summary>
    public IReadOnlyList<string> Only { get; init; } = [];

    /// <summary>Whether also to restore the volumes and buckets that had been removed.</summary>
    public bool IncludesRemoved { get; init; }

    /// <summary>
    /// Whether to restore what grants access or affects what the cluster already has: the credentials of S3, the serving of
    /// buckets, their data pools, the target and its policies, and the settings of existing pools. A target can be outdated or
    /// forged, so only a person can decide this. Whatever the target or the cluster shows to be revoked is omitted even
    /// then.
    /// </summary>
    public bool TrustsTarget { get; init; }

    /// <summary>
    /// Whether to restore only data, and never to write to the target, because the original cluster still uses it.
    /// </summary>
    public bool IsDrill { get; init; }
}

/// <summary>The kinds of things that a recovery restores, in the order in which it does.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<RecoveryKind>))]
public enum RecoveryKind
{
    [JsonStringEnumMemberName("pool")]
    Pool,

    [JsonStringEnumMemberName("target")]
    Target,

    [JsonStringEnumMemberName("volume")]
    Volume,

    /// <summary>What 'cairn s3 setup' creates, except for the certificate.</summary>
    [JsonStringEnumMemberName("s3")]
    S3,

    /// <summary>A stored policy of S3, which users, groups and roles can have.</summary>
    [JsonStringEnumMemberName("s3-policy")]
    S3Policy,

    [JsonStringEnumMemberName("group")]
    Group,

    [JsonStringEnumMemberName("user")]
    User,

    [JsonStringEnumMemberName("provider")]
    Provider,

    [JsonStringEnumMemberName("role")]
    Role,

    [JsonStringEnumMemberName("bucket")]
    Bucket,

    [JsonStringEnumMemberName("policy")]
    Policy,
}

/// <summary>The state of one step of a recovery.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<RecoveryState>))]
public enum RecoveryState
{
    /// <summary>The step has not been carried out yet.</summary>
    [JsonStringEnumMemberName("planned")]
    Planned,

    [JsonStringEnumMemberName("restored")]
    Restored,

    /// <summary>The cluster has it already, and it is not changed.</summary>
    [JsonStringEnumMemberName("exists")]
    Exists,

    /// <summary>It is left out on purpose.</summary>
    [JsonStringEnumMemberName("skipped")]
    Skipped,

    /// <summary>It cannot be restored until a person has removed the cause.</summary>
    [JsonStringEnumMemberName("failed")]
    Failed,
}

/// <summary>One thing that a recovery restores.</summary>
/// <param name="Name">Its name in the new cluster.</param>
public sealed record RecoveryStep(RecoveryKind Kind, string Name, RecoveryState State)
{
    /// <summary>The backup of a volume or a bucket, and otherwise null.</summary>
    public BackupInfo? Backup { get; init; }

    /// <summary>Why it is skipped or has failed, or what is unusual about it. It can be empty.</summary>
    public string Note { get; init; } = "";

    internal PoolDescription? Pool { get; init; }

    /// <summary>Whether a pool gets the quotas and flags of its description after all restores.</summary>
    internal bool AppliesSettings { get; init; }

    internal BackupPolicy? Policy { get; init; }

    internal UserDescription? User { get; init; }

    /// <summary>The record or the description of a stored policy, a group, an identity provider or a role.</summary>
    internal IMessage? Identity { get; init; }
}

/// <summary>What the cluster has before a recovery.</summary>
/// <param name="Volumes">All of its volumes, including those whose restore is unfinished.</param>
internal sealed record ClusterContents(
    IReadOnlySet<string> Pools,
    IReadOnlyList<VolumeInfo> Volumes,
    IReadOnlyList<BackupTarget> Targets,
    IReadOnlySet<string> Policies
)
{
    /// <summary>The named snapshots of those volumes, by the volume's ID. They show its origin.</summary>
    public required ILookup<string, VolumeSnapshot> Snapshots { get; init; }

    /// <summary>Null if S3 has not been set up.</summary>
    public S3Contents? S3 { get; init; }

    /// <summary>The ID of the last lockout of the S3 gateways. The monitors keep it even if the pool is lost.</summary>
    public ulong S3LockoutId { get; init; }
}

/// <summary>The S3 users and buckets that the cluster has before a recovery, by name.</summary>
internal sealed record S3Contents(
    IReadOnlyDictionary<string, UserRecord> Users,
    IReadOnlyDictionary<string, BucketRecord> Buckets
)
{
    /// <summary>Its stored policies, groups, identity providers and roles.</summary>
    public required IReadOnlySet<(RecoveryKind Kind, string Name)> Identities { get; init; }

    /// <summary>The users, identity providers and roles that have been removed from it, possibly to lock a thief out.</summary>
    public required IReadOnlySet<(RecoveryKind Kind, string Name)> Removed { get; init; }
}
