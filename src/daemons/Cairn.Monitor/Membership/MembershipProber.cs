using Cairn.Hosting;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Membership;

/// <summary>
/// Handles a monitor that has no leader, by querying the others for the current membership. A joining monitor fetches
/// their applied state, so that it is useful as soon as it becomes a member. A monitor that was removed or replaced, or
/// whose join was canceled, exits.
/// </summary>
internal sealed class MembershipProber(
    RaftNode node,
    MonitorMembership members,
    LeaderGateway gateway,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger,
    Action<ErrorCode, string> exit
)
{
    /// <summary>The maximum number of entries that a joining monitor can be behind when it is admitted.</summary>
    public const ulong MaxLag = 1000;

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    private string _lastWarning = "";
    private bool _wasJoining;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            if (node.Leader is null || !node.IsMember || members.IsExcluded)
            {
                await CheckMembershipAsync(stop);
            }
        }
    }

    private async Task CheckMembershipAsync(CancellationToken stop)
    {
        MonitorPeer[] peers = [.. members.KnownPeers];
        ProbeReply?[] replies = await Task.WhenAll(peers.Select(m => gateway.TryProbeAsync(m, confirm: false, stop)));
        foreach (ProbeReply reply in replies.OfType<ProbeReply>())
        {
            members.UpdateFromProbe(reply);
        }

        MonitorMap newest = members.Newest;
        MonitorEntry self = members.Self.ToEntry();
        if (newest.Version == 0 || newest.FindMember(settings.Name) == self)
        {
            return;
        }

        // While a monitor moves, it is briefly only listed as joining.
        MonitorEntry? elsewhere = newest.FindMember(settings.Name)
            ?? (node.IsNew ? null : newest.FindJoining(settings.Name));
        MonitorEntry? stored = members.Local.FindMember(settings.Name);
        _wasJoining |= node.IsNew && members.Local.FindJoining(settings.Name) == self;
        if (newest.FindJoining(settings.Name) == self)
        {
            _wasJoining = true;
            int leader = Array.FindIndex(replies, static r => r is { IsLeader: true });
            if (
                leader >= 0 && replies[leader]!.Committed > (ulong)node.LastEntryIndex + MaxLag / 2
                || (leader >= 0 && node.LastEntryIndex == 0)
            )
            {
                await FetchStateAsync(peers[leader] with { Name = replies[leader]!.Name }, stop);
            }
        }
        else if (elsewhere is not null && (_wasJoining || (!node.IsNew && (stored is null || stored == self))))
        {
            exit(
                ErrorCode.MonitorRemoved,
                $"mon.{settings.Name} is now at {elsewhere.Address}, so this monitor at {self.Address} is no longer part of the cluster; "
                    + $"disable its service and delete its data directory {settings.DataDirectory}"
            );
        }
        else if (elsewhere is not null)
        {
            WarnOnce(
                $"the monitor map lists mon.{settings.Name} at {elsewhere.Address}, but it is listening on {self.Address}; "
                    + (
                        replies.Any(static r => r is { HasLeader: true })
                            ? $"run 'cairn mon replace {settings.Name} {self.Address}' to update the address"
                            : $"there is no quorum that could update the map; {QuorumProbeResult.ChangedAddressesAdvice}"
                    )
            );
        }
        else if (!node.IsNew || _wasJoining)
        {
            exit(
                ErrorCode.MonitorRemoved,
                $"mon.{settings.Name} {(node.IsNew ? "is no longer joining" : "was removed from")} the cluster (current monitors: "
                    + $"{string.Join(", ", newest.Members.Select(static m => m.Name))}); delete its data directory {settings.DataDirectory}, "
                    + $"or re-add it with 'cairn auth issue mon.{settings.Name}' and 'cairn mon add {settings.Name} {self.Address}'"
            );
        }
        else
        {
            WarnOnce(
                $"mon.{settings.Name} is not in the monitor map; run 'cairn mon add {settings.Name} {self.Address}' to add it"
            );
        }
    }

    private async Task FetchStateAsync(MonitorPeer leader, CancellationToken stop)
    {
        try
        {
            using AsyncServerStreamingCall<StatePart> call = gateway
                .GetClient(leader)
                .GetState(new GetStateRequest(), cancellationToken: stop);
            using MemoryStream snapshot = new();
            StatePart? first = null;
            await foreach (StatePart part in call.ResponseStream.ReadAllAsync(stop))
            {
                first ??= part;
                part.Data.WriteTo(snapshot);
            }

            if (first is not null)
            {
                await node.InstallSnapshotAsync(snapshot.ToArray(), (long)first.Index, (long)first.Term, stop);
                MonitorLog.StateFetched(logger, leader.Name, (long)first.Index);
            }
        }
        catch (RpcException e)
        {
            stop.ThrowIfCancellationRequested();
            WarnOnce($"cannot fetch the cluster state from mon.{leader.Name}: {e.Status.Detail}");
        }
    }

    private void WarnOnce(string message)
    {
        if (message != _lastWarning)
        {
            _lastWarning = message;
            MonitorLog.MembershipWarning(logger, message);
        }
    }
}
