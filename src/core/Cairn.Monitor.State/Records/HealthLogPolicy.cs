using System.Collections.Immutable;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// Determines which health changes to log by comparing the current health with the cluster log. No check that is still raised is missed
/// after a leader change, and none is logged twice.
/// </summary>
public static class HealthLogPolicy
{
    /// <summary>A check that changes this many times within an hour is considered flapping until it has been stable for an hour.</summary>
    private const int FlapThreshold = 6;

    private const long PeriodMs = 3_600_000;

    /// <summary>
    /// The minimum interval between log records of a flapping check. A thousand such records are no more informative than ten.
    /// </summary>
    private const long FlapLogIntervalMs = 600_000;

    /// <param name="nowMs">The current cluster time.</param>
    public static ImmutableArray<HealthRecord> GetChangesToLog(ClusterLog log, HealthReport report, long nowMs)
    {
        var logged = log.RaisedChecks.ToImmutableSortedDictionary(static h => h.Code, static h => h, StringComparer.Ordinal);
        var checks = report.Checks.ToImmutableSortedDictionary(static c => c.Code, static c => c, StringComparer.Ordinal);
        var changes = ImmutableArray.CreateBuilder<HealthRecord>();
        foreach (string code in logged.Keys.Union(checks.Keys, StringComparer.Ordinal).Order(StringComparer.Ordinal))
        {
            HealthRecord? change = GetChangeToLog(logged.GetValueOrDefault(code), checks.GetValueOrDefault(code), report.IsProvisional);
            IReadOnlyList<ClusterRecord> last = log.GetLatestHealthRecords(code, FlapThreshold);
            bool isFlapping = last.Any(r => nowMs - r.ClockMs < PeriodMs)
                && (last[^1].Health.IsFlapping || (last.Count == FlapThreshold && nowMs - last[0].ClockMs < PeriodMs));
            if (change is not null && !(isFlapping && nowMs - last[^1].ClockMs < FlapLogIntervalMs))
            {
                change.IsFlapping = isFlapping;
                changes.Add(change);
            }
        }

        return changes.ToImmutable();
    }

    /// <returns>The record to log, or null if the log is up to date or a new leader does not have enough reports yet.</returns>
    private static HealthRecord? GetChangeToLog(HealthRecord? logged, HealthCheck? check, bool isProvisional)
    {
        if (check is null)
        {
            return isProvisional
                ? null
                : new HealthRecord
                {
                    Code = logged!.Code, Severity = HealthSeverity.HealthOk, Summary = logged.Summary, SinceUnixMs = logged.SinceUnixMs,
                };
        }

        // If a check cleared and was raised again between two polls, its start time shows that. The time is trusted only once the leader
        // has received all reports.
        return logged is not null && logged.Severity == check.Severity && (isProvisional || logged.SinceUnixMs >= check.SinceUnixMs)
            ? null
            : new HealthRecord { Code = check.Code, Severity = check.Severity, Summary = check.Summary, SinceUnixMs = check.SinceUnixMs };
    }
}
