using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Membership;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Handles the leader's part of adding and removing monitors.</summary>
internal sealed class MembershipRpcHandler(
    RaftNode node,
    VoterTracker voters,
    Proposer proposer,
    LeaderGateway gateway,
    MonitorMembership members,
    MonitorSettings settings,
    TimeProvider time
)
{
    private const int PartBytes = 1 << 20;

    /// <summary>A new leader has not contacted every monitor yet, and a busy monitor may miss one probe.</summary>
    private static readonly TimeSpan ContactTimeout = TimeSpan.FromSeconds(5);

    private static readonly TimeSpan ProbeInterval = TimeSpan.FromMilliseconds(200);

    /// <summary>
    /// Validates a command that changes the monitors, and stores the leader's observations in it. Other commands pass
    /// unchanged.
    /// </summary>
    /// <returns>The reason why the command is refused, or null if it can be proposed.</returns>
    /// <exception cref="NotRaftLeaderException">
    /// This monitor is the one being removed, and has transferred leadership.
    /// </exception>
    public async Task<(ErrorCode Code, string Message)?> PrepareCommandAsync(
        Command command,
        CancellationToken cancellationToken
    )
    {
        if (command.MonAdd is not null)
        {
            return ValidateAddition(command.MonAdd);
        }

        if (command.HostRevoke is not null)
        {
            await RecordReachableMonitorsAsync(command.HostRevoke, cancellationToken);
        }

        if (command.MonRemove is not null)
        {
            return await PrepareRemovalAsync(command.MonRemove, cancellationToken);
        }

        return null;
    }

    private static (ErrorCode Code, string Message)? ValidateAddition(MonAdd add)
    {
        if (!EntityName.TryParse($"mon.{add.Name}", out _))
        {
            return (ErrorCode.InvalidName, $"invalid monitor name '{add.Name}': use letters, digits, '-' and '_'");
        }

        string[] addresses = [add.Address, add.RaftAddress];
        foreach (string address in addresses)
        {
            if (!HostPort.TryParse(address, out HostPort parsed) || parsed.Port == 0)
            {
                return (ErrorCode.InvalidArgument, $"invalid address '{address}': expected HOST:PORT");
            }
        }

        return null;
    }

    /// <summary>
    /// Stores the monitors that the leader can reach in the command, replacing any that the client sent.
    /// </summary>
    private async Task RecordReachableMonitorsAsync(HostRevoke revoke, CancellationToken cancellationToken)
    {
        await node.ConfirmLeadershipAsync(cancellationToken);
        revoke.ReachableMonitors.Clear();

        string monitorOnHost = revoke.Host.Replace('.', '-');
        string[] reachable = await WaitForReachableMonitorsAsync(monitorOnHost, cancellationToken);
        revoke.ReachableMonitors.Add(reachable);
    }

    /// <summary>
    /// Checks that the quorum survives a member's removal, and stamps the command with the version of the member list
    /// that was checked.
    /// </summary>
    /// <returns>The reason why the removal is refused, or null if it can be proposed.</returns>
    private async Task<(ErrorCode Code, string Message)?> PrepareRemovalAsync(
        MonRemove remove,
        CancellationToken cancellationToken
    )
    {
        // Only the removal of a voting member can put the quorum at risk.
        if (members.Local.FindMember(remove.Name) is null)
        {
            return null;
        }

        // The member list may change while the leadership is being confirmed, so it is read again.
        await node.ConfirmLeadershipAsync(cancellationToken);
        MonitorMap monitors = members.Local;
        string[] reachable = await WaitForReachableMonitorsAsync(remove.Name, cancellationToken);
        string? reason = MembershipPolicy.ValidateRemoval(monitors, remove.Name, reachable);
        if (reason is not null)
        {
            return (ErrorCode.QuorumAtRisk, reason);
        }

        // A leader cannot remove itself. The exception makes the request go to its successor.
        if (remove.Name == settings.Name)
        {
            await node.TransferLeadershipAsync(cancellationToken);
            throw new NotRaftLeaderException("this monitor is being removed and has transferred leadership");
        }

        remove.Version = monitors.Version;
        return null;
    }

    /// <summary>
    /// Returns the reachable monitors as soon as they can keep the quorum without one monitor, or else after a timeout.
    /// </summary>
    private async Task<string[]> WaitForReachableMonitorsAsync(string leaving, CancellationToken cancellationToken)
    {
        long start = time.GetTimestamp();
        while (true)
        {
            string[] reachable = await GetReachableMonitorsAsync(cancellationToken);
            bool areAllReachable = reachable.Length == members.Local.Members.Length;
            if (areAllReachable || time.GetElapsedTime(start) > ContactTimeout)
            {
                return reachable;
            }

            bool keepsQuorum = MembershipPolicy.ValidateRemoval(members.Local, leaving, reachable) is null;
            if (keepsQuorum)
            {
                return reachable;
            }

            // The wait ends with an exception if this monitor is no longer the leader.
            await node.ConfirmLeadershipAsync(cancellationToken);
            await Task.Delay(ProbeInterval, time, cancellationToken);
        }
    }

    /// <summary>
    /// Probes the monitors that Raft considers available, because Raft takes a while to detect a failure.
    /// </summary>
    public async Task<string[]> GetReachableMonitorsAsync(CancellationToken cancellationToken)
    {
        MonitorPeer[] candidates = [.. voters.InQuorum];
        bool[] isReachable = await Task.WhenAll(candidates.Select(m => IsReachableAsync(m, cancellationToken)));
        return [.. candidates.Where((_, i) => isReachable[i]).Select(static m => m.Name)];
    }

    private async Task<bool> IsReachableAsync(MonitorPeer monitor, CancellationToken cancellationToken)
    {
        if (monitor.Name == settings.Name)
        {
            return true;
        }

        ProbeReply? reply = await gateway.TryProbeAsync(monitor, confirm: false, cancellationToken);
        return reply is not null;
    }

    /// <summary>Streams a snapshot of the leader's state to another monitor.</summary>
    public async Task SendStateAsync(IServerStreamWriter<StatePart> stream, CancellationToken cancellationToken)
    {
        AppliedState applied = await GetConfirmedStateAsync(cancellationToken);
        ReadOnlyMemory<byte> snapshot = MonitorStateCodec.Encode(applied.State);
        for (int offset = 0; offset < snapshot.Length; offset += PartBytes)
        {
            int length = Math.Min(PartBytes, snapshot.Length - offset);
            StatePart part = new() { Data = UnsafeByteOperations.UnsafeWrap(snapshot.Slice(offset, length)) };

            // Only the first part carries the snapshot's position in the log.
            if (offset == 0)
            {
                part.Index = (ulong)applied.Index;
                part.Term = (ulong)applied.Term;
            }

            await stream.WriteAsync(part, cancellationToken);
        }
    }

    /// <summary>Confirms this monitor's leadership, and returns its state with its position in the log.</summary>
    /// <exception cref="RpcException">Unavailable, if this monitor is not the leader or has no quorum.</exception>
    private async Task<AppliedState> GetConfirmedStateAsync(CancellationToken cancellationToken)
    {
        try
        {
            await node.ConfirmLeadershipAsync(cancellationToken);
            if (node.StateMachine.LastApplied is null)
            {
                // The snapshot needs the index and term of an applied entry. This monitor has applied nothing since
                // startup, so it proposes a harmless one.
                await proposer.ProposeAsync(new Change { Expire = new Expire() }, cancellationToken);
            }
        }
        catch (Exception e) when (e is NotRaftLeaderException or TimeoutException)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, e.Message));
        }

        return node.StateMachine.LastApplied ?? throw new InvalidOperationException("no log entry has been applied");
    }
}
