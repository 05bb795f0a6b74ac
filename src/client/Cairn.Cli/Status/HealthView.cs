using System.Globalization;
using Cairn.Common;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Status;

internal sealed record HealthView(string Status, IReadOnlyList<HealthView.Check> Checks)
{
    internal sealed record Check(string Code, string Severity, string Summary, IReadOnlyList<string> Detail, bool Muted, long SinceUnixMs);

    public static HealthView Of(HealthReport report) => new(
        Word(report.Status),
        [.. report.Checks.Select(c => new Check(c.Code, Word(c.Severity), c.Summary, [.. c.Detail], c.Muted, c.SinceUnixMs))]);

    public static string Word(HealthSeverity severity) => severity switch
    {
        HealthSeverity.HealthOk => "HEALTH_OK",
        HealthSeverity.HealthWarn => "HEALTH_WARN",
        _ => "HEALTH_ERR",
    };

    public void Write(TextWriter output, bool withDetail)
    {
        Check[] shown = [.. Checks.Where(c => withDetail || !c.Muted)];
        string summaries = PrintableText.Of(string.Join("; ", shown.Where(c => !c.Muted).Select(c => c.Summary)));
        int muted = Checks.Count(c => c.Muted);
        output.WriteLine($"{Status}{(summaries.Length > 0 ? " " : "")}{summaries}{(muted > 0 ? $" ({muted} muted)" : "")}");
        if (!withDetail)
        {
            return;
        }

        foreach (Check check in shown)
        {
            string mark = check.Severity == "HEALTH_ERR" ? "ERR" : "WRN";
            output.WriteLine($"[{mark}] {check.Code}: {PrintableText.Of(check.Summary)}{Since(check)}{(check.Muted ? " (muted)" : "")}");
            foreach (string line in check.Detail)
            {
                output.WriteLine($"    {PrintableText.Of(line)}");
            }
        }
    }

    private static string Since(Check check)
    {
        DateTime since = DateTimeOffset.FromUnixTimeMilliseconds(check.SinceUnixMs).LocalDateTime;
        return check.SinceUnixMs == 0 ? "" : string.Create(CultureInfo.InvariantCulture, $", since {since:yyyy-MM-dd HH:mm:ss}");
    }
}
