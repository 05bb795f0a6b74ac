using System.Collections.Immutable;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// Finds how the cluster's health differs from what its log has of it: that is to be noted. So nothing is missed that still holds, whoever
/// leads, and nothing is noted twice.
/// </summary>
public static class HealthRecordJudge
{
    /// <summary>A check that changes this often within an hour counts as flapping, until it has been quiet for an hour.</summary>
    private const int ChangesMax = 6;

    private const long PeriodMs = 3_600_000;

    /// <summary>A flapping check is logged at most this often. A thousand such lines say no more than ten.</summary>
    private const long PauseMs = 600_000;

    /// <param name="nowMs">The time on the cluster's own clock.</param>
    public static ImmutableArray<HealthRecord> Judge(ClusterLog log, HealthReport report, long nowMs)
    {
        var noted = log.Standing.ToImmutableSortedDictionary(static h => h.Code, static h => h, StringComparer.Ordinal);
        var checks = report.Checks.ToImmutableSortedDictionary(static c => c.Code, static c => c, StringComparer.Ordinal);
        var changes = ImmutableArray.CreateBuilder<HealthRecord>();
        foreach (string code in noted.Keys.Union(checks.Keys, StringComparer.Ordinal).Order(StringComparer.Ordinal))
        {
            HealthRecord? change = Compare(noted.GetValueOrDefault(code), checks.GetValueOrDefault(code), report.IsHearsay);
            IReadOnlyList<ClusterRecord> last = log.LastOf(code, ChangesMax);
            bool comesAndGoes = last.Any(r => nowMs - r.ClockMs < PeriodMs)
                && (last[^1].Health.ComesAndGoes || (last.Count == ChangesMax && nowMs - last[0].ClockMs < PeriodMs));
            if (change is not null && !(comesAndGoes && nowMs - last[^1].ClockMs < PauseMs))
            {
                change.ComesAndGoes = comesAndGoes;
                changes.Add(change);
            }
        }

        return changes.ToImmutable();
    }

    /// <returns>Null if the log is up to date, or if a new leader has not heard enough to tell.</returns>
    private static HealthRecord? Compare(HealthRecord? noted, HealthCheck? check, bool isHearsay)
    {
        if (check is null)
        {
            return isHearsay
                ? null
                : new HealthRecord
                {
                    Code = noted!.Code, Severity = HealthSeverity.HealthOk, Summary = noted.Summary, SinceUnixMs = noted.SinceUnixMs,
                };
        }

        // If a check cleared and came back between two polls, its start time shows that. The time is only trusted once the leader has heard
        // all reports.
        return noted is not null && noted.Severity == check.Severity && (isHearsay || noted.SinceUnixMs >= check.SinceUnixMs)
            ? null
            : new HealthRecord { Code = check.Code, Severity = check.Severity, Summary = check.Summary, SinceUnixMs = check.SinceUnixMs };
    }
}
