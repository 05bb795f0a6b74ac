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
    /// The check that is never treated as flapping. Each of its episodes already has two OSD records, and an
    /// administrator needs all of them after an outage.
    /// </summary>
    private const string NeverFlappingCode = "OSD_DOWN";

    private readonly SortedDictionary<string, UnloggedEpisodes> _unlogged = new(StringComparer.Ordinal);

    /// <summary>Returns the records that bring the log up to date with a report, at most one for each check.</summary>
    /// <param name="nowMs">The current cluster time.</param>
    public ImmutableArray<HealthRecord> GetChangesToLog(ClusterLog log, HealthReport report, long nowMs)
    {
        var checks = report.Checks.ToImmutableSortedDictionary(c => c.Code, c => c, StringComparer.Ordinal);
        IEnumerable<string> loggedCodes = log.RaisedChecks.Select(static logged => logged.Code);
        SortedSet<string> codes = new([.. loggedCodes, .. checks.Keys, .. _unlogged.Keys], StringComparer.Ordinal);

        var changes = ImmutableArray.CreateBuilder<HealthRecord>();
        foreach (string code in codes)
        {
            HealthCheck? check = checks.GetValueOrDefault(code);
            IReadOnlyList<ClusterRecord> recent = log.GetLatestHealthRecords(code, FlapThreshold);

            // This updates _unlogged, which counts the times that a check was raised without being logged.
            CountUnloggedEpisodes(code, GetNewest(recent), check, nowMs);

            // The history shows whether the check is flapping, which means being raised and cleared repeatedly.
            CheckHistory history = GetHistory(code, recent, nowMs);
            HealthRecord? change = GetChange(history, check, report.IsProvisional, nowMs);
            if (change is not null)
            {
                change.IsFlapping = history.IsFlapping;
                changes.Add(change);
            }
        }

        return changes.ToImmutable();
    }

    private static ClusterRecord? GetNewest(IReadOnlyList<ClusterRecord> records) =>
        records.Count > 0 ? records[^1] : null;

    private CheckHistory GetHistory(string code, IReadOnlyList<ClusterRecord> recent, long nowMs)
    {
        ClusterRecord? last = GetNewest(recent);
        HealthRecord? logged = last?.Health;
        bool isLoggedAsRaised = logged is not null && logged.Severity != HealthSeverity.HealthOk;
        bool isFlapping = code != NeverFlappingCode && IsFlapping(recent, nowMs);
        bool wasLoggedRecently = last is not null && nowMs - last.ClockMs < FlapLogIntervalMs;
        return new CheckHistory(
            RaisedRecord: isLoggedAsRaised ? logged : null,
            Unlogged: _unlogged.GetValueOrDefault(code),
            IsFlapping: isFlapping,
            IsRateLimited: isFlapping && wasLoggedRecently
        );
    }

    /// <summary>Returns the record that brings the log up to date with one check, or null if none is needed.</summary>
    /// <param name="check">The check as it is reported now, or null if it is not raised.</param>
    /// <param name="isProvisional">
    /// Whether the report is from a new leader, and may lack checks that are still raised.
    /// </param>
    private static HealthRecord? GetChange(CheckHistory history, HealthCheck? check, bool isProvisional, long nowMs)
    {
        if (check is null)
        {
            return isProvisional ? null : GetChangeIfCleared(history);
        }

        if (history.RaisedRecord is not null)
        {
            return GetChangeIfStillRaised(history.RaisedRecord, check, isProvisional, history.IsRateLimited);
        }

        // The check is raised and the log does not show that, so its current episode is among the unlogged ones.
        return GetChangeIfNewlyRaised(history.Unlogged!, check, history.IsRateLimited, nowMs);
    }

    /// <param name="recent">Up to <see cref="FlapThreshold"/> of the check's newest records, oldest first.</param>
    private static bool IsFlapping(IReadOnlyList<ClusterRecord> recent, long nowMs)
    {
        if (recent.Count == 0)
        {
            return false;
        }

        ClusterRecord last = recent[^1];
        bool isStable = nowMs - last.ClockMs >= PeriodMs;
        if (isStable)
        {
            return false;
        }

        bool hasReachedThreshold = recent.Count == FlapThreshold && nowMs - recent[0].ClockMs < PeriodMs;
        return last.Health.IsFlapping || hasReachedThreshold;
    }

    /// <summary>Returns the record to log for a check that is not raised now, or null.</summary>
    private static HealthRecord? GetChangeIfCleared(CheckHistory history)
    {
        if (history.RaisedRecord is not null)
        {
            return CreateClearedRecord(history.RaisedRecord);
        }

        if (history.Unlogged is null || history.IsRateLimited)
        {
            return null;
        }

        return CreateRecordOfEndedEpisodes(history.Unlogged);
    }

    /// <summary>Returns the record to log for a check that is raised both now and in the log, or null.</summary>
    /// <param name="isProvisional">Whether the report is from a new leader, whose start times are unreliable.</param>
    /// <param name="isRateLimited">Whether the check changes so often that raising it is not logged for now.</param>
    private static HealthRecord? GetChangeIfStillRaised(
        HealthRecord logged,
        HealthCheck check,
        bool isProvisional,
        bool isRateLimited
    )
    {
        // A later start time shows that the check has cleared and was raised again between two reports.
        bool wasRaisedAgain = !isProvisional && check.SinceUnixMs > logged.SinceUnixMs;
        if (isRateLimited)
        {
            // The limit omits that it was raised again, but never that it cleared in between.
            return wasRaisedAgain ? CreateClearedRecord(logged) : null;
        }

        bool hasSeverityChanged = check.Severity != logged.Severity;
        return wasRaisedAgain || hasSeverityChanged ? CreateRecord(check) : null;
    }

    /// <summary>Returns the record to log for a check that is raised now but not in the log, or null.</summary>
    private static HealthRecord? GetChangeIfNewlyRaised(
        UnloggedEpisodes unlogged,
        HealthCheck check,
        bool isRateLimited,
        long nowMs
    )
    {
        bool isShortEpisode = nowMs - unlogged.LatestEpisodeFirstSeenMs < LongEpisodeMs;
        if (isRateLimited && isShortEpisode)
        {
            return null;
        }

        // The record logs the current episode, and counts the earlier ones.
        HealthRecord record = CreateRecord(check);
        SetOmittedEpisodes(record, unlogged.Count - 1, unlogged.FirstSinceUnixMs);
        return record;
    }

    /// <summary>Creates a record that shows the check as cleared, and only counts its unlogged episodes.</summary>
    private static HealthRecord CreateRecordOfEndedEpisodes(UnloggedEpisodes unlogged)
    {
        HealthRecord record = CreateRecord(unlogged.Last);
        record.Severity = HealthSeverity.HealthOk;
        SetOmittedEpisodes(record, unlogged.Count, unlogged.FirstSinceUnixMs);
        return record;
    }

    private static void SetOmittedEpisodes(HealthRecord record, uint count, long firstSinceUnixMs)
    {
        record.OmittedEpisodes = count;
        record.OmittedSinceUnixMs = count > 0 ? firstSinceUnixMs : 0;
    }

    private static HealthRecord CreateClearedRecord(HealthRecord raised) =>
        new()
        {
            Code = raised.Code,
            Severity = HealthSeverity.HealthOk,
            Summary = raised.Summary,
            SinceUnixMs = raised.SinceUnixMs,
        };

    private static HealthRecord CreateRecord(HealthCheck check) =>
        new()
        {
            Code = check.Code,
            Severity = check.Severity,
            Summary = check.Summary,
            SinceUnixMs = check.SinceUnixMs,
        };

    /// <summary>
    /// Updates the count of the episodes of a check that the log does not show. An episode lasts from when the check is
    /// raised until it clears.
    /// </summary>
    /// <param name="last">The check's newest record in the log, or null if it has none.</param>
    /// <param name="check">The check as it is reported now, or null if it is not raised.</param>
    private void CountUnloggedEpisodes(string code, ClusterRecord? last, HealthCheck? check, long nowMs)
    {
        ulong lastRecordNumber = last?.Number ?? 0;
        ForgetEpisodesIfLogged(code, lastRecordNumber);
        if (check is null)
        {
            ForgetEpisodeIfCountedTwice(code, last);
        }
        else
        {
            CountEpisodeIfNew(code, check, lastRecordNumber, nowMs);
        }
    }

    /// <summary>
    /// Restarts the count if the check has a new record, because that accounts for all episodes before it.
    /// </summary>
    private void ForgetEpisodesIfLogged(string code, ulong lastRecordNumber)
    {
        UnloggedEpisodes? unlogged = _unlogged.GetValueOrDefault(code);
        if (unlogged is not null && unlogged.AfterRecord != lastRecordNumber)
        {
            _unlogged.Remove(code);
        }
    }

    /// <summary>Counts the episode of a raised check, unless its start time shows that it has been counted.</summary>
    private void CountEpisodeIfNew(string code, HealthCheck check, ulong lastRecordNumber, long nowMs)
    {
        UnloggedEpisodes? earlier = _unlogged.GetValueOrDefault(code);
        if (check.SinceUnixMs == earlier?.Last.SinceUnixMs)
        {
            return;
        }

        uint count = (earlier?.Count ?? 0) + 1;
        long firstSinceUnixMs = earlier?.FirstSinceUnixMs ?? check.SinceUnixMs;
        _unlogged[code] = new UnloggedEpisodes(lastRecordNumber, count, firstSinceUnixMs, check, nowMs);
    }

    /// <summary>
    /// Drops a single episode that is already in the log. A follower counts such an episode if it receives a report
    /// that is older than the record that cleared the check.
    /// </summary>
    private void ForgetEpisodeIfCountedTwice(string code, ClusterRecord? last)
    {
        UnloggedEpisodes? unlogged = _unlogged.GetValueOrDefault(code);
        if (unlogged is { Count: 1 } && unlogged.FirstSinceUnixMs == last?.Health.SinceUnixMs)
        {
            _unlogged.Remove(code);
        }
    }

    /// <summary>What is known about the past of one check.</summary>
    /// <param name="RaisedRecord">Its newest record if that shows it as raised, and otherwise null.</param>
    /// <param name="Unlogged">The episodes that began after its newest record, or null if there are none.</param>
    /// <param name="IsFlapping">See <see cref="FlapThreshold"/>.</param>
    /// <param name="IsRateLimited">Whether it is flapping and was logged recently.</param>
    private sealed record CheckHistory(
        HealthRecord? RaisedRecord,
        UnloggedEpisodes? Unlogged,
        bool IsFlapping,
        bool IsRateLimited
    );

    /// <summary>The episodes of a check that began after the record with the number <c>AfterRecord</c>.</summary>
    /// <param name="LatestEpisodeFirstSeenMs">The cluster time at which the latest episode was first seen.</param>
    private sealed record UnloggedEpisodes(
        ulong AfterRecord,
        uint Count,
        long FirstSinceUnixMs,
        HealthCheck Last,
        long LatestEpisodeFirstSeenMs
    );
}
