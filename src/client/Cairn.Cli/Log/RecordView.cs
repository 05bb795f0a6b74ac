using System.Globalization;
using System.Text.Json.Serialization;
using Cairn.Cli.Shell;
using Cairn.Cli.Status;
using Cairn.Common;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Log;

/// <summary>One record of the cluster's log: a command, or a change of health.</summary>
internal sealed record RecordView(
    ulong Number,
    long UnixMs,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] RecordView.CommandView? Command,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] RecordView.CheckView? Health)
{
    internal sealed record CommandView(string Who, string Address, string Words, uint Epoch);

    /// <param name="Severity">HEALTH_OK: the check is gone.</param>
    internal sealed record CheckView(string Code, string Severity, string Summary, long SinceUnixMs, bool ComesAndGoes);

    public static RecordView Of(ClusterRecord record) => new(
        record.Number,
        record.UnixMs,
        record.Command is { } c ? new CommandView(c.Who, c.Address, c.Words, c.Epoch) : null,
        record.Health is { } h ? new CheckView(h.Code, HealthView.Word(h.Severity), h.Summary, h.SinceUnixMs, h.ComesAndGoes) : null);

    public void Write(TextWriter output)
    {
        DateTime when = DateTimeOffset.FromUnixTimeMilliseconds(UnixMs).LocalDateTime;
        output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{when:yyyy-MM-dd HH:mm:ss} {PrintableText.Of(Text())}"));
    }

    private string Text() => this switch
    {
        { Command: { } command } => $"    {command.Who}{(command.Address.Length > 0 ? $" ({command.Address})" : "")}: {command.Words}",
        { Health: { } check } => Describe(check),
        _ => "    (this record is of a newer version)",
    };

    private string Describe(CheckView check)
    {
        string often = check.ComesAndGoes ? " (comes and goes, not each time is listed)" : "";
        return check.Severity == HealthView.Word(HealthSeverity.HealthOk)
            ? $"OK  {check.Code} is over after {Units.Age(TimeSpan.FromMilliseconds(UnixMs - check.SinceUnixMs))}: {check.Summary}{often}"
            : $"{(check.Severity == HealthView.Word(HealthSeverity.HealthErr) ? "ERR" : "WRN")} {check.Code}: {check.Summary}{often}";
    }
}
