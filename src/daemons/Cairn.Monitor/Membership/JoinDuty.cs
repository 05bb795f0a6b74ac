using System.Collections.Immutable;
using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Maps.Monitors;
using Cairn.Messaging;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Membership;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Membership;

/// <summary>
/// The leader admits joining monitors one at a time, once they are running, reachable, and nearly caught up.
/// </summary>
internal sealed class JoinDuty(
    RaftNode node,
    Proposer proposer,
    MemberDirectory members,
    LeaderGateway gateway,
    StateFeed feed,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger)
{
    private static readonly TimeSpan Round = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan ConnectMax = TimeSpan.FromSeconds(1);

    /// <summary>For each joining monitor, why it is not a member yet. This is only valid on the leader.</summary>
    public IReadOnlyDictionary<string, string> WhyNot { get; private set; } = ImmutableSortedDictionary<string, string>.Empty;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(Round, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            MonitorMap monitors = members.Own;
            if (!node.IsLeader || monitors.Joining.IsEmpty)
            {
                continue;
            }

            try
            {
                await LetInAsync(monitors, stop);
            }
            catch (Exception e) when (e is NotLeadingException or TimeoutException)
            {
                MonitorLog.DutyFailed(logger, e.Message);
            }
        }
    }

    private async Task LetInAsync(MonitorMap monitors, CancellationToken stop)
    {
        Dictionary<string, string> whyNot = [];
        foreach (MonitorEntry joiner in monitors.Joining)
        {
            if ((await ObjectionAsync(MonitorPeer.Of(joiner), stop) ?? ObjectionTo(joiner, monitors)) is { } why)
            {
                whyNot[joiner.Name] = why;
                continue;
            }

            await LetInAsync(joiner, monitors, stop);
            break; // The next one has to be judged against the new members.
        }

        WhyNot = whyNot;
    }

    /// <returns>Why it can't join yet, or null if it is running and has caught up.</returns>
    private async Task<string?> ObjectionAsync(MonitorPeer joiner, CancellationToken stop) =>
        await gateway.TryProbeAsync(joiner, confirm: false, stop) is not { } reply
            ? $"it does not serve there yet: start it there (cairn-bootstrap-mon --id {joiner.Name})"
        : reply.Name != joiner.Name ? $"mon.{PrintableText.Cut(reply.Name, 64)} serves there"
        : WireGuid.Read(reply.Fsid) != settings.Fsid ? "a monitor of another cluster serves there"
        : reply.Rules < feed.State.Rules ? "its program is older than what the others go by: upgrade it"
        : reply.LastEntry == 0 || reply.LastEntry + Outsider.LagMax < (ulong)node.Committed ? "it still fetches what the others know"
        : !await IsReachedAsync(joiner, stop)
            ? $"it can't be reached at {joiner.RaftAddress}, by which monitors agree: does a firewall close that port?"
        : null;

    private string? ObjectionTo(MonitorEntry joiner, MonitorMap monitors)
    {
        string[] inQuorum = [.. node.InQuorum.Select(static m => m.Name)];
        return monitors.Member(joiner.Name) is not null
            ? MemberJudge.ObjectionToRemoval(monitors, joiner.Name, inQuorum)
            : MemberJudge.ObjectionToJoining(monitors, inQuorum);
    }

    private async Task LetInAsync(MonitorEntry joiner, MonitorMap monitors, CancellationToken stop)
    {
        if (monitors.Member(joiner.Name) is not null && joiner.Name == settings.Name)
        {
            await node.HandOverAsync(stop);
            return;
        }

        await proposer.ProposeAsync(
            new Change { MonitorReady = new MonitorReady { Name = joiner.Name, Version = monitors.Version } }, stop);
    }

    /// <summary>Raft has a port of its own, which a firewall may close.</summary>
    private async Task<bool> IsReachedAsync(MonitorPeer joiner, CancellationToken stop)
    {
        using TimeoutSource limit = new(ConnectMax, time, stop);
        try
        {
            IPEndPoint address = await joiner.RaftAddress.ResolveAsync(limit.Token);
            using Socket socket = new(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
            await socket.ConnectAsync(address, limit.Token);
            return true;
        }
        catch (Exception e) when (e is SocketException || (e is OperationCanceledException && !stop.IsCancellationRequested))
        {
            return false;
        }
    }
}
