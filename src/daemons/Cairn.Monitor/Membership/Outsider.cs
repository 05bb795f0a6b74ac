using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Membership;

/// <summary>
/// Handles a monitor that hears of no leader: it asks the others who the monitors are now. A joining monitor fetches their applied state,
/// so that it is useful as soon as it is a member. A removed monitor says so, and ends.
/// </summary>
internal sealed class Outsider(
    RaftNode node,
    MemberDirectory members,
    LeaderGateway gateway,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger,
    Action<ErrorCode, string> end)
{
    /// <summary>A joining monitor may be admitted when it is at most this many entries behind.</summary>
    public const ulong LagMax = 1000;

    private static readonly TimeSpan Round = TimeSpan.FromMilliseconds(500);

    private string _said = "";
    private bool _wasToJoin;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(Round, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            if (node.Leader is null || !node.IsMember || members.IsLeftOut)
            {
                await AskAsync(stop);
            }
        }
    }

    private async Task AskAsync(CancellationToken stop)
    {
        MonitorPeer[] asked = [.. members.Advisers];
        ProbeReply?[] replies = await Task.WhenAll(asked.Select(m => gateway.TryProbeAsync(m, confirm: false, stop)));
        foreach (ProbeReply reply in replies.OfType<ProbeReply>())
        {
            members.Hear(reply);
        }

        MonitorMap newest = members.Newest;
        MonitorEntry self = members.Self.ToEntry();
        if (newest.Version == 0 || newest.Member(settings.Name) == self)
        {
            return;
        }

        if (newest.Joiner(settings.Name) == self)
        {
            _wasToJoin = true;
            int leader = Array.FindIndex(replies, static r => r is { IsLeader: true });
            if (leader >= 0 && replies[leader]!.Committed > (ulong)node.LastEntry + LagMax / 2 || (leader >= 0 && node.LastEntry == 0))
            {
                await FetchAsync(asked[leader] with { Name = replies[leader]!.Name }, stop);
            }
        }
        else if (newest.Member(settings.Name) is { } elsewhere)
        {
            Say($"the cluster looks for mon.{settings.Name} at {elsewhere.Address}, but it listens at {self.Address}: "
                + $"'cairn mon replace {settings.Name} {self.Address}' tells the others");
        }
        else if (!node.IsNew || _wasToJoin)
        {
            end(
                ErrorCode.MonitorRemoved,
                $"mon.{settings.Name} was removed from the cluster, "
                + $"whose monitors are {string.Join(", ", newest.Members.Select(static m => m.Name))}: "
                + $"its folder {settings.DataDirectory} can go, or 'cairn auth issue mon.{settings.Name}' "
                + $"and 'cairn mon add {settings.Name} {self.Address}' take it back");
        }
        else
        {
            Say($"mon.{settings.Name} is none of the cluster's monitors: 'cairn mon add {settings.Name} {self.Address}' lets it join");
        }
    }

    private async Task FetchAsync(MonitorPeer leader, CancellationToken stop)
    {
        try
        {
            using AsyncServerStreamingCall<StatePart> call = gateway.ClientOf(leader)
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
                await node.InstallAsync(snapshot.ToArray(), (long)first.Index, (long)first.Term, stop);
                MonitorLog.Fetched(logger, leader.Name, (long)first.Index);
            }
        }
        catch (RpcException e)
        {
            stop.ThrowIfCancellationRequested();
            Say($"what the cluster knows could not be fetched from mon.{leader.Name}: {e.Status.Detail}");
        }
    }

    private void Say(string what)
    {
        if (what != _said)
        {
            _said = what;
            MonitorLog.Outside(logger, what);
        }
    }
}
