using System.Text.Json.Serialization;
using Cairn.Admin.Status;
using Cairn.Maps.Commands;

namespace Cairn.Admin.Operations;

/// <summary>What a long operation does.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<OperationType>))]
public enum OperationType
{
    /// <summary>Moves all data off OSDs.</summary>
    [JsonStringEnumMemberName("drain")]
    Drain = 1,

    /// <summary>Drains, stops and destroys an OSD, and keeps its ID.</summary>
    [JsonStringEnumMemberName("replace")]
    Replace,

    /// <summary>Drains, stops and removes OSDs.</summary>
    [JsonStringEnumMemberName("retire")]
    Retire,

    /// <summary>Retires a host's OSDs, and removes its CRUSH bucket.</summary>
    [JsonStringEnumMemberName("remove-host")]
    RemoveHost,

    /// <summary>Replaces the CA. An administrator performs each of its steps.</summary>
    [JsonStringEnumMemberName("rotate-ca")]
    RotateCa,

    /// <summary>Creates a volume from a raw image.</summary>
    [JsonStringEnumMemberName("import")]
    Import,

    /// <summary>Applies a diff to a volume.</summary>
    [JsonStringEnumMemberName("import-diff")]
    ImportDiff,

    /// <summary>Restores a volume to a snapshot.</summary>
    [JsonStringEnumMemberName("restore")]
    Restore,

    /// <summary>Frees the data beyond the new end of a volume.</summary>
    [JsonStringEnumMemberName("shrink")]
    Shrink,

    /// <summary>Copies a parent's data into a clone.</summary>
    [JsonStringEnumMemberName("flatten")]
    Flatten,

    /// <summary>Copies a volume or a snapshot to a new volume.</summary>
    [JsonStringEnumMemberName("copy")]
    Copy,

    /// <summary>Moves a volume to another pool.</summary>
    [JsonStringEnumMemberName("move")]
    Move,

    /// <summary>Creates a volume from a backup.</summary>
    [JsonStringEnumMemberName("backup-restore")]
    BackupRestore,

    /// <summary>Transfers a volume's changes between two clusters.</summary>
    [JsonStringEnumMemberName("mirror")]
    Mirror,

    /// <summary>Writes an image or a diff of a volume.</summary>
    [JsonStringEnumMemberName("export")]
    Export,

    /// <summary>Backs up volumes.</summary>
    [JsonStringEnumMemberName("backup")]
    Backup,

    /// <summary>Reads backups and checks them.</summary>
    [JsonStringEnumMemberName("backup-verify")]
    BackupVerify,

    /// <summary>Collects the S3 gateways' garbage, or applies lifecycle rules, in a share of the buckets.</summary>
    [JsonStringEnumMemberName("s3-maintenance")]
    S3Maintenance,

    /// <summary>Scrubs or repairs the PGs that a user has chosen.</summary>
    [JsonStringEnumMemberName("scrub")]
    Scrub,

    /// <summary>Copies a bucket from or to an S3 endpoint.</summary>
    [JsonStringEnumMemberName("bucket-copy")]
    BucketCopy,
}

/// <summary>How far a long operation has progressed.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<OperationState>))]
public enum OperationState
{
    /// <summary>Data is moving, or a CA rotation is between its steps.</summary>
    [JsonStringEnumMemberName("running")]
    Running = 1,

    /// <summary>The OSDs are being stopped, and will be destroyed or removed once no PG needs them.</summary>
    [JsonStringEnumMemberName("stopping")]
    Stopping,

    /// <summary>It has succeeded.</summary>
    [JsonStringEnumMemberName("completed")]
    Completed,

    /// <summary>It was canceled, or replaced by another operation.</summary>
    [JsonStringEnumMemberName("canceled")]
    Canceled,

    /// <summary>It waits for a worker or a service to continue it.</summary>
    [JsonStringEnumMemberName("queued")]
    Queued,

    /// <summary>Its process has stopped, and a person must resume or cancel it.</summary>
    [JsonStringEnumMemberName("interrupted")]
    Interrupted,

    /// <summary>An error has stopped it, and a person must resume or cancel it.</summary>
    [JsonStringEnumMemberName("failed")]
    Failed,

    /// <summary>It has ended with an error, such as for bad input, and its changes have been undone.</summary>
    [JsonStringEnumMemberName("aborted")]
    Aborted,

    /// <summary>It has been canceled or aborted, and the volume's previous content is being restored.</summary>
    [JsonStringEnumMemberName("canceling")]
    Canceling,
}

/// <summary>A long operation, as the monitors have recorded it.</summary>
/// <param name="Host">The host that is being removed, or empty.</param>
/// <param name="Owner">The client whose capabilities apply, which is normally the one that has started it.</param>
/// <param name="EndedUnixMs">0 until it has ended.</param>
/// <param name="Progress">The fraction of its work that is done, from 0 to 1.</param>
/// <param name="Status">A sentence that says what it is waiting for, or how it ended. May be empty.</param>
public sealed record OperationInfo(
    ulong Id,
    OperationType Type,
    IReadOnlyList<int> Osds,
    string Host,
    string Owner,
    long StartedUnixMs,
    long EndedUnixMs,
    OperationState State,
    double Progress,
    string Status
)
{
    /// <summary>What it works on, such as "vms/db to fast/db". May be empty.</summary>
    public string Target { get; init; } = "";

    /// <summary>Its current or last process, such as "cairn[812] on host1". Empty if the monitors run it.</summary>
    public string Runner { get; init; } = "";

    /// <summary>The data that its current process has copied or checked.</summary>
    public ulong Bytes { get; init; }

    /// <summary>Whether it has been blocked for a minute, or has made no progress for ten.</summary>
    public bool IsStalled { get; init; }

    /// <summary>The code of the error for which it has failed or was aborted, or null.</summary>
    public string? ErrorCode { get; init; }

    /// <summary>Whether the cluster can continue it without its caller's process and files.</summary>
    public bool HasSuccessor { get; init; }

    /// <summary>What to do if it needs a person, safest first.</summary>
    public IReadOnlyList<HealthRemedy> Remedies { get; init; } = [];

    internal static OperationInfo From(OperationStatus status)
    {
        OperationRecord record = status.Record;
        bool isCanceling = record.Undoing && !record.HasEnded && !record.IsHalted;
        return new(
            record.Id,
            (OperationType)record.Kind,
            [.. record.Targets.Select(static t => t.Osd)],
            record.Host,
            record.Owner,
            record.StartedUnixMs,
            record.EndedUnixMs,
            isCanceling ? OperationState.Canceling : (OperationState)record.Phase,
            status.Progress,
            status.Message
        )
        {
            Target = record.DescribeTarget(),
            Runner = record.Runner is null ? "" : $"{record.Runner.Name} on {record.Runner.Host}",
            Bytes = status.Bytes,
            IsStalled = status.Stalled,
            Remedies = HealthRemedy.From(status.Remedies),
            ErrorCode = ErrorCodes.FromNumber(record.ErrorNumber)?.GetName(),
            HasSuccessor = record.IsRunByLeader
                ? !record.IsHalted
                : record.Request.Successor != OperationSuccessor.None,
        };
    }
}
