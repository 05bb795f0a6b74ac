using Cairn.Maps.Commands;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Clients;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Serves the operation table for <see cref="SimMonitor"/> with the product's <see cref="OperationTracker"/>, as the
/// leader does. It starts no workers.
/// </summary>
internal sealed class SimOperationService(SimCluster simCluster, SimMonitor monitor)
{
    private OperationTracker _tracker = new();

    /// <summary>Handles a command. Without a leader, a query gets no reply, and the client resends it.</summary>
    public void Serve(Command command, Action<CommandResult> reply, ClientProcess sender)
    {
        if (!OperationTracker.IsQuery(command.Operation))
        {
            monitor.Submit(command, result => reply(result.ToWire().Clone()), sender);
            return;
        }

        if (monitor.HasLeader)
        {
            long nowMs = simCluster.Events.NowMs;
            CommandResult answer = _tracker.Answer(monitor.State, sender.Entity, command.Operation, nowMs);
            reply(answer.Clone());
        }
    }

    /// <summary>Records the progress of an operation that the leader runs itself.</summary>
    public void Record(OperationRecord operation, OperationReport report) =>
        _tracker.Record(operation, report, simCluster.Events.NowMs);

    public List<(ulong Id, string Blocker)> GetStalled() => _tracker.GetStalled(monitor.State, simCluster.Events.NowMs);

    /// <summary>Discards what the leader had in memory.</summary>
    public void OnLeaderLost() => _tracker = new OperationTracker();

    /// <summary>Proposes what the leader has observed of the runners.</summary>
    public void Tick()
    {
        if (!monitor.HasLeader)
        {
            return;
        }

        foreach (Change change in _tracker.Evaluate(monitor.State, simCluster.Events.NowMs))
        {
            monitor.Propose(change);
        }
    }
}
