using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Rescue;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Cluster;

// This part of the class serves the volume catalog with the product's VolumeService, as the leader does.
public sealed partial class SimMonitor
{
    /// <summary>
    /// The catalog that each pool's volume directory had at the last recovery, and the time from which it can be read.
    /// </summary>
    private readonly SortedDictionary<long, (PoolCatalog Catalog, long ReadableUs)> _directories = [];

    private VolumeService _volumes = new();

    /// <summary>
    /// Reports each change in log order, before its sender has the result. The function computes the state right after
    /// that change. A command that was resent is reported again, with its first result.
    /// </summary>
    public event Action<Change, ChangeResult, Func<MonitorState>>? Committed;

    /// <summary>
    /// Reports that the monitors have been replaced by ones that have no handles, or only outdated ones.
    /// </summary>
    public event Action? Recovered;

    /// <summary>The replicated state, for workloads and checkers.</summary>
    public MonitorState State => _state;

    public bool HasLeader => HasQuorum && !HasLostHistory;

    /// <summary>
    /// Handles a client's command. Without a leader, a query gets no reply, and the client resends it.
    /// </summary>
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
            Submit(
                command,
                result => reply(VolumeService.Complete(_state, sender.Entity, volume, result.ToWire())),
                sender
            );
        }
        else if (HasLeader)
        {
            reply(_volumes.Answer(_state, sender.Entity, volume, _simCluster.Events.NowMs).Clone());
        }
    }

    /// <summary>
    /// Replaces the monitors, as <c>cairn-mon rebuild</c> or <c>restore</c> does. The volume directories are up to
    /// date.
    /// </summary>
    /// <param name="loadMaxUs">The longest time for which a directory cannot be read.</param>
    public void Recover(SeededRandom random, long loadMaxUs)
    {
        foreach ((long pool, PoolCatalog catalog) in _state.Volumes.Pools.Where(static p => p.Value.IsLoaded))
        {
            _directories[pool] = (catalog, _simCluster.Events.NowUs + random.NextInRange(0, loadMaxUs));
        }

        MonitorState backup = random.Pick([MonitorState.Empty, _state, random.Pick(_states), _states[^1]]);
        MonitorState recovered = MonitorRecoveryPlan
            .Create(backup, new RecoveredMaps("osd.0", [.. _maps]), [])!
            .BuildState(new MonitorEntry("b", "10.0.0.2:3300", "10.0.0.2:3301"));
        _simCluster.Trace($"mon: recovered from a backup of e{backup.Epoch.Value}");

        // A real recovery outlasts the clients' timeouts, so no command is resent across it. The cached results have
        // the same effect.
        _changes.Clear();
        _callbacks.Clear();
        _volumes = new VolumeService();
        Replace(recovered with { Commands = _state.Commands });
        Recovered?.Invoke();
    }

    private void LoadCatalogs()
    {
        foreach (long pool in _state.Volumes.GetPendingPools(Map).Select(static p => p.Id))
        {
            if (_directories.TryGetValue(pool, out var directory) && directory.ReadableUs <= _simCluster.Events.NowUs)
            {
                Dictionary<string, byte[]> entries = directory
                    .Catalog.GetDirectoryChanges([])
                    .ToDictionary(static e => e.Key, static e => e.Value!);
                foreach (
                    Change change in CatalogLoader.CreateChanges(
                        pool,
                        _state.Volumes.Pools.GetValueOrDefault(pool),
                        VolumeDirectory.Decode(pool, entries),
                        VolumeDirectory.EncodeVersion(directory.Catalog.Version)
                    )
                )
                {
                    Propose(change);
                }
            }
        }
    }

    private void EvaluateVolumes()
    {
        if (!HasLeader)
        {
            return;
        }

        LoadCatalogs();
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
            Committed?.Invoke(changes[i], results[i], () =>
                count == changes.Length ? _state : before.Apply(CreateLogEntry(changes[..count])).State
            );
        }

        return results;
    }
}
