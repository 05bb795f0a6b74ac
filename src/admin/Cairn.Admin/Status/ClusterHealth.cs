using System.Text.Json.Serialization;
using Cairn.Maps.Stats;

namespace Cairn.Admin.Status;

/// <summary>The severity of a health check, or the health of the cluster.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<HealthStatus>))]
public enum HealthStatus
{
    /// <summary>Nothing needs attention.</summary>
    [JsonStringEnumMemberName("HEALTH_OK")]
    Ok,

    /// <summary>Something needs attention soon.</summary>
    [JsonStringEnumMemberName("HEALTH_WARN")]
    Warning,

    /// <summary>Something needs attention now.</summary>
    [JsonStringEnumMemberName("HEALTH_ERR")]
    Error,
}

/// <summary>The health of the cluster.</summary>
/// <param name="Status">The highest severity of the checks that are not muted.</param>
/// <param name="Checks">The failed checks, most severe first.</param>
public sealed record ClusterHealth(HealthStatus Status, IReadOnlyList<FailedHealthCheck> Checks)
{
    /// <summary>Renders the remedies of each check as a numbered list, for output in the order of the checks.</summary>
    /// <returns>The lines of each list, by the code of its check.</returns>
    public IReadOnlyDictionary<string, IReadOnlyList<string>> FormatRemedies()
    {
        RemedyListFormatter formatter = new();
        Dictionary<string, IReadOnlyList<string>> lists = [];
        foreach (FailedHealthCheck check in Checks)
        {
            lists[check.Code] = formatter.Format(check.Code, check.Remedies.Select(static remedy => remedy.Source));
        }

        return lists;
    }

    internal static ClusterHealth From(HealthReport report)
    {
        IEnumerable<FailedHealthCheck> checks = report.Checks.Select(static check => new FailedHealthCheck(
            check.Code,
            ToStatus(check.Severity),
            check.Summary,
            [.. check.Detail],
            check.Muted,
            check.SinceUnixMs
        )
        {
            Subjects = [.. check.Subjects.Select(static subject => new CheckSubject(subject.Kind, subject.Name))],
            Remedies = HealthRemedy.From(check.Remedies),
        });
        return new ClusterHealth(ToStatus(report.Status), [.. checks]);
    }

    internal static HealthStatus ToStatus(HealthSeverity severity) =>
        severity switch
        {
            HealthSeverity.HealthOk => HealthStatus.Ok,
            HealthSeverity.HealthWarn => HealthStatus.Warning,
            _ => HealthStatus.Error,
        };
}

/// <summary>A health check that has failed.</summary>
/// <param name="Code">The stable code, such as OSD_DOWN. The codes are listed in docs/health.md.</param>
/// <param name="SinceUnixMs">When the check began to fail, or 0 if that is unknown.</param>
public sealed record FailedHealthCheck(
    string Code,
    HealthStatus Severity,
    string Summary,
    IReadOnlyList<string> Detail,
    bool Muted,
    long SinceUnixMs
)
{
    /// <summary>What the first lines of detail are about. It is empty for most checks.</summary>
    [JsonIgnore]
    public IReadOnlyList<CheckSubject> Subjects { get; internal init; } = [];

    /// <summary>The ways to resolve the problem, safest first. They are empty unless details were requested.</summary>
    public IReadOnlyList<HealthRemedy> Remedies { get; internal init; } = [];
}

/// <summary>Something that a failed health check is about.</summary>
/// <param name="Name">The name that commands accept, such as "osd.3", "1.2f" or "noout".</param>
public sealed record CheckSubject(HealthSubjectKind Kind, string Name);
