using System.Collections.Immutable;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// Determines which health changes to log by comparing the current health with the cluster log. No check that is still
/// raised is missed after a leader change, and none is logged twice.
/// </summary>
/// <remarks>
/// Of a flapping check, only whole short episodes are omitted, and the next record counts them. The end of a logged
/// episode is always logged, so the log never shows a cleared check as raised, which would give its next episode a
/// false start time after a leader change. Every monitor passes in the leader's reports, so that the count survives a
/// leader change.
/// </remarks>
public sealed class HealthLogPolicy
{
    /// <summary>
    /// A check that changes this many times within an hour is considered flapping until it has been stable for an hour.
    /// </summary>
    private const int FlapThreshold = 6;

    private const long PeriodMs = 3_600_000;

    /// <summary>The minimum interval between the logged short episodes of a flapping check.</summary>
    private const long FlapLogIntervalMs = 1_200_000;

    /// <summary>An episode that lasts this long is always logged.</summary>
    private const long LongEpisodeMs = 60_000;

    /// <summary>
    /// Each episode of this check already has two OSD records, and an administrator needs all of them after an outage.
    /// </summary>
    private const string UnlimitedCode = "OSD_DOWN";

    private readonly SortedDictionary<string, UnloggedEpisodes> _unlogged = new(StringComparer.Ordinal);

    /// <param name="nowMs">The current cluster time.</param>
    public ImmutableArray<HealthRecord> GetChangesToLog(ClusterLog log, HealthReport report, long nowMs)
    {
        var checks = report.Checks.ToImmutableSortedDictionary(
            static c => c.Code,
            static c => c,
            StringComparer.Ordinal
        );
        string[] codes = [.. log.RaisedChecks.Select(static h => h.Code).Union(checks.Keys).Union(_unlogged.Keys)];
        var changes = ImmutableArray.CreateBuilder<HealthRecord>();
        foreach (string code in codes.Order(StringComparer.Ordinal))
        {
            IReadOnlyList<ClusterRecord> recent = log.GetLatestHealthRecords(code, FlapThreshold);
            ClusterRecord? last = recent.Count > 0 ? recent[^1] : null;
            bool isFlapping =
                code != UnlimitedCode
                && nowMs - last?.ClockMs < PeriodMs
                && (last!.Health.IsFlapping || (recent.Count == FlapThreshold && nowMs - recent[0].ClockMs < PeriodMs));
            bool isLimited = isFlapping && nowMs - last!.ClockMs < FlapLogIntervalMs;
            HealthCheck? check = checks.GetValueOrDefault(code);
            UnloggedEpisodes? unlogged = TrackEpisodes(code, last, check, nowMs);
            HealthRecord? change = last?.Health is { Severity: not HealthSeverity.HealthOk } raised
                ? GetChangeOfRaisedCheck(raised, check, report.IsProvisional, isLimited)
                : GetChangeOfClearedCheck(unlogged, check, report.IsProvisional, isLimited, nowMs);
            if (change is not null)
            {
                change.IsFlapping = isFlapping;
                changes.Add(change);
            }
        }

        return changes.ToImmutable();
    }

    private static HealthRecord? GetChangeOfRaisedCheck(
        HealthRecord logged,
        HealthCheck? check,
        bool isProvisional,
        bool isLimited
    )
    {
        // If a check cleared and was raised again between two polls, its start time shows that. The time is trusted
        // only once the leader has received all reports.
        if (!isProvisional && (check is null || check.SinceUnixMs > logged.SinceUnixMs))
        {
            return check is not null && !isLimited
                ? CreateRecord(check)
                : new HealthRecord
                {
                    Code = logged.Code,
                    Severity = HealthSeverity.HealthOk,
                    Summary = logged.Summary,
                    SinceUnixMs = logged.SinceUnixMs,
                };
        }

        return check is null || check.Severity == logged.Severity || isLimited ? null : CreateRecord(check);
    }

    private static HealthRecord? GetChangeOfClearedCheck(
        UnloggedEpisodes? unlogged,
        HealthCheck? check,
        bool isProvisional,
        bool isLimited,
        long nowMs
    )
    {
        if (
            unlogged is null
            || (
                check is null
                    ? isLimited || isProvisional
                    : isLimited && nowMs - unlogged.LastSeenFromMs < LongEpisodeMs
            )
        )
        {
            return null;
        }

        HealthRecord record = CreateRecord(check ?? unlogged.Last);
        record.Severity = check?.Severity ?? HealthSeverity.HealthOk;
        record.OmittedEpisodes = check is null ? unlogged.Count : unlogged.Count - 1;
        record.OmittedSinceUnixMs = record.OmittedEpisodes > 0 ? unlogged.FirstSinceUnixMs : 0;
        return record;
    }

    private static HealthRecord CreateRecord(HealthCheck check) =>
        new()
        {
            Code = check.Code,
            Severity = check.Severity,
            Summary = check.Summary,
            SinceUnixMs = check.SinceUnixMs,
        };

    /// <returns>
    /// The episodes that began after the check's last record, including the current one, or null if there are none.
    /// </returns>
    private UnloggedEpisodes? TrackEpisodes(string code, ClusterRecord? last, HealthCheck? check, long nowMs)
    {
        ulong number = last?.Number ?? 0;
        if (_unlogged.TryGetValue(code, out UnloggedEpisodes? unlogged) && unlogged.AfterRecord != number)
        {
            _unlogged.Remove(code);
            unlogged = null;
        }

        if (check is not null && check.SinceUnixMs != unlogged?.Last.SinceUnixMs)
        {
            _unlogged[code] = unlogged = new UnloggedEpisodes(
                number,
                (unlogged?.Count ?? 0) + 1,
                unlogged?.FirstSinceUnixMs ?? check.SinceUnixMs,
                check,
                nowMs
            );
        }

        // A follower may receive a report that is older than the record that cleared the check.
        if (unlogged is { Count: 1 } && check is null && unlogged.FirstSinceUnixMs == last?.Health.SinceUnixMs)
        {
            _unlogged.Remove(code);
            return null;
        }

        return unlogged;
    }

    /// <param name="LastSeenFromMs">The cluster time at which the latest episode was first seen.</param>
    private sealed record UnloggedEpisodes(
        ulong AfterRecord,
        uint Count,
        long FirstSinceUnixMs,
        HealthCheck Last,
        long LastSeenFromMs
    );
}
