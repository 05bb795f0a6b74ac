using System.Collections.Immutable;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Records;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Since when each check is raised, and which begin and end. Every monitor follows the leader's reports, so that the next leader knows the
/// times; after a restart it has them from the cluster's log.
/// </summary>
public sealed class HealthHistory
{
    /// <summary>When each check of the newest report began, noted or not. A check that ends and comes back gets a new time.</summary>
    private ImmutableDictionary<string, long> _since = ImmutableDictionary<string, long>.Empty;

    private ImmutableSortedDictionary<string, HealthCheck> _raised =
        ImmutableSortedDictionary.Create<string, HealthCheck>(StringComparer.Ordinal);

    /// <summary>Fills in when each check was raised. A check that was in no earlier report counts from now.</summary>
    /// <param name="log">The source of the times for a new leader, which has not heard all reports yet.</param>
    public void Stamp(HealthReport report, long nowUnixMs, ClusterLog log)
    {
        if (report.IsHearsay)
        {
            _since = log.Standing.Where(h => !_since.ContainsKey(h.Code))
                .Aggregate(_since, static (since, h) => since.SetItem(h.Code, h.SinceUnixMs));
        }

        foreach (HealthCheck check in report.Checks.Where(static c => c.SinceUnixMs == 0))
        {
            check.SinceUnixMs = _since.GetValueOrDefault(check.Code, nowUnixMs);
        }

        Follow(report);
    }

    /// <summary>
    /// Records the newest report, which must have its times. A check that a new leader does not see yet is assumed to still hold.
    /// </summary>
    /// <returns>The changes since the previous report, sorted by code.</returns>
    public ImmutableArray<HealthChange> Note(HealthReport report)
    {
        Follow(report);
        var raised = report.Checks.ToImmutableSortedDictionary(static c => c.Code, static c => c, StringComparer.Ordinal);
        var changes = ImmutableArray.CreateBuilder<HealthChange>();
        foreach (string code in _raised.Keys.Union(raised.Keys, StringComparer.Ordinal).Order(StringComparer.Ordinal))
        {
            HealthCheck? before = _raised.GetValueOrDefault(code);
            HealthCheck? now = raised.GetValueOrDefault(code);
            if (now is null && report.IsHearsay)
            {
                raised = raised.Add(code, before!);
            }
            else if (before is not null && now is not null && before.SinceUnixMs < now.SinceUnixMs)
            {
                changes.Add(new HealthChange(before, null));
                changes.Add(new HealthChange(null, now));
            }
            else if (before?.Summary != now?.Summary || before?.Severity != now?.Severity)
            {
                changes.Add(new HealthChange(before, now));
            }
        }

        _raised = raised;
        return changes.ToImmutable();
    }

    public bool IsHealthy => _raised.IsEmpty;

    private void Follow(HealthReport report) => _since = (report.IsHearsay ? _since : _since.Clear())
        .SetItems(report.Checks.Select(static c => KeyValuePair.Create(c.Code, c.SinceUnixMs)));
}

/// <summary>A check that begins (Before is null), ends (Now is null), or changes its summary or severity.</summary>
public sealed record HealthChange(HealthCheck? Before, HealthCheck? Now);
