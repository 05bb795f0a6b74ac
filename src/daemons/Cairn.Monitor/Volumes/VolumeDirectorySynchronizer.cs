using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Volumes;

/// <summary>
/// Loads one pool's catalog from its volume directory, or saves it there. Every write is conditional on the version
/// entry, so a former leader cannot overwrite what its successor has saved.
/// </summary>
/// <remarks>
/// A save may need several writes. Removals come after all other changes, so an interrupted save never leaves a volume
/// without a record, and the new version entry completes the save. After a failure or a restart, the directory's
/// contents are unknown, so the next save reads all of it and writes the difference.
/// </remarks>
internal sealed class VolumeDirectorySynchronizer(
    CairnClient client,
    long pool,
    RaftNode node,
    Proposer proposer,
    StateFeed feed
)
{
    private const int PageEntries = 1000;
    private const int BatchEntries = 500;

    /// <summary>
    /// A batch can exceed this by one entry. Even with the largest entry, it still fits into an operation.
    /// </summary>
    private const int BatchBytes = 16 << 10;

    /// <summary>The catalog that the directory is known to contain, or null.</summary>
    private volatile PoolCatalog? _savedCatalog;

    /// <summary>The epoch of the state with which the last successful save began.</summary>
    private volatile uint _savedEpoch;

    /// <summary>The version that the directory has, or null if that is unknown.</summary>
    public ulong? SavedVersion => _savedCatalog?.Version;

    /// <summary>Whether the pool has lost data since the last save, which may have included the directory.</summary>
    public bool MayHaveBeenLost(OsdMap map) =>
        map.Losses.Records.Any(loss => loss.Pg.Pool == pool && loss.Epoch.Value > _savedEpoch);

    /// <summary>
    /// Takes one step to synchronize the monitors' catalog of a pool's volumes with its copy in the pool, the volume
    /// directory. A loaded catalog is saved there. Otherwise the directory is frozen (made read-only) or loaded.
    /// </summary>
    /// <exception cref="IOException">The step failed, and can be retried.</exception>
    public async Task RunOnceAsync(CancellationToken stop)
    {
        MonitorState state = feed.State;
        await client.ConnectAsync(stop);

        // LoadAsync may read a directory that an earlier step has frozen. Reading with a map at least this new ensures
        // that the OSD knows of the freeze, so no client can write to the directory after the read.
        await client.WaitForEpochAsync(state.Epoch.Value, stop);
        PoolContext context = client.OpenPool(pool);
        try
        {
            PoolCatalog? catalog = state.Volumes.Pools.GetValueOrDefault(pool);
            if (catalog is { IsLoaded: true })
            {
                if (MayHaveBeenLost(state.Map!))
                {
                    _savedCatalog = null;
                }

                await SaveAsync(context, stop);
                _savedEpoch = state.Epoch.Value;
            }
            else
            {
                await LoadAsync(context, state, stop);
            }
        }
        catch
        {
            // After a failure, the directory's contents are unknown, so the next save must read it.
            _savedCatalog = null;
            throw;
        }
    }

    /// <summary>Reads all entries of the volume directory, page by page. A missing directory counts as empty.</summary>
    private static async Task<Dictionary<string, byte[]>> ReadAllAsync(PoolContext context, CancellationToken stop)
    {
        Dictionary<string, byte[]> entries = [];
        try
        {
            string? lastKey = null;
            OmapPage page;
            do
            {
                page = await context.GetOmapRangeAsync(VolumeDirectory.ObjectName, lastKey, PageEntries, stop);
                foreach ((string key, byte[] value) in page.Entries)
                {
                    entries[key] = value;
                }

                lastKey = page.Entries.Count == 0 ? null : page.Entries[^1].Key;
            } while (page.More);
        }
        catch (ObjectNotFoundException)
        {
            // No volume has been created in this pool.
        }

        return entries;
    }

    /// <summary>
    /// Loads a pool's volume directory, an object that lists its volumes, into the monitors' catalog. If the pool has
    /// volumes and clients can still change the directory, this call only makes it read-only, and the next loads it.
    /// </summary>
    private async Task LoadAsync(PoolContext context, MonitorState state, CancellationToken stop)
    {
        // The first save after a load must not rely on what an earlier save wrote.
        _savedCatalog = null;

        OsdMap map = state.Map ?? throw new InvalidOperationException("the cluster has no map yet");
        Dictionary<string, byte[]> entries = await ReadAllAsync(context, stop);
        IReadOnlyList<VolumeState> volumes = VolumeDirectory.Decode(pool, entries);
        if (MustFreezeFirst(map, volumes))
        {
            await ProposeAsync(new Change { CatalogFreeze = new CatalogFreeze { Pool = pool } }, stop);
            return;
        }

        // If the catalog is marked as untrusted, a client may have forged a clone's link to a parent in another pool.
        // This call removes such links by modifying the volumes in place.
        PoolCatalog? knownCatalog = state.Volumes.Pools.GetValueOrDefault(pool);
        CatalogLoader.DropUntrustedParents(map, pool, knownCatalog, volumes);

        // If the monitors' own catalog is newer than the directory's version, the changes keep that catalog instead.
        foreach (Change change in CatalogLoader.CreateChanges(pool, knownCatalog, volumes, entries))
        {
            await ProposeAsync(change, stop);
        }
    }

    /// <summary>Whether clients can still write to the directory, and the pool shows any sign of volumes.</summary>
    private bool MustFreezeFirst(OsdMap map, IReadOnlyList<VolumeState> volumes)
    {
        // OSDs reject clients' writes to the directory of a pool that has this flag.
        bool isFrozen = map.Pools[pool].Flags.HasFlag(PoolFlags.VolumeCatalog);
        if (isFrozen)
        {
            return false;
        }

        // The map may have locks, snapshots or schedules of volumes even if the directory lists none.
        return volumes.Count > 0 || CatalogLoader.HasVolumeState(map, pool);
    }

    /// <summary>
    /// Backs up the monitors' catalog of a pool's volumes to the volume directory, an object in that pool. Only the
    /// difference is written, and only if the directory still has the version against which it was computed.
    /// </summary>
    private async Task SaveAsync(PoolContext context, CancellationToken stop)
    {
        SavePlan? plan = TryPlanFromJournal();
        plan ??= await TryPlanFromDirectoryAsync(context, stop);
        if (plan is null)
        {
            return; // The pool has been removed.
        }

        Queue<KeyValuePair<string, byte[]?>> pending = OrderChanges(plan.Changes, plan.Catalog.Version);
        while (pending.Count > 0)
        {
            ObjectOperation write = TakeNextWrite(pending, plan.ExpectedVersion);
            await context.ExecuteAsync(VolumeDirectory.ObjectName, write, stop);
        }

        _savedCatalog = plan.Catalog;
    }

    /// <summary>Plans a save from the catalog's journal, which has the changes since the last save.</summary>
    /// <returns>Null if the last save is unknown, the journal is too short, or the pool has been removed.</returns>
    private SavePlan? TryPlanFromJournal()
    {
        PoolCatalog? current = feed.State.Volumes.Pools.GetValueOrDefault(pool);
        PoolCatalog? lastSaved = _savedCatalog;
        if (current is null || lastSaved is null)
        {
            return null;
        }

        IReadOnlyDictionary<string, byte[]?>? changes = current.GetDirectoryChanges(lastSaved);
        if (changes is null)
        {
            return null;
        }

        return new SavePlan(current, changes, VolumeDirectory.EncodeVersion(lastSaved.Version));
    }

    /// <summary>Plans a save by reading the entire directory and comparing it with the catalog.</summary>
    /// <returns>Null if the pool has been removed.</returns>
    private async Task<SavePlan?> TryPlanFromDirectoryAsync(PoolContext context, CancellationToken stop)
    {
        Dictionary<string, byte[]> stored = await ReadAllAsync(context, stop);

        // Leadership is confirmed after the read, so what was read cannot be newer than this monitor's state.
        await node.ConfirmLeadershipAsync(stop);
        PoolCatalog? current = feed.State.Volumes.Pools.GetValueOrDefault(pool);
        if (current is null)
        {
            return null;
        }

        byte[] storedVersion = stored.GetValueOrDefault(VolumeDirectory.VersionKey) ?? [];
        return new SavePlan(current, current.GetDirectoryChanges(stored), storedVersion);
    }

    /// <summary>Queues the updates, then the removals, whose value is null, and finally the version entry.</summary>
    private static Queue<KeyValuePair<string, byte[]?>> OrderChanges(
        IReadOnlyDictionary<string, byte[]?> changes,
        ulong newVersion
    )
    {
        Queue<KeyValuePair<string, byte[]?>> ordered = new(changes.OrderBy(static change => change.Value is null));
        byte[] version = VolumeDirectory.EncodeVersion(newVersion);
        ordered.Enqueue(new KeyValuePair<string, byte[]?>(VolumeDirectory.VersionKey, version));
        return ordered;
    }

    /// <summary>
    /// Dequeues one batch, and returns a write that applies it only if the directory has the expected version.
    /// </summary>
    private static ObjectOperation TakeNextWrite(Queue<KeyValuePair<string, byte[]?>> pending, byte[] expectedVersion)
    {
        List<KeyValuePair<string, ReadOnlyMemory<byte>>> updates = [];
        List<string> removals = [];
        int bytes = 0;
        while (pending.Count > 0 && bytes < BatchBytes && updates.Count + removals.Count < BatchEntries)
        {
            (string key, byte[]? value) = pending.Dequeue();
            bytes += key.Length + (value?.Length ?? 0);
            if (value is null)
            {
                removals.Add(key);
            }
            else
            {
                updates.Add(new KeyValuePair<string, ReadOnlyMemory<byte>>(key, value));
            }
        }

        return new ObjectOperation()
            .Create(exclusive: false)
            .CompareOmap(VolumeDirectory.VersionKey, ValueComparison.Equal, expectedVersion)
            .SetOmap(updates)
            .RemoveOmapKeys(removals);
    }

    private async Task ProposeAsync(Change change, CancellationToken stop)
    {
        ChangeResult result = await proposer.ProposeAsync(change, stop);
        if (result.Status != CommandStatus.Ok)
        {
            throw new IOException(result.Message);
        }
    }

    /// <summary>The changes that make the directory match a catalog.</summary>
    /// <param name="Changes">The new values by key. A null value removes the entry.</param>
    /// <param name="ExpectedVersion">The version entry of the directory against which they were computed.</param>
    private sealed record SavePlan(
        PoolCatalog Catalog,
        IReadOnlyDictionary<string, byte[]?> Changes,
        byte[] ExpectedVersion
    );
}
