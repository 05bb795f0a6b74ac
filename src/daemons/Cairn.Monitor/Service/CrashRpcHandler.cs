using System.Globalization;
using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Wire;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Accepts crash reports from daemons and services, and submits this monitor's own.</summary>
internal sealed class CrashRpcHandler(
    RaftNode node,
    Proposer proposer,
    LeaderGateway gateway,
    StateFeed feed,
    TimeProvider time
)
{
    private static readonly TimeSpan ReportTimeout = TimeSpan.FromSeconds(5);

    /// <summary>A report is large, and is stored in the Raft log, so clients cannot send them at will.</summary>
    private static readonly TimeSpan ClientReportInterval = TimeSpan.FromMinutes(1);

    /// <summary>The timestamps of the reports that clients have sent within the last interval.</summary>
    private readonly Dictionary<EntityName, long> _recentClientReports = [];

    /// <summary>Accepts a report on the leader.</summary>
    /// <param name="daemon">The daemon that crashed and sent the report.</param>
    /// <exception cref="RpcException">The caller is a client that cannot report a crash now.</exception>
    public async Task<ReportCrashReply> HandleReportAsync(
        CrashReport report,
        EntityName daemon,
        CancellationToken cancellationToken
    )
    {
        if (daemon.Type == EntityType.Client)
        {
            AdmitClientReport(daemon);
        }

        CrashReport sanitized = Sanitize(report, daemon);
        ChangeResult result = await proposer.ProposeAsync(new Change { Crash = sanitized }, cancellationToken);
        if (result.Status != CommandStatus.Ok)
        {
            throw new RpcException(new Status(StatusCode.FailedPrecondition, result.Message));
        }

        return new ReportCrashReply();
    }

    /// <summary>Sends a crash report of this monitor to the leader.</summary>
    public async Task SendToLeaderAsync(CrashReport report, CancellationToken cancellationToken)
    {
        MonitorPeer? leader = node.IsLeader ? null : node.Leader;
        if (leader is null)
        {
            await HandleReportAsync(report, EntityName.Parse(report.Daemon), cancellationToken);
            return;
        }

        MonitorService.MonitorServiceClient client = gateway.GetClient(leader);
        DateTime deadline = (time.GetUtcNow() + ReportTimeout).UtcDateTime;
        await client.ReportCrashAsync(report, deadline: deadline, cancellationToken: cancellationToken);
    }

    /// <summary>Requires that a client has a registered service, and has not sent a report recently.</summary>
    private void AdmitClientReport(EntityName client)
    {
        if (feed.State.Services.CountInstancesOf(client.ToString()) == 0)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{client} has no registered service"));
        }

        lock (_recentClientReports)
        {
            foreach ((EntityName sender, long timestamp) in _recentClientReports)
            {
                if (time.GetElapsedTime(timestamp) >= ClientReportInterval)
                {
                    _recentClientReports.Remove(sender);
                }
            }

            if (!_recentClientReports.TryAdd(client, time.GetTimestamp()))
            {
                string reason = $"{client} has already reported a crash in the last minute";
                throw new RpcException(new Status(StatusCode.FailedPrecondition, reason));
            }
        }
    }

    /// <summary>
    /// Limits a report's size and time, and assigns its ID. Administrators have to type the ID, and all monitors rely
    /// on the time, so neither is trusted from a daemon that may be faulty.
    /// </summary>
    private CrashReport Sanitize(CrashReport report, EntityName daemon)
    {
        long nowMs = time.GetUtcNow().ToUnixTimeMilliseconds();
        DateTimeOffset when = DateTimeOffset.FromUnixTimeMilliseconds(Math.Clamp(report.UnixMs, 0, nowMs));

        CrashReport sanitized = CrashReportStore.ApplyLimits(report);
        sanitized.Id = string.Create(CultureInfo.InvariantCulture, $"{daemon}-{when.UtcDateTime:yyyyMMdd-HHmmss}");
        sanitized.Daemon = daemon.ToString();
        sanitized.UnixMs = when.ToUnixTimeMilliseconds();
        sanitized.Archived = false;
        return sanitized;
    }
}
