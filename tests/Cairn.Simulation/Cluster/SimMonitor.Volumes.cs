using Cairn.Maps.Commands;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Clients;

namespace Cairn.Simulation.Cluster;

// This part of the class serves the volume catalog with the product's VolumeService, as the leader does.
public sealed partial class SimMonitor
{
    private readonly VolumeService _volumes = new();

    /// <summary>
    /// Reports each change in log order, before its sender has the result. The function computes the state right after that change. A
    /// command that was resent is reported again, with its first result.
    /// </summary>
    public event Action<Change, ChangeResult, Func<MonitorState>>? Committed;

    /// <summary>The replicated state, for workloads and checkers.</summary>
    public MonitorState State => _state;

    public bool HasLeader => HasQuorum && !HasLostHistory;

    /// <summary>Handles a client's command. Without a leader, a query gets no reply, and the client resends it.</summary>
    public void Serve(Command command, Action<CommandResult> reply, ClientProcess sender)
    {
        if (command.Volume is not { } volume)
        {
            Submit(command, result => reply(result.ToWire()), sender);
        }
        else if (HasQuorum && VolumeService.CheckHistory(_rolledBack?.State ?? _state, volume) is { } diverged)
        {
            reply(diverged);
        }
        else if (!VolumeService.IsQuery(volume))
        {
            Submit(command, result => reply(VolumeService.Complete(_state, sender.Entity, volume, result.ToWire())), sender);
        }
        else if (HasLeader)
        {
            reply(_volumes.Answer(_state, sender.Entity, volume, _simCluster.Events.NowMs).Clone());
        }
    }

    private void EvaluateVolumes()
    {
        if (!HasLeader)
        {
            return;
        }

        foreach (Change change in _volumes.Evaluate(_state, _simCluster.Events.NowMs))
        {
            Propose(change);
        }

        if (_state.Volumes.Pools.Values.Any(p => !p.Trash.IsEmpty && p.Trash.Min.PurgeAtMs <= ClockMs))
        {
            Propose(new Change { Expire = new Expire() });
        }

        if (SnapshotScheduleEvaluator.FindDueSchedules(_state.Map!, _state.Volumes, ClockMs + WallClockOffsetMs).Any())
        {
            Propose(new Change { SnapshotsDue = new SnapshotsDue() });
        }
    }

    private IReadOnlyList<ChangeResult> ApplyAndReport(Change[] changes)
    {
        MonitorState before = _state;
        IReadOnlyList<ChangeResult> results = Apply(changes);
        for (int i = 0; i < changes.Length; i++)
        {
            int count = i + 1;
            Committed?.Invoke(
                changes[i], results[i], () => count == changes.Length ? _state : before.Apply(CreateLogEntry(changes[..count])).State);
        }

        return results;
    }
}
