using System.Collections.Immutable;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Health;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Service;

/// <summary>
/// Follows the cluster's health. The leader logs each check that is raised or cleared, and every monitor publishes events for its watchers.
/// </summary>
internal sealed class HealthWatch(
    RaftNode node,
    EventFeed events,
    StatusCalls status,
    LeaderGateway gateway,
    HealthHistory history,
    LastWordsBook words,
    HealthRecorder recorder,
    TimeProvider time,
    ILogger logger)
{
    private static readonly TimeSpan Round = TimeSpan.FromSeconds(1);

    // Health is checked less often while nobody watches, because it costs the leader a walk over all PGs.
    private const int RoundsUnwatched = 5;

    private bool _hasLooked;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(Round, time);
        for (int round = 0; await timer.WaitForNextTickAsync(stop); round++)
        {
            bool isWatched = events.IsWatched;
            if (!isWatched && round % RoundsUnwatched != 0)
            {
                continue;
            }

            try
            {
                await LookAsync(isWatched, stop);
            }
            catch (Exception e) when (e is NotLeadingException or RpcException or TimeoutException)
            {
                // No leader to ask, or no quorum: the leader's own event says so.
            }
        }
    }

    private async Task LookAsync(bool isWatched, CancellationToken stop)
    {
        bool isLeader = node.IsLeader;
        HealthReport report = isLeader || node.Leader is not { } leader
            ? await status.HealthAsync(detail: false, stop)
            : await gateway.ClientOf(leader).HealthAsync(
                new HealthRequest(), deadline: time.GetUtcNow().UtcDateTime + Round, cancellationToken: stop);
        if (!report.Checks.Any(static c => c.Code == "MON_DOWN"))
        {
            words.ForgetMonitors();
        }

        bool wasHealthy = history.IsHealthy;
        ImmutableArray<HealthChange> changes = history.Note(report);
        foreach (HealthChange change in changes)
        {
            Tell(change, isWatched, isLeader);
        }

        if (_hasLooked && !wasHealthy && history.IsHealthy)
        {
            Publish("", HealthSeverity.HealthOk, "Cluster is now healthy");
        }

        _hasLooked = true;
        if (isLeader)
        {
            await recorder.NoteAsync(report, stop);
        }
    }

    private void Tell(HealthChange change, bool isWatched, bool isLeader)
    {
        switch (change)
        {
            case { Before: null, Now: { } begun }:
                Publish(begun.Code, begun.Severity, $"Health check failed: {begun.Summary} ({begun.Code})");
                if (isLeader)
                {
                    LogLevel level = begun.Severity == HealthSeverity.HealthErr ? LogLevel.Error : LogLevel.Warning;
                    MonitorLog.HealthBegins(logger, level, begun.Code, begun.Summary);
                }

                break;
            case { Before: { } ended, Now: null }:
                Publish(ended.Code, HealthSeverity.HealthOk, $"Health check cleared: {ended.Code} (was: {ended.Summary})");
                if (isLeader)
                {
                    MonitorLog.HealthEnds(logger, ended.Code, ended.Summary, DateTimeOffset.FromUnixTimeMilliseconds(ended.SinceUnixMs));
                }

                break;
            case { Now: { } now } when isWatched: // During recovery the numbers change every second, which only watchers care about.
                Publish(now.Code, now.Severity, $"Health check update: {now.Summary} ({now.Code})");
                break;
        }
    }

    private void Publish(string code, HealthSeverity severity, string message) => events.Publish(new ClusterEvent
    {
        UnixMs = time.GetUtcNow().ToUnixTimeMilliseconds(),
        Kind = EventKind.Health,
        Severity = severity,
        Message = message,
        Osd = -1,
        Code = code,
    });
}
