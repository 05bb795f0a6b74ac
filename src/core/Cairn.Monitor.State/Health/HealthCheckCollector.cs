using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Collects the health checks that have been raised so far.</summary>
internal sealed class HealthCheckCollector
{
    public const int MaxDetailLines = 50;

    private readonly List<HealthCheck> _all = [];

    public IReadOnlyList<HealthCheck> All => _all;

    /// <summary>Adds a check if it has any detail lines. Its count is the number of lines.</summary>
    /// <param name="summary">Formats the summary from that count.</param>
    public void AddIfAny(string code, HealthSeverity severity, IReadOnlyList<string> detail, Func<int, string> summary)
    {
        if (detail.Count > 0)
        {
            Add(code, severity, summary(detail.Count), (ulong)detail.Count, detail);
        }
    }

    /// <summary>Adds a check if it has any findings. Its count is the number of findings.</summary>
    /// <param name="summary">Formats the summary from that count.</param>
    public void AddIfAny(
        string code,
        HealthSeverity severity,
        IReadOnlyList<Finding> findings,
        Func<int, string> summary
    )
    {
        if (findings.Count > 0)
        {
            LazyDetailList<Finding> detail = new(findings, static finding => finding.Detail);
            Add(code, severity, summary(findings.Count), (ulong)findings.Count, detail, findings: findings);
        }
    }

    /// <summary>Appends lines to the details of a check that has been added. They are never truncated.</summary>
    public void AddNotes(string code, IEnumerable<string> notes) =>
        _all.Single(check => check.Code == code).Detail.AddRange(notes);

    /// <summary>Adds a check, and truncates its detail lines if there are too many.</summary>
    /// <param name="sinceUnixMs">
    /// When the problem began, if the check can determine that. If 0, the time at which it was first seen is used.
    /// </param>
    /// <param name="findings">The findings from which the first detail lines were taken, if there are any.</param>
    public void Add(
        string code,
        HealthSeverity severity,
        string summary,
        ulong count,
        IReadOnlyList<string> detail,
        long sinceUnixMs = 0,
        IReadOnlyList<Finding>? findings = null
    )
    {
        HealthCheck check = new()
        {
            Code = code,
            Severity = severity,
            Summary = summary,
            Count = count,
            SinceUnixMs = sinceUnixMs,
        };
        check.Detail.AddRange(detail.Take(MaxDetailLines));
        if (detail.Count > MaxDetailLines)
        {
            check.Detail.Add($"... and {detail.Count - MaxDetailLines} more");
        }

        if (findings is not null)
        {
            check.Subjects.AddRange(findings.Take(MaxDetailLines).Select(static finding => finding.ToSubject()));
        }

        _all.Add(check);
    }
}
