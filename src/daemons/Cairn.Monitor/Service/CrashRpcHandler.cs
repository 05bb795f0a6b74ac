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

/// <summary>Accepts crash reports from daemons, and submits this monitor's own.</summary>
internal sealed class CrashRpcHandler(RaftNode node, Proposer proposer, LeaderGateway gateway, TimeProvider time)
{
    private static readonly TimeSpan ReportTimeout = TimeSpan.FromSeconds(5);

    /// <summary>Accepts a report on the leader.</summary>
    /// <param name="daemon">The daemon that crashed and sent the report.</param>
    /// <exception cref="RpcException">PermissionDenied if the caller is not a daemon.</exception>
    public async Task<ReportCrashReply> HandleReportAsync(
        CrashReport report,
        EntityName daemon,
        CancellationToken cancellationToken
    )
    {
        if (daemon.Type == EntityType.Client)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{daemon} is not a daemon"));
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
