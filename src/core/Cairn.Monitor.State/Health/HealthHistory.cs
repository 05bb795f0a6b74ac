using System.Collections.Immutable;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Records;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Tracks when each health check was raised, and detects checks that are raised or cleared. Every monitor follows the
/// leader's reports, so that the next leader knows the start times. After a restart, they are restored from the cluster
/// log.
/// </summary>
public sealed class HealthHistory
{
    /// <summary>
    /// The start time of each check in the latest report, whether or not it was recorded. A check that clears and is
    /// raised again gets a new time.
    /// </summary>
    private ImmutableDictionary<string, long> _startTimesByCode = ImmutableDictionary<string, long>.Empty;

    /// <summary>The checks that were raised as of the last call to <see cref="Record"/>, by code.</summary>
    private ImmutableSortedDictionary<string, HealthCheck> _raised = ImmutableSortedDictionary.Create<
        string,
        HealthCheck
    >(StringComparer.Ordinal);

    /// <summary>
    /// Fills in the time at which each check was raised. A check that was not in an earlier report starts now.
    /// </summary>
    /// <param name="log">
    /// The source of the start times for a new leader, which has not received all reports yet.
    /// </param>
    public void SetStartTimes(HealthReport report, long nowUnixMs, ClusterLog log)
    {
        // A provisional report comes from a new leader, which takes the start times that it does not know from the log.
        if (report.IsProvisional)
        {
            AdoptUnknownStartTimes(log);
        }

        // A start time of 0 means that the check cannot determine it by itself.
        foreach (HealthCheck check in report.Checks)
        {
            if (check.SinceUnixMs == 0)
            {
                check.SinceUnixMs = _startTimesByCode.GetValueOrDefault(check.Code, nowUnixMs);
            }
        }

        UpdateStartTimes(report);
    }

    /// <summary>
    /// Records the latest report, whose start times must be set. A check that a new leader cannot see yet is assumed to
    /// be still raised.
    /// </summary>
    /// <returns>The changes since the previous report, sorted by code.</returns>
    public ImmutableArray<HealthChange> Record(HealthReport report)
    {
        UpdateStartTimes(report);
        ImmutableSortedDictionary<string, HealthCheck> raisedNow = GetRaisedChecks(report);

        var changes = ImmutableArray.CreateBuilder<HealthChange>();
        IEnumerable<string> codes = _raised.Keys.Union(raisedNow.Keys, StringComparer.Ordinal);
        foreach (string code in codes.Order(StringComparer.Ordinal))
        {
            HealthCheck? before = _raised.GetValueOrDefault(code);
            HealthCheck? after = raisedNow.GetValueOrDefault(code);
            changes.AddRange(GetChanges(before, after));
        }

        _raised = raisedNow;
        return changes.ToImmutable();
    }

    /// <summary>
    /// Returns the checks of a report by code. The provisional report of a new leader may be incomplete, so the checks
    /// that were raised before are added to it.
    /// </summary>
    private ImmutableSortedDictionary<string, HealthCheck> GetRaisedChecks(HealthReport report)
    {
        var reported = report.Checks.ToImmutableSortedDictionary(
            keySelector: static check => check.Code,
            elementSelector: static check => check,
            StringComparer.Ordinal
        );
        if (!report.IsProvisional)
        {
            return reported;
        }

        var missing = _raised.Where(entry => !reported.ContainsKey(entry.Key));
        return reported.AddRange(missing);
    }

    public bool IsHealthy => _raised.IsEmpty;

    /// <summary>Compares one check in two reports. Null means that it was not raised.</summary>
    private static IEnumerable<HealthChange> GetChanges(HealthCheck? before, HealthCheck? after)
    {
        bool wasClearedAndRaisedAgain =
            before is not null && after is not null && before.SinceUnixMs < after.SinceUnixMs;
        if (wasClearedAndRaisedAgain)
        {
            return [new HealthChange(before, After: null), new HealthChange(Before: null, after)];
        }

        bool hasChanged = before?.Summary != after?.Summary || before?.Severity != after?.Severity;
        if (hasChanged)
        {
            return [new HealthChange(before, after)];
        }

        return [];
    }

    private void AdoptUnknownStartTimes(ClusterLog log)
    {
        foreach (HealthRecord logged in log.RaisedChecks)
        {
            if (!_startTimesByCode.ContainsKey(logged.Code))
            {
                _startTimesByCode = _startTimesByCode.SetItem(logged.Code, logged.SinceUnixMs);
            }
        }
    }

    private void UpdateStartTimes(HealthReport report)
    {
        // A provisional report may lack checks that are still raised, so their start times are kept.
        ImmutableDictionary<string, long> kept = report.IsProvisional ? _startTimesByCode : _startTimesByCode.Clear();
        var reported = report.Checks.Select(static check => KeyValuePair.Create(check.Code, check.SinceUnixMs));
        _startTimesByCode = kept.SetItems(reported);
    }
}

/// <summary>
/// A check that was raised (Before is null), was cleared (After is null), or changed its summary or severity.
/// </summary>
public sealed record HealthChange(HealthCheck? Before, HealthCheck? After);
