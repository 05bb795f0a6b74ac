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

/// <summary>The leader's part in adding and removing monitors.</summary>
internal sealed class MemberCalls(
    RaftNode node, Proposer proposer, LeaderGateway gateway, MemberDirectory members, MonitorSettings settings)
{
    private const int PartBytes = 1 << 20;

    /// <summary>Makes a command ready to be proposed.</summary>
    /// <returns>Why the command is refused, or null if it may be proposed.</returns>
    /// <exception cref="NotLeadingException">This monitor itself is to go: it has handed the lead over.</exception>
    public async Task<(ErrorCode Code, string Message)?> PrepareAsync(Command command, CancellationToken cancellationToken)
    {
        if (command.MonAdd is { } add)
        {
            string? wrong = new[] { add.Address, add.RaftAddress }
                .FirstOrDefault(static a => !HostPort.TryParse(a, out HostPort at) || at.Port == 0);
            return !EntityName.TryParse($"mon.{add.Name}", out _)
                ? (ErrorCode.InvalidName, $"'{add.Name}' is no name for a monitor: letters, digits, '-' and '_'")
                : wrong is not null ? (ErrorCode.InvalidArgument, $"'{wrong}' is no HOST:PORT")
                : null;
        }

        if (command.MonRemove is not { } remove || members.Own.Member(remove.Name) is null)
        {
            return null;
        }

        await node.ConfirmLeadAsync(cancellationToken);
        MonitorMap monitors = members.Own;
        if (MemberJudge.ObjectionToRemoval(monitors, remove.Name, await InReachAsync(cancellationToken)) is { } why)
        {
            return (ErrorCode.QuorumAtRisk, why);
        }

        if (remove.Name == settings.Name)
        {
            await node.HandOverAsync(cancellationToken);
            throw new NotLeadingException("it is to be removed, and has handed the lead over");
        }

        remove.Version = monitors.Version;
        return null;
    }

    /// <summary>Probes the monitors that Raft counts on, because Raft takes a while to notice that one is gone.</summary>
    private async Task<string[]> InReachAsync(CancellationToken cancellationToken)
    {
        MonitorPeer[] counted = [.. node.InQuorum];
        bool[] answers = await Task.WhenAll(counted.Select(async m =>
            m.Name == settings.Name || await gateway.TryProbeAsync(m, confirm: false, cancellationToken) is not null));
        return [.. counted.Where((_, i) => answers[i]).Select(static m => m.Name)];
    }

    public async Task SendStateAsync(IServerStreamWriter<StatePart> stream, CancellationToken cancellationToken)
    {
        try
        {
            await node.ConfirmLeadAsync(cancellationToken);
            if (node.Machine.Point is null)
            {
                // The monitor has applied nothing since its start, so propose a harmless entry.
                await proposer.ProposeAsync(new Change { Expire = new Expire() }, cancellationToken);
            }
        }
        catch (Exception e) when (e is NotLeadingException or TimeoutException)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, e.Message));
        }

        AppliedPoint point = node.Machine.Point!;
        ReadOnlyMemory<byte> snapshot = SnapshotCodec.Encode(point.State);
        for (int at = 0; at < snapshot.Length; at += PartBytes)
        {
            await stream.WriteAsync(
                new StatePart
                {
                    Index = at == 0 ? (ulong)point.Index : 0,
                    Term = at == 0 ? (ulong)point.Term : 0,
                    Data = UnsafeByteOperations.UnsafeWrap(snapshot.Slice(at, Math.Min(PartBytes, snapshot.Length - at))),
                },
                cancellationToken);
        }
    }
}
