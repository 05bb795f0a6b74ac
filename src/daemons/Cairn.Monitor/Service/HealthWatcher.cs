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
    private const int TicksPerUnwatchedPoll = 5;

    private bool _hasPolled;

    /// <summary>
    /// Polls the cluster's health on every tick while a client is watching events, and otherwise only on every few
    /// ticks.
    /// </summary>
    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        int tick = 0;
        while (await timer.WaitForNextTickAsync(stop))
        {
            bool isUnwatchedPollDue = tick % TicksPerUnwatchedPoll == 0;
            tick++;

            bool isWatched = events.IsWatched;
            if (!isWatched && !isUnwatchedPollDue)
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

    /// <summary>
    /// Fetches the cluster's health, publishes what has changed since the last poll, and has the leader record it in
    /// the cluster log.
    /// </summary>
    private async Task PollAsync(bool isWatched, CancellationToken stop)
    {
        bool isLeader = node.IsLeader;
        HealthReport report = await GetHealthAsync(isLeader, stop);

        // A monitor's exit reason is of interest only while a monitor is down.
        bool isMonitorDown = report.Checks.Any(static check => check.Code == "MON_DOWN");
        if (!isMonitorDown)
        {
            exitReports.ClearMonitorReports();
        }

        RecordAndPublishChanges(report, isWatched, isLeader);
        await recorder.RecordAsync(report, isLeader, stop);
    }

    /// <summary>Adds a report to the history, and publishes how it differs from the previous one.</summary>
    private void RecordAndPublishChanges(HealthReport report, bool isWatched, bool isLeader)
    {
        bool wasHealthy = history.IsHealthy;
        ImmutableArray<HealthChange> changes = history.Record(report);
        foreach (HealthChange change in changes)
        {
            PublishChange(change, isWatched, isLeader);
        }

        // The first poll has no earlier one to compare with, so it does not announce a recovery.
        if (_hasPolled && !wasHealthy && history.IsHealthy)
        {
            Publish(code: "", HealthSeverity.HealthOk, "Cluster is now healthy");
        }

        _hasPolled = true;
    }

    /// <summary>
    /// Asks the leader for the cluster's health. If no other monitor leads, this one tries to answer.
    /// </summary>
    private async Task<HealthReport> GetHealthAsync(bool isLeader, CancellationToken stop)
    {
        MonitorPeer? leader = isLeader ? null : node.Leader;
        if (leader is null)
        {
            return await status.GetHealthAsync(detail: false, stop);
        }

        MonitorService.MonitorServiceClient client = gateway.GetClient(leader);
        DateTime deadline = time.GetUtcNow().UtcDateTime + PollInterval;
        return await client.HealthAsync(new HealthRequest(), deadline: deadline, cancellationToken: stop);
    }

    private void PublishChange(HealthChange change, bool isWatched, bool isLeader)
    {
        HealthCheck? before = change.Before;
        HealthCheck? after = change.After;
        if (before is null && after is not null)
        {
            PublishRaised(after, isLeader);
        }
        else if (before is not null && after is null)
        {
            PublishCleared(before, isLeader);
        }
        else if (after is not null && isWatched)
        {
            // During recovery the numbers in a summary change every second, which only watchers care about.
            Publish(after.Code, after.Severity, $"Health check update: {after.Summary} ({after.Code})");
        }
    }

    private void PublishRaised(HealthCheck check, bool isLeader)
    {
        Publish(check.Code, check.Severity, $"Health check failed: {check.Summary} ({check.Code})");
        if (isLeader)
        {
            LogLevel level = check.Severity == HealthSeverity.HealthErr ? LogLevel.Error : LogLevel.Warning;
            MonitorLog.HealthCheckRaised(logger, level, check.Code, check.Summary);
        }
    }

    private void PublishCleared(HealthCheck check, bool isLeader)
    {
        Publish(check.Code, HealthSeverity.HealthOk, $"Health check cleared: {check.Code} (was: {check.Summary})");
        if (isLeader)
        {
            DateTimeOffset since = DateTimeOffset.FromUnixTimeMilliseconds(check.SinceUnixMs);
            MonitorLog.HealthCheckCleared(logger, check.Code, check.Summary, since);
        }
    }

    private void Publish(string code, HealthSeverity severity, string message)
    {
        ClusterEvent healthEvent = new()
        {
            UnixMs = time.GetUtcNow().ToUnixTimeMilliseconds(),
            Kind = EventKind.Health,
            Severity = severity,
            Message = message,
            Osd = -1,
            Code = code,
        };
        events.Publish(healthEvent);
    }
}
