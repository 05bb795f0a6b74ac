using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Serves the volume catalog for <see cref="SimMonitor"/> with the product's <see cref="VolumeService"/>, as the leader
/// does. The pools' volume directories are not stored on the simulated OSDs. Instead, the catalogs are copied when the
/// monitors are lost, and the new monitors load them from those copies.
/// </summary>
internal sealed class SimVolumeService(SimCluster simCluster, SimMonitor monitor)
{
    /// <summary>This is the interval of the monitor's LeaderTaskRunner.</summary>
    public const long ClockUpdateIntervalMs = 60_000;

    private readonly SortedDictionary<long, SavedDirectory> _directories = [];
    private VolumeService _service = new();

    /// <summary>Handles a volume command. Without a leader, a query gets no reply, and the client resends it.</summary>
    public void Serve(Command command, Action<CommandResult> reply, ClientProcess sender)
    {
        VolumeCommand volume = command.Volume;
        CommandResult? divergence = monitor.HasQuorum ? VolumeService.CheckHistory(monitor.ServedState, volume) : null;
        if (divergence is not null)
        {
            reply(divergence);
            return;
        }

        if (!VolumeService.IsQuery(volume))
        {
            monitor.Submit(command, OnCommitted, sender);
            return;
        }

        if (monitor.HasLeader)
        {
            CommandResult answer = _service.Answer(monitor.State, sender.Entity, volume, simCluster.Events.NowMs);
            reply(answer.Clone());
        }

        void OnCommitted(ChangeResult result)
        {
            CommandResult completed = VolumeService.Complete(monitor.State, sender.Entity, volume, result.ToWire());
            reply(completed);
        }
    }

    /// <summary>
    /// Saves the catalogs as the pools' volume directories, and discards what the leader had in memory.
    /// </summary>
    /// <param name="loadMaxUs">The longest time for which a directory cannot be read.</param>
    public void OnMonitorsLost(SeededRandom random, long loadMaxUs)
    {
        foreach ((long pool, PoolCatalog catalog) in monitor.State.Volumes.Pools)
        {
            if (catalog.IsLoaded)
            {
                long readableFromUs = simCluster.Events.NowUs + random.NextInRange(0, loadMaxUs);
                _directories[pool] = new SavedDirectory(catalog, readableFromUs);
            }
        }

        OnLeaderLost();
    }

    /// <summary>Discards what the leader had in memory.</summary>
    public void OnLeaderLost() => _service = new VolumeService();

    /// <summary>Proposes the changes that the leader makes to the catalog on its own.</summary>
    public void Tick()
    {
        if (!monitor.HasLeader)
        {
            return;
        }

        LoadCatalogs();

        MonitorState state = monitor.State;
        foreach (Change change in _service.Evaluate(state, simCluster.Events.NowMs))
        {
            monitor.Propose(change);
        }

        // Any log entry removes the released snapshots that are no longer needed, so the leader writes one periodically.
        bool isReleaseDue = !state.Volumes.Released.IsEmpty && monitor.ClockMs - state.ClockMs >= ClockUpdateIntervalMs;
        if (isReleaseDue || state.Volumes.Pools.Values.Any(HasExpiredTrash))
        {
            monitor.Propose(new Change { Expire = new Expire() });
        }

        if (SnapshotScheduleEvaluator.FindDueSchedules(state.Map!, state.Volumes, monitor.WallClockMs).Any())
        {
            monitor.Propose(new Change { SnapshotsDue = new SnapshotsDue() });
        }
    }

    private bool HasExpiredTrash(PoolCatalog catalog) =>
        !catalog.Trash.IsEmpty && catalog.Trash.Min.PurgeAtMs <= monitor.ClockMs;

    private void LoadCatalogs()
    {
        foreach (Pool pool in monitor.State.Volumes.GetPendingPools(monitor.Map))
        {
            if (!_directories.TryGetValue(pool.Id, out SavedDirectory directory))
            {
                continue;
            }

            if (directory.ReadableFromUs <= simCluster.Events.NowUs)
            {
                LoadCatalog(pool.Id, directory.Catalog);
            }
        }
    }

    /// <summary>
    /// Encodes a saved catalog as a volume directory, and proposes the changes that load it from there.
    /// </summary>
    private void LoadCatalog(long pool, PoolCatalog saved)
    {
        IReadOnlyDictionary<string, byte[]?> encoded = saved.GetDirectoryChanges([]);
        Dictionary<string, byte[]> entries = encoded.ToDictionary(static e => e.Key, static e => e.Value!);

        PoolCatalog? current = monitor.State.Volumes.Pools.GetValueOrDefault(pool);
        IReadOnlyList<VolumeState> volumes = VolumeDirectory.Decode(pool, entries);
        entries[VolumeDirectory.VersionKey] = VolumeDirectory.EncodeVersion(saved.Version);
        foreach (Change change in CatalogLoader.CreateChanges(pool, current, volumes, entries))
        {
            monitor.Propose(change);
        }
    }

    /// <summary>
    /// The catalog that a pool's volume directory had at the last recovery, and the time from which it can be read.
    /// </summary>
    private readonly record struct SavedDirectory(PoolCatalog Catalog, long ReadableFromUs);
}
