using System.Text.Json.Serialization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;

namespace Cairn.Admin.Status;

/// <summary>One record of the cluster log. At most one of its parts is set; none is if a newer release wrote the record.</summary>
/// <param name="Number">The position in the log, which never decreases.</param>
public sealed record LogRecord(
    ulong Number,
    long UnixMs,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] LoggedCommand? Command,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] LoggedHealthChange? Health)
{
    internal static LogRecord From(ClusterRecord record) => new(
        record.Number,
        record.UnixMs,
        record.Command is { } c ? new LoggedCommand(c.Entity, c.Address, c.CommandLine, c.Epoch, c.Via) : null,
        record.Health is { } h ? new(h.Code, ClusterHealth.ToStatus(h.Severity), h.Summary, h.SinceUnixMs, h.IsFlapping) : null);
}

/// <summary>A command that succeeded, and who sent it.</summary>
/// <param name="Via">The gateway that sent it on behalf of the entity, or empty if there was none.</param>
public sealed record LoggedCommand(string Entity, string Address, string CommandLine, uint Epoch, string Via = "");

/// <summary>A health check that failed, changed or cleared.</summary>
/// <param name="Severity"><see cref="HealthStatus.Ok"/> means that the check has cleared.</param>
/// <param name="Flapping">Whether the check changes so often that not every occurrence is logged.</param>
public sealed record LoggedHealthChange(string Code, HealthStatus Severity, string Summary, long SinceUnixMs, bool Flapping);

/// <summary>The types of cluster log records.</summary>
public enum LogRecordType
{
    /// <summary>All types.</summary>
    Any,

    /// <summary>Commands.</summary>
    Command,

    /// <summary>Health changes.</summary>
    Health,
}

/// <summary>Selects cluster log records. A record must match every condition that is set.</summary>
/// <param name="Text">Text that the record must contain.</param>
/// <param name="Entity">The client or the address that sent the command.</param>
/// <param name="Last">The maximum number of records, counted from the newest, or 0 for no limit.</param>
public sealed record LogFilter(
    string Text = "", DateTimeOffset? Since = null, DateTimeOffset? Until = null, string Entity = "",
    LogRecordType Type = LogRecordType.Any, uint Last = 0);

/// <summary>Something that has just happened in the cluster.</summary>
/// <param name="Epoch">The map epoch that contains the change, or 0 for health and leadership events.</param>
/// <param name="Code">The health code, for a health event.</param>
public sealed record EventInfo(long UnixMs, string Kind, HealthStatus Severity, string Message, uint Epoch, int? Osd, string Code);

/// <summary>The report of a daemon's crash.</summary>
/// <param name="Times">The number of crashes with this cause. The other values describe the latest.</param>
/// <param name="Log">The daemon's last log lines, if it could save them.</param>
public sealed record CrashInfo(
    string Id, string Daemon, long UnixMs, string Version, uint Times, bool Archived, string Reason, string Stack,
    IReadOnlyList<string> Log);
