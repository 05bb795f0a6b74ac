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
/// Tracks the cluster's health. The leader logs each check that is raised or cleared, and every monitor publishes
/// events to its watchers.
/// </summary>
internal sealed class HealthWatcher(
    RaftNode node,
    EventFeed events,
    StatusRpcHandler status,
    LeaderGateway gateway,
    HealthHistory history,
    ExitReportRegistry exitReports,
    HealthRecorder recorder,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    // Health is checked less often without watchers, because the leader must iterate over all PGs.
    private const int UnwatchedPollDivisor = 5;

    private bool _hasPolled;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        for (int iteration = 0; await timer.WaitForNextTickAsync(stop); iteration++)
        {
            bool isWatched = events.IsWatched;
            if (!isWatched && iteration % UnwatchedPollDivisor != 0)
            {
                continue;
            }

            try
            {
                await PollAsync(isWatched, stop);
            }
            catch (Exception e) when (e is NotRaftLeaderException or RpcException or TimeoutException)
            {
                // The leader or the quorum is unavailable, which a separate event already reports.
            }
        }
    }

    private async Task PollAsync(bool isWatched, CancellationToken stop)
    {
        bool isLeader = node.IsLeader;
        HealthReport report =
            isLeader || node.Leader is not { } leader
                ? await status.GetHealthAsync(detail: false, stop)
                : await gateway
                    .GetClient(leader)
                    .HealthAsync(
                        new HealthRequest(),
                        deadline: time.GetUtcNow().UtcDateTime + PollInterval,
                        cancellationToken: stop
                    );
        if (!report.Checks.Any(static c => c.Code == "MON_DOWN"))
        {
            exitReports.ClearMonitorReports();
        }

        bool wasHealthy = history.IsHealthy;
        ImmutableArray<HealthChange> changes = history.Record(report);
        foreach (HealthChange change in changes)
        {
            PublishChange(change, isWatched, isLeader);
        }

        if (_hasPolled && !wasHealthy && history.IsHealthy)
        {
            Publish("", HealthSeverity.HealthOk, "Cluster is now healthy");
        }

        _hasPolled = true;
        await recorder.RecordAsync(report, isLeader, stop);
    }

    private void PublishChange(HealthChange change, bool isWatched, bool isLeader)
    {
        switch (change)
        {
            case { Before: null, After: { } raised }:
                Publish(raised.Code, raised.Severity, $"Health check failed: {raised.Summary} ({raised.Code})");
                if (isLeader)
                {
                    LogLevel level = raised.Severity == HealthSeverity.HealthErr ? LogLevel.Error : LogLevel.Warning;
                    MonitorLog.HealthCheckRaised(logger, level, raised.Code, raised.Summary);
                }

                break;
            case { Before: { } cleared, After: null }:
                Publish(
                    cleared.Code,
                    HealthSeverity.HealthOk,
                    $"Health check cleared: {cleared.Code} (was: {cleared.Summary})"
                );
                if (isLeader)
                {
                    MonitorLog.HealthCheckCleared(
                        logger,
                        cleared.Code,
                        cleared.Summary,
                        DateTimeOffset.FromUnixTimeMilliseconds(cleared.SinceUnixMs)
                    );
                }

                break;
            case { After: { } now } when isWatched: // During recovery the numbers change every second, which only watchers care about.
                Publish(now.Code, now.Severity, $"Health check update: {now.Summary} ({now.Code})");
                break;
        }
    }

    private void Publish(string code, HealthSeverity severity, string message) =>
        events.Publish(
            new ClusterEvent
            {
                UnixMs = time.GetUtcNow().ToUnixTimeMilliseconds(),
                Kind = EventKind.Health,
                Severity = severity,
                Message = message,
                Osd = -1,
                Code = code,
            }
        );
}
