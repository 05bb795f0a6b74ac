using System.Collections.Immutable;
using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Maps.Monitors;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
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
/// The leader task that admits joining monitors one at a time, once they are running, reachable, and nearly caught up.
/// </summary>
/// <remarks>It also commits the addresses of a <see cref="MonitorRelocation"/>.</remarks>
internal sealed class MonitorJoinTask(
    RaftNode node,
    Proposer proposer,
    MonitorMembership members,
    LeaderGateway gateway,
    StateFeed feed,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(1);

    private readonly LogThrottle _logThrottle = new();

    /// <summary>The reason why each joining monitor is not a member yet. Valid only on the leader.</summary>
    public IReadOnlyDictionary<string, string> PendingReasons { get; private set; } =
        ImmutableSortedDictionary<string, string>.Empty;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            MonitorMap monitors = members.Local;
            bool isRelocated =
                feed.State.Map?.Monitors is { } stored && !ReferenceEquals(settings.Relocation.Apply(stored), stored);
            if (!node.IsLeader || (monitors.Joining.IsEmpty && !isRelocated))
            {
                continue;
            }

            try
            {
                await (isRelocated ? CommitAddressesAsync(monitors, stop) : AdmitAsync(monitors, stop));
            }
            catch (Exception e) when (e is NotRaftLeaderException or TimeoutException)
            {
                MonitorLog.LeaderTaskFailed(logger, e.Message);
            }
        }
    }

    /// <summary>
    /// This does not wait for monitors that are down, because 'cairn mon replace' can correct their addresses later.
    /// </summary>
    private async Task CommitAddressesAsync(MonitorMap monitors, CancellationToken stop)
    {
        foreach (MonitorPeer peer in members.Others)
        {
            if (await gateway.TryProbeAsync(peer, confirm: false, stop) is { } reply && reply.Name != peer.Name)
            {
                if (_logThrottle.ShouldLog(time))
                {
                    MonitorLog.MembershipWarning(
                        logger,
                        $"another monitor is at the new address of mon.{peer.Name}; run 'cairn-mon set-addresses' again"
                    );
                }

                return;
            }
        }

        MonitorMap next = MonitorMap.Create(monitors.Members, monitors.Version + 1);
        await proposer.ProposeAsync(
            new Change { MonitorMapInit = new MonitorMapInit { Monitors = next.ToWire() } },
            stop
        );
    }

    private async Task AdmitAsync(MonitorMap monitors, CancellationToken stop)
    {
        Dictionary<string, string> pendingReasons = [];
        foreach (MonitorEntry joiner in monitors.Joining)
        {
            if (
                (await GetNotReadyReasonAsync(MonitorPeer.From(joiner), stop) ?? ValidateQuorum(joiner, monitors)) is
                { } reason
            )
            {
                pendingReasons[joiner.Name] = reason;
                continue;
            }

            await AdmitAsync(joiner, monitors, stop);
            break; // The next one must be checked against the new membership.
        }

        PendingReasons = pendingReasons;
    }

    /// <returns>The reason why the monitor cannot join yet, or null if it is running and has caught up.</returns>
    private async Task<string?> GetNotReadyReasonAsync(MonitorPeer joiner, CancellationToken stop) =>
        await gateway.TryProbeAsync(joiner, confirm: false, stop) is not { } reply
            ? $"it is not responding at that address; start it with 'cairn-bootstrap-mon --id {joiner.Name}'"
        : reply.Name != joiner.Name
            ? $"a different monitor, mon.{PrintableText.Truncate(reply.Name, 64)}, is running at that address"
        : WireGuid.Read(reply.Fsid) != settings.Fsid ? "a monitor from another cluster is running at that address"
        : reply.FeatureLevel < feed.State.ActiveFeatureLevel
            ? "its release does not support the cluster's feature level; upgrade it"
        : reply.LastEntry == 0 || reply.LastEntry + MembershipProber.MaxLag < (ulong)node.CommitIndex
            ? "it is still synchronizing"
        : !await IsRaftReachableAsync(joiner, stop)
            ? $"its Raft address {joiner.RaftAddress} is unreachable; check that no firewall blocks that port"
        : null;

    private string? ValidateQuorum(MonitorEntry joiner, MonitorMap monitors)
    {
        string[] inQuorum = [.. node.InQuorum.Select(static m => m.Name)];
        return monitors.FindMember(joiner.Name) is not null
            ? MembershipPolicy.ValidateRemoval(monitors, joiner.Name, inQuorum)
            : MembershipPolicy.ValidateJoin(monitors, inQuorum);
    }

    private async Task AdmitAsync(MonitorEntry joiner, MonitorMap monitors, CancellationToken stop)
    {
        if (monitors.FindMember(joiner.Name) is not null && joiner.Name == settings.Name)
        {
            await node.TransferLeadershipAsync(stop);
            return;
        }

        await proposer.ProposeAsync(
            new Change
            {
                MonitorReady = new MonitorReady { Name = joiner.Name, Version = monitors.Version },
            },
            stop
        );
    }

    /// <summary>
    /// Whether the monitor's Raft port is reachable. It is a separate port, which a firewall may block.
    /// </summary>
    private async Task<bool> IsRaftReachableAsync(MonitorPeer joiner, CancellationToken stop)
    {
        using TimeoutSource limit = new(ConnectTimeout, time, stop);
        try
        {
            IPEndPoint address = await joiner.RaftAddress.ResolveAsync(limit.Token);
            using Socket socket = new(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
            await socket.ConnectAsync(address, limit.Token);
            return true;
        }
        catch (Exception e)
            when (e is SocketException || (e is OperationCanceledException && !stop.IsCancellationRequested))
        {
            return false;
        }
    }
}
