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

    /// <summary>Validates and prepares a command before it is proposed.</summary>
    /// <returns>The reason why the command is refused, or null if it can be proposed.</returns>
    /// <exception cref="NotRaftLeaderException">
    /// This monitor is the one being removed, and has transferred leadership.
    /// </exception>
    public async Task<(ErrorCode Code, string Message)?> PrepareCommandAsync(
        Command command,
        CancellationToken cancellationToken
    )
    {
        if (command.MonAdd is { } add)
        {
            string? invalid = new[] { add.Address, add.RaftAddress }.FirstOrDefault(static a =>
                !HostPort.TryParse(a, out HostPort at) || at.Port == 0
            );
            return !EntityName.TryParse($"mon.{add.Name}", out _)
                    ? (ErrorCode.InvalidName, $"invalid monitor name '{add.Name}': use letters, digits, '-' and '_'")
                : invalid is not null ? (ErrorCode.InvalidArgument, $"invalid address '{invalid}': expected HOST:PORT")
                : null;
        }

        if (command.HostRevoke is { } revoke)
        {
            await node.ConfirmLeadershipAsync(cancellationToken);
            revoke.ReachableMonitors.Clear();
            revoke.ReachableMonitors.Add(await WaitForOthersAsync(revoke.Host.Replace('.', '-'), cancellationToken));
        }

        if (command.MonRemove is not { } remove || members.Local.FindMember(remove.Name) is null)
        {
            return null;
        }

        await node.ConfirmLeadershipAsync(cancellationToken);
        MonitorMap monitors = members.Local;
        if (
            MembershipPolicy.ValidateRemoval(
                monitors,
                remove.Name,
                await WaitForOthersAsync(remove.Name, cancellationToken)
            ) is
            { } reason
        )
        {
            return (ErrorCode.QuorumAtRisk, reason);
        }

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
    private async Task<string[]> WaitForOthersAsync(string leaving, CancellationToken cancellationToken)
    {
        for (long start = time.GetTimestamp(); ; await Task.Delay(ProbeInterval, time, cancellationToken))
        {
            string[] reachable = await GetReachableMonitorsAsync(cancellationToken);
            if (
                reachable.Length == members.Local.Members.Length
                || time.GetElapsedTime(start) > ContactTimeout
                || MembershipPolicy.ValidateRemoval(members.Local, leaving, reachable) is null
            )
            {
                return reachable;
            }

            await node.ConfirmLeadershipAsync(cancellationToken);
        }
    }

    /// <summary>
    /// Probes the monitors that Raft considers available, because Raft takes a while to detect a failure.
    /// </summary>
    private async Task<string[]> GetReachableMonitorsAsync(CancellationToken cancellationToken)
    {
        MonitorPeer[] candidates = [.. node.InQuorum];
        bool[] isReachable = await Task.WhenAll(
            candidates.Select(async m =>
                m.Name == settings.Name || await gateway.TryProbeAsync(m, confirm: false, cancellationToken) is not null
            )
        );
        return [.. candidates.Where((_, i) => isReachable[i]).Select(static m => m.Name)];
    }

    public async Task SendStateAsync(IServerStreamWriter<StatePart> stream, CancellationToken cancellationToken)
    {
        try
        {
            await node.ConfirmLeadershipAsync(cancellationToken);
            if (node.StateMachine.LastApplied is null)
            {
                // The monitor has applied nothing since startup, so propose a harmless entry.
                await proposer.ProposeAsync(new Change { Expire = new Expire() }, cancellationToken);
            }
        }
        catch (Exception e) when (e is NotRaftLeaderException or TimeoutException)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, e.Message));
        }

        AppliedState applied = node.StateMachine.LastApplied!;
        ReadOnlyMemory<byte> snapshot = MonitorStateCodec.Encode(applied.State);
        for (int at = 0; at < snapshot.Length; at += PartBytes)
        {
            await stream.WriteAsync(
                new StatePart
                {
                    Index = at == 0 ? (ulong)applied.Index : 0,
                    Term = at == 0 ? (ulong)applied.Term : 0,
                    Data = UnsafeByteOperations.UnsafeWrap(
                        snapshot.Slice(at, Math.Min(PartBytes, snapshot.Length - at))
                    ),
                },
                cancellationToken
            );
        }
    }
}
