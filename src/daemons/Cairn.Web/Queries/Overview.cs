using System.Text;
using System.Text.RegularExpressions;
using Cairn.Admin.Status;
using Cairn.Maps.Stats;
using Cairn.Web.Hosting;

namespace Cairn.Web.Queries;

/// <summary>A failed health check.</summary>
/// <param name="Advice">Its section of the health guide, as Markdown.</param>
/// <param name="Page">The page that shows more, or null.</param>
internal sealed record Cause(FailedHealthCheck Check, IReadOnlyList<Fix> Fixes, string Advice, string? Page);

/// <summary>The state of the cluster in one sentence, and its causes.</summary>
internal sealed partial record Overview(
    string Sentence,
    Severity Severity,
    ClusterStatus Status,
    IReadOnlyList<Cause> Causes
)
{
    private const int MaxDetailLines = 20;

    /// <summary>The sections of the health guide, by the code of their check.</summary>
    private static readonly Dictionary<string, string> Guide = Section()
        .Matches(Encoding.UTF8.GetString(StaticAssets.ReadResource("health.md")))
        .ToDictionary(static m => m.Groups[1].Value, static m => m.Groups[2].Value.Trim());

    public static Overview From(ClusterStatus status, ClusterHealth health)
    {
        string sentence = StatusSentence.From(status);

        // An OSD that is down explains the PGs that are degraded, so the checks on PGs come last within a severity.
        IEnumerable<FailedHealthCheck> checks = health
            .Checks.OrderBy(static check => check.Muted)
            .ThenByDescending(static check => check.Severity)
            .ThenBy(static check => check.Code.StartsWith("PG_", StringComparison.Ordinal));
        return new Overview(sentence, StatusSentence.GetSeverity(status), status, [.. checks.Select(ToCause)]);
    }

    private static Cause ToCause(FailedHealthCheck check)
    {
        FailedHealthCheck shortened = check with { Detail = [.. check.Detail.Take(MaxDetailLines)] };
        return new Cause(shortened, Fix.ListFor(check), GetAdvice(check), GetPage(check.Code));
    }

    /// <summary>
    /// Returns the check's section of the guide. Its examples name an arbitrary OSD, and restarting that one would make
    /// things worse, so they are changed to name the OSD that the check reports first.
    /// </summary>
    private static string GetAdvice(FailedHealthCheck check)
    {
        CheckSubject? first = check.Subjects.Count > 0 ? check.Subjects[0] : null;
        bool isOsd = first?.Kind is HealthSubjectKind.Osd or HealthSubjectKind.DestroyedOsd;
        string osdId = isOsd ? first!.Name["osd.".Length..] : "N";

        // The check has its own remedies, so the guide's examples of them are left out.
        string section = Guide.GetValueOrDefault(check.Code, "").Split("<!-- remedies")[0].TrimEnd();
        return Regex.Replace(section, @"(?<=cairn-osd@|osd\.)\d+", osdId);
    }

    private static string? GetPage(string code) =>
        code.Split('_')[0] switch
        {
            "PG" or "OBJECT" => "pgs",
            "OSD" or "HOST" => "hosts",
            "POOL" => "pools",
            "VOLUME" => "volumes",
            "BACKUP" => "backups",
            "OPERATION" => "operations",
            _ => null,
        };

    [GeneratedRegex(@"^### ([A-Z_]+)\n(.*?)(?=^##|\z)", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex Section();
}
