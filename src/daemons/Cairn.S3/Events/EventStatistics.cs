using System.Collections.Concurrent;
using Cairn.Metrics;

namespace Cairn.S3.Events;

internal enum EventOutcome
{
    Delivered,

    /// <summary>An attempt has failed, and will be repeated.</summary>
    Failed,

    /// <summary>The event's rule or its endpoint no longer exists.</summary>
    Discarded,

    /// <summary>A full cluster had no room for the event of a deletion.</summary>
    Omitted,

    /// <summary>The write was refused, because the backlog is at its limit.</summary>
    Refused,
}

/// <summary>What has become of the events that this gateway has handled, by endpoint. It is thread-safe.</summary>
internal sealed class EventStatistics
{
    private readonly ConcurrentDictionary<(string Endpoint, EventOutcome Outcome), long> _counts = new();
    private readonly ConcurrentDictionary<string, string> _lastFailures = new();

    public void Count(string endpoint, EventOutcome outcome, int count = 1) =>
        _counts.AddOrUpdate((endpoint, outcome), count, (_, total) => total + count);

    public void CountFailure(string endpoint, string reason)
    {
        Count(endpoint, EventOutcome.Failed);
        _lastFailures[endpoint] = reason;
    }

    public string? FindLastFailure(string endpoint) => _lastFailures.GetValueOrDefault(endpoint);

    /// <summary>Forgets the reason for an endpoint's last failure, because it has no backlog anymore.</summary>
    public void ForgetFailure(string endpoint) => _lastFailures.TryRemove(endpoint, out _);

    public void AddTo(MetricPage page)
    {
        MetricFamily family = page.AddCounter("cairn_s3_events_total", "Events and failed deliveries, by outcome.");
        foreach (((string endpoint, EventOutcome outcome), long count) in _counts)
        {
            family.Add(count, ("endpoint", endpoint), ("outcome", $"{outcome}".ToLowerInvariant()));
        }
    }
}
