using System.Collections.Immutable;
using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Maps.Monitors;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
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
    VoterTracker voters,
    Proposer proposer,
    MonitorMembership members,
    LeaderGateway gateway,
    StateFeed feed,
    MonitorSettings settings,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>The maximum length at which a name from a probe reply is shown in a message.</summary>
    private const int MaxShownNameLength = 64;

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(1);

    private readonly LogThrottle _logThrottle = new();

    /// <summary>The reason why each joining monitor is not a member yet. Valid only on the leader.</summary>
    public IReadOnlyDictionary<string, string> PendingReasons { get; private set; } =
        ImmutableSortedDictionary<string, string>.Empty;

    /// <summary>
    /// While this monitor is the leader, periodically commits the addresses from 'cairn-mon set-addresses' or, if there
    /// are none, admits a joining monitor.
    /// </summary>
    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            MonitorMap monitors = members.Local;
            bool hasUncommittedAddresses = HasUncommittedAddresses();
            if (!node.IsLeader)
            {
                continue;
            }

            try
            {
                if (hasUncommittedAddresses)
                {
                    await CommitAddressesAsync(monitors, stop);
                }
                else if (!monitors.Joining.IsEmpty)
                {
                    await AdmitFirstReadyAsync(monitors, stop);
                }
            }
            catch (Exception e) when (e is NotRaftLeaderException or TimeoutException)
            {
                MonitorLog.LeaderTaskFailed(logger, e.Message);
            }
        }
    }

    /// <summary>Whether the relocation has addresses that the monitor map in the state does not have yet.</summary>
    private bool HasUncommittedAddresses()
    {
        MonitorMap? stored = feed.State.Map?.Monitors;
        if (stored is null)
        {
            return false;
        }

        MonitorMap relocated = settings.Relocation.Apply(stored);
        return !ReferenceEquals(relocated, stored);
    }

    /// <summary>
    /// Commits the monitors' new addresses, unless a different monitor responds at one of them. This does not wait for
    /// monitors that are down, because 'cairn mon replace' can correct their addresses later.
    /// </summary>
    private async Task CommitAddressesAsync(MonitorMap monitors, CancellationToken stop)
    {
        foreach (MonitorPeer peer in members.Others)
        {
            ProbeReply? reply = await gateway.TryProbeAsync(peer, confirm: false, stop);
            if (reply is not null && reply.Name != peer.Name)
            {
                WarnAboutWrongAddress(peer);
                return;
            }
        }

        MonitorMap next = MonitorMap.Create(monitors.Members, monitors.Version + 1);
        MonitorMapInit init = new() { Monitors = next.ToWire() };
        await proposer.ProposeAsync(new Change { MonitorMapInit = init }, stop);
    }

    private void WarnAboutWrongAddress(MonitorPeer peer)
    {
        if (_logThrottle.ShouldLog(time))
        {
            MonitorLog.MembershipWarning(
                logger,
                $"another monitor is at the new address of mon.{peer.Name}; run 'cairn-mon set-addresses' again"
            );
        }
    }

    /// <summary>Admits the first joining monitor that is ready, and records why those before it must wait.</summary>
    private async Task AdmitFirstReadyAsync(MonitorMap monitors, CancellationToken stop)
    {
        Dictionary<string, string> pendingReasons = [];
        foreach (MonitorEntry joiner in monitors.Joining)
        {
            string? reason = await GetNotReadyReasonAsync(MonitorPeer.From(joiner), stop);
            reason ??= ValidateQuorum(joiner, monitors);
            if (reason is not null)
            {
                pendingReasons[joiner.Name] = reason;
                continue;
            }

            await AdmitAsync(joiner, monitors, stop);
            break; // The next joining monitor must be checked against the new membership.
        }

        PendingReasons = pendingReasons;
    }

    /// <summary>Probes a joining monitor to determine whether it can become a member.</summary>
    /// <returns>The reason why the monitor cannot join yet, or null if it is running and has caught up.</returns>
    private async Task<string?> GetNotReadyReasonAsync(MonitorPeer joiner, CancellationToken stop)
    {
        ProbeReply? reply = await gateway.TryProbeAsync(joiner, confirm: false, stop);
        if (reply is null)
        {
            return $"it is not responding at that address; start it with 'cairn-bootstrap-mon --id {joiner.Name}'";
        }

        if (reply.Name != joiner.Name)
        {
            string otherName = PrintableText.Truncate(reply.Name, MaxShownNameLength);
            return $"a different monitor, mon.{otherName}, is running at that address";
        }

        if (WireGuid.Read(reply.Fsid) != settings.Fsid)
        {
            return "a monitor from another cluster is running at that address";
        }

        if (reply.FeatureLevel < feed.State.ActiveFeatureLevel)
        {
            return "its release does not support the cluster's feature level; upgrade it";
        }

        bool hasEmptyLog = reply.LastEntry == 0;
        bool isFarBehind = reply.LastEntry + MembershipProber.MaxLag < (ulong)node.CommitIndex;
        if (hasEmptyLog || isFarBehind)
        {
            return "it is still synchronizing";
        }

        bool isRaftReachable = await IsRaftReachableAsync(joiner, stop);
        if (!isRaftReachable)
        {
            return $"its Raft address {joiner.RaftAddress} is unreachable; check that no firewall blocks that port";
        }

        return null;
    }

    /// <summary>
    /// Whether the joining monitor is a member that moves to another address. Its old entry is removed first.
    /// </summary>
    private static bool IsMoving(MonitorEntry joiner, MonitorMap monitors) =>
        monitors.FindMember(joiner.Name) is not null;

    /// <returns>The reason why the membership change would put the quorum at risk, or null if it is safe.</returns>
    private string? ValidateQuorum(MonitorEntry joiner, MonitorMap monitors)
    {
        string[] inQuorum = [.. voters.InQuorum.Select(static m => m.Name)];
        return IsMoving(joiner, monitors)
            ? MembershipPolicy.ValidateRemoval(monitors, joiner.Name, inQuorum)
            : MembershipPolicy.ValidateJoin(monitors, inQuorum);
    }

    private async Task AdmitAsync(MonitorEntry joiner, MonitorMap monitors, CancellationToken stop)
    {
        // A leader that is moving must hand over its leadership, because its old entry is about to be removed.
        if (IsMoving(joiner, monitors) && joiner.Name == settings.Name)
        {
            await node.TransferLeadershipAsync(stop);
            return;
        }

        MonitorReady ready = new() { Name = joiner.Name, Version = monitors.Version };
        await proposer.ProposeAsync(new Change { MonitorReady = ready }, stop);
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
        catch (SocketException)
        {
            return false;
        }
        catch (OperationCanceledException) when (!stop.IsCancellationRequested)
        {
            return false;
        }
    }
}
