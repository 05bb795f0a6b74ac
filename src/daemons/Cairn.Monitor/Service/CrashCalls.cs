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

/// <summary>Takes the reports of daemons that crashed, and hands over this monitor's own.</summary>
internal sealed class CrashCalls(RaftNode node, Proposer proposer, LeaderGateway gateway, StateFeed feed, TimeProvider time)
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(5);

    /// <summary>Accepts a report, on the leader.</summary>
    /// <param name="daemon">The daemon that crashed, and sends the report.</param>
    /// <exception cref="RpcException">
    /// PermissionDenied: the caller is not a daemon. FailedPrecondition: a monitor's program is older.
    /// </exception>
    public async Task<ReportCrashReply> TakeAsync(CrashReport report, EntityName daemon, CancellationToken cancellationToken)
    {
        if (daemon.Type == EntityType.Client)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{daemon} is no daemon"));
        }

        if (feed.State.Rules < Rules.ClusterLog)
        {
            // Refuse early: the daemon keeps retrying, and each log entry would cost a sync on all monitors.
            throw new RpcException(
                new Status(StatusCode.FailedPrecondition, "a monitor runs an older program, which keeps no reports"),
                ErrorCode.UpgradeRequired.ToTrailers());
        }

        // People have to type the id, and all monitors rely on the time. So neither is trusted from a daemon that may be damaged.
        long nowMs = time.GetUtcNow().ToUnixTimeMilliseconds();
        DateTimeOffset when = DateTimeOffset.FromUnixTimeMilliseconds(Math.Clamp(report.UnixMs, 0, nowMs));
        CrashReport bound = CrashBook.Bound(report);
        bound.Id = string.Create(CultureInfo.InvariantCulture, $"{daemon}-{when.UtcDateTime:yyyyMMdd-HHmmss}");
        bound.Daemon = daemon.ToString();
        bound.UnixMs = when.ToUnixTimeMilliseconds();
        bound.Archived = false;
        ChangeResult result = await proposer.ProposeAsync(new Change { Crash = bound }, cancellationToken);
        return result.Status == CommandStatus.Ok
            ? new ReportCrashReply()
            : throw new RpcException(new Status(StatusCode.FailedPrecondition, result.Message));
    }

    /// <summary>Tells the leader of a crash of this monitor.</summary>
    public async Task TellAsync(CrashReport report, CancellationToken cancellationToken)
    {
        if (node.IsLeader || node.Leader is not { } leader)
        {
            await TakeAsync(report, EntityName.Parse(report.Daemon), cancellationToken);
            return;
        }

        await gateway.ClientOf(leader).ReportCrashAsync(
            report, deadline: (time.GetUtcNow() + Patience).UtcDateTime, cancellationToken: cancellationToken);
    }
}
