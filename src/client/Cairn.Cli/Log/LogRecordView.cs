using System.Globalization;
using System.Text.Json.Serialization;
using Cairn.Cli.Shell;
using Cairn.Cli.Status;
using Cairn.Common;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Log;

/// <summary>One record of the cluster log: a command or a health change.</summary>
internal sealed record LogRecordView(
    ulong Number,
    long UnixMs,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] LogRecordView.CommandView? Command,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] LogRecordView.HealthCheckView? Health)
{
    internal sealed record CommandView(string Entity, string Address, string CommandLine, uint Epoch);

    /// <param name="Severity">The severity. HEALTH_OK means that the check has cleared.</param>
    internal sealed record HealthCheckView(string Code, string Severity, string Summary, long SinceUnixMs, bool Flapping);

    public static LogRecordView From(ClusterRecord record) => new(
        record.Number,
        record.UnixMs,
        record.Command is { } c ? new CommandView(c.Entity, c.Address, c.CommandLine, c.Epoch) : null,
        record.Health is { } h
            ? new HealthCheckView(h.Code, HealthView.FormatSeverity(h.Severity), h.Summary, h.SinceUnixMs, h.IsFlapping)
            : null);

    public void Write(TextWriter output)
    {
        DateTime when = DateTimeOffset.FromUnixTimeMilliseconds(UnixMs).LocalDateTime;
        output.WriteLine(
            string.Create(CultureInfo.InvariantCulture, $"{when:yyyy-MM-dd HH:mm:ss} {PrintableText.Sanitize(FormatMessage())}"));
    }

    private string FormatMessage() => this switch
    {
        { Command: { } command } =>
            $"    {command.Entity}{(command.Address.Length > 0 ? $" ({command.Address})" : "")}: {command.CommandLine}",
        { Health: { } check } => FormatHealthCheck(check),
        _ => "    (record written by a newer release)",
    };

    private string FormatHealthCheck(HealthCheckView check)
    {
        string suffix = check.Flapping ? " (flapping; not every occurrence is logged)" : "";
        return check.Severity == HealthView.FormatSeverity(HealthSeverity.HealthOk)
            ? $"OK  {check.Code} cleared after {UnitFormatter.FormatDuration(TimeSpan.FromMilliseconds(UnixMs - check.SinceUnixMs))}: "
                + $"{check.Summary}{suffix}"
            : $"{(check.Severity == HealthView.FormatSeverity(HealthSeverity.HealthErr) ? "ERR" : "WRN")} {check.Code}: "
                + $"{check.Summary}{suffix}";
    }
}
