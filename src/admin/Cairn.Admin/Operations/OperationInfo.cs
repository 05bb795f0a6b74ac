using System.Text.Json.Serialization;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;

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
}

/// <summary>A long operation. The monitors run it, whatever happens to the client that started it.</summary>
/// <param name="Host">The host that is being removed, or empty.</param>
/// <param name="Owner">The client that started it.</param>
/// <param name="EndedUnixMs">0 until it has ended.</param>
/// <param name="Progress">The fraction of its PGs that have moved, or of its steps that are done, from 0 to 1.</param>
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
    internal static OperationInfo From(OperationStatus status)
    {
        OperationRecord record = status.Record;
        return new(
            record.Id,
            (OperationType)record.Kind,
            [.. record.Targets.Select(static t => t.Osd)],
            record.Host,
            record.Owner,
            record.StartedUnixMs,
            record.EndedUnixMs,
            (OperationState)record.Phase,
            status.Progress,
            status.Message
        );
    }
}
