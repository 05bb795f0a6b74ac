using System.Globalization;
using Cairn.Common;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Status;

internal sealed record HealthView(string Status, IReadOnlyList<HealthView.Check> Checks)
{
    internal sealed record Check(string Code, string Severity, string Summary, IReadOnlyList<string> Detail, bool Muted, long SinceUnixMs);

    public static HealthView From(HealthReport report) => new(
        FormatSeverity(report.Status),
        [.. report.Checks.Select(c => new Check(c.Code, FormatSeverity(c.Severity), c.Summary, [.. c.Detail], c.Muted, c.SinceUnixMs))]);

    public static string FormatSeverity(HealthSeverity severity) => severity switch
    {
        HealthSeverity.HealthOk => "HEALTH_OK",
        HealthSeverity.HealthWarn => "HEALTH_WARN",
        _ => "HEALTH_ERR",
    };

    public void Write(TextWriter output, bool withDetail)
    {
        Check[] shown = [.. Checks.Where(c => withDetail || !c.Muted)];
        string summaries = PrintableText.Sanitize(string.Join("; ", shown.Where(c => !c.Muted).Select(c => c.Summary)));
        int muted = Checks.Count(c => c.Muted);
        output.WriteLine($"{Status}{(summaries.Length > 0 ? " " : "")}{summaries}{(muted > 0 ? $" ({muted} muted)" : "")}");
        if (!withDetail)
        {
            return;
        }

        foreach (Check check in shown)
        {
            string mark = check.Severity == "HEALTH_ERR" ? "ERR" : "WRN";
            output.WriteLine(
                $"[{mark}] {check.Code}: {PrintableText.Sanitize(check.Summary)}{FormatSince(check)}{(check.Muted ? " (muted)" : "")}");
            foreach (string line in check.Detail)
            {
                output.WriteLine($"    {PrintableText.Sanitize(line)}");
            }
        }
    }

    private static string FormatSince(Check check)
    {
        DateTime since = DateTimeOffset.FromUnixTimeMilliseconds(check.SinceUnixMs).LocalDateTime;
        return check.SinceUnixMs == 0 ? "" : string.Create(CultureInfo.InvariantCulture, $", since {since:yyyy-MM-dd HH:mm:ss}");
    }
}
