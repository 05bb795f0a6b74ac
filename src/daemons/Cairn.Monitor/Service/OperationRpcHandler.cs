using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Service;

/// <summary>
/// Handles operation commands on the leader, and serializes the calls to its <see cref="OperationTracker"/>.
/// </summary>
internal sealed class OperationRpcHandler(RaftNode node, Proposer proposer, StateFeed feed, TimeProvider time)
{
    private readonly Lock _gate = new();
    private readonly OperationTracker _tracker = new();

    /// <summary>Answers a query from the current state, or proposes any other operation command.</summary>
    public async Task<CommandResult> SubmitAsync(Command command, Sender sender, CancellationToken cancellationToken)
    {
        if (!OperationTracker.IsQuery(command.Operation))
        {
            ChangeResult? result = feed.State.Sessions.FindReply(sender.Entity, command.Session);
            result ??= await proposer.ProposeAsync(
                new Change { Command = command, Sender = sender },
                cancellationToken
            );
            return result.ToWire();
        }

        if (command.Operation.Heartbeat is not null)
        {
            await node.ConfirmLeadershipSoonAsync(cancellationToken);
        }
        else
        {
            await node.ConfirmLeadershipAsync(cancellationToken);
        }

        lock (_gate)
        {
            return _tracker.Answer(feed.State, sender.Entity, command.Operation, time.GetMonotonicMs());
        }
    }

    /// <inheritdoc cref="OperationTracker.Record"/>
    public void Record(OperationRecord operation, OperationReport report)
    {
        lock (_gate)
        {
            _tracker.Record(operation, report, time.GetMonotonicMs());
        }
    }

    /// <inheritdoc cref="OperationTracker.Evaluate"/>
    public List<Change> Evaluate()
    {
        lock (_gate)
        {
            return _tracker.Evaluate(feed.State, time.GetMonotonicMs());
        }
    }

    /// <inheritdoc cref="OperationTracker.GetStalled"/>
    public List<(ulong Id, string Blocker)> GetStalled()
    {
        lock (_gate)
        {
            return _tracker.GetStalled(feed.State, time.GetMonotonicMs());
        }
    }
}
