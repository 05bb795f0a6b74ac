using System.Text.Json.Serialization;
using Cairn.Maps.Records;

namespace Cairn.Admin.Status;

/// <summary>
/// One record of the cluster log. At most one of its parts is set; none is if a newer release wrote the record.
/// </summary>
/// <param name="Number">The position in the log, which never decreases.</param>
public sealed record LogRecord(
    ulong Number,
    long UnixMs,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] LoggedCommand? Command,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] LoggedHealthChange? Health,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] LoggedOsdChange? Osd
)
{
    internal static LogRecord From(ClusterRecord record)
    {
        LoggedCommand? command = record.Command is null ? null : ToCommand(record.Command);
        LoggedHealthChange? health = record.Health is null ? null : ToHealthChange(record.Health);
        LoggedOsdChange? osd = record.Osd is null ? null : ToOsdChange(record.Osd);
        return new LogRecord(record.Number, record.UnixMs, command, health, osd);
    }

    private static LoggedCommand ToCommand(CommandRecord command) =>
        new(command.Entity, command.Address, command.CommandLine, command.Epoch, command.Via);

    private static LoggedHealthChange ToHealthChange(HealthRecord health) =>
        new(
            health.Code,
            ClusterHealth.ToStatus(health.Severity),
            health.Summary,
            health.SinceUnixMs,
            health.IsFlapping,
            health.OmittedEpisodes,
            health.OmittedSinceUnixMs
        );

    private static LoggedOsdChange ToOsdChange(OsdChangeRecord change) =>
        new(change.Osd, (OsdChangeKind)change.Change, change.Host, change.Reason, change.Epoch);
}

/// <summary>A change of an OSD's state.</summary>
/// <param name="Host">The OSD's host in the CRUSH map, or empty if it has none.</param>
public sealed record LoggedOsdChange(int Id, OsdChangeKind Change, string Host, string Reason, uint Epoch);

/// <summary>What happened to an OSD.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<OsdChangeKind>))]
public enum OsdChangeKind
{
    /// <summary>The change is not known.</summary>
    [JsonStringEnumMemberName("unknown")]
    Unknown,

    /// <summary>It was marked up.</summary>
    [JsonStringEnumMemberName("up")]
    Up,

    /// <summary>It was marked down.</summary>
    [JsonStringEnumMemberName("down")]
    Down,

    /// <summary>It was marked in.</summary>
    [JsonStringEnumMemberName("in")]
    In,

    /// <summary>It was marked out.</summary>
    [JsonStringEnumMemberName("out")]
    Out,

    /// <summary>It started, and was moved to its <c>crush_location</c>. Only release 0.1 did that.</summary>
    [JsonStringEnumMemberName("moved")]
    Moved,

    /// <summary>It started with a <c>crush_location</c> that cannot be applied.</summary>
    [JsonStringEnumMemberName("unplaced")]
    Unplaced,

    /// <summary>It started with a location, weight or device class that only an administrator can give it.</summary>
    [JsonStringEnumMemberName("restricted")]
    Restricted,
}

/// <summary>A command that succeeded, and who sent it.</summary>
/// <param name="Via">The gateway that sent it on behalf of the entity, or empty if there was none.</param>
public sealed record LoggedCommand(string Entity, string Address, string CommandLine, uint Epoch, string Via = "");

/// <summary>A health check that failed, changed or cleared.</summary>
/// <param name="Severity"><see cref="HealthStatus.Ok"/> means that the check has cleared.</param>
/// <param name="Flapping">Whether the check changes so often that not every occurrence is logged.</param>
/// <param name="OmittedEpisodes">
/// The number of short episodes that were not logged since the check's previous record. If it is not 0 and the severity
/// is <see cref="HealthStatus.Ok"/>, the record only marks that gap.
/// </param>
/// <param name="OmittedSinceUnixMs">When the first of those episodes began.</param>
public sealed record LoggedHealthChange(
    string Code,
    HealthStatus Severity,
    string Summary,
    long SinceUnixMs,
    bool Flapping,
    uint OmittedEpisodes,
    long OmittedSinceUnixMs
);

/// <summary>The types of cluster log records.</summary>
public enum LogRecordType
{
    /// <summary>All types.</summary>
    Any,

    /// <summary>Commands.</summary>
    Command,

    /// <summary>Health changes.</summary>
    Health,

    /// <summary>Changes of the state of OSDs.</summary>
    Osd,
}

/// <summary>Selects cluster log records. A record must match every condition that is set.</summary>
/// <param name="Text">Text that the record must contain.</param>
/// <param name="Entity">The client or the address that sent the command.</param>
/// <param name="Last">The maximum number of records, counted from the newest, or 0 for no limit.</param>
public sealed record LogFilter(
    string Text = "",
    DateTimeOffset? Since = null,
    DateTimeOffset? Until = null,
    string Entity = "",
    LogRecordType Type = LogRecordType.Any,
    uint Last = 0
);

/// <summary>Something that has just happened in the cluster.</summary>
/// <param name="Epoch">The map epoch that contains the change, or 0 for health and leadership events.</param>
/// <param name="Code">The health code, for a health event.</param>
public sealed record EventInfo(
    long UnixMs,
    string Kind,
    HealthStatus Severity,
    string Message,
    uint Epoch,
    int? Osd,
    string Code
);

/// <summary>The report of a daemon's crash.</summary>
/// <param name="Times">The number of crashes with this cause. The other values describe the latest.</param>
/// <param name="Log">The daemon's last log lines, if it could save them.</param>
public sealed record CrashInfo(
    string Id,
    string Daemon,
    long UnixMs,
    string Version,
    uint Times,
    bool Archived,
    string Reason,
    string Stack,
    IReadOnlyList<string> Log
)
{
    /// <summary>The program of a service, such as "cairn-s3". Empty for a monitor or an OSD.</summary>
    public string Program { get; init; } = "";

    /// <summary>The host of a service. Empty for a monitor or an OSD.</summary>
    public string Host { get; init; } = "";
}
