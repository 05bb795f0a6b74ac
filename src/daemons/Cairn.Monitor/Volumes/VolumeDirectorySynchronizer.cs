using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Volumes;

/// <summary>
/// Loads one pool's catalog from its volume directory, or saves it there. Every write is conditional on the version
/// entry, so a former leader cannot overwrite what its successor has saved.
/// </summary>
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
    private const int BatchBytes = 16 << 10; // One more entry of the largest size still fits into an operation.

    private volatile PoolCatalog? _saved;

    /// <summary>The version that the directory has, or null if that is unknown.</summary>
    public ulong? SavedVersion => _saved?.Version;

    /// <summary>Takes the next step: freezes, loads or saves the directory.</summary>
    /// <exception cref="IOException">The step failed, and can be retried.</exception>
    public async Task RunOnceAsync(CancellationToken stop)
    {
        MonitorState state = feed.State;
        await client.ConnectAsync(stop);

        // OSDs then reject the writes of clients before they serve our reads.
        await client.WaitForEpochAsync(state.Epoch.Value, stop);
        PoolContext context = client.OpenPool(pool);
        try
        {
            await (
                state.Volumes.Pools.GetValueOrDefault(pool) is { IsLoaded: true }
                    ? SaveAsync(context, stop)
                    : LoadAsync(context, state, stop)
            );
        }
        catch
        {
            _saved = null;
            throw;
        }
    }

    private static async Task<Dictionary<string, byte[]>> ReadAllAsync(PoolContext context, CancellationToken stop)
    {
        Dictionary<string, byte[]> entries = [];
        try
        {
            for (OmapPage page = new([], More: true); page.More; )
            {
                page = await context.GetOmapRangeAsync(
                    VolumeDirectory.ObjectName,
                    page.Entries.Count == 0 ? null : page.Entries[^1].Key,
                    PageEntries,
                    stop
                );
                foreach ((string key, byte[] value) in page.Entries)
                {
                    entries[key] = value;
                }
            }
        }
        catch (ObjectNotFoundException)
        {
            // No volume has been created in this pool.
        }

        return entries;
    }

    private async Task LoadAsync(PoolContext context, MonitorState state, CancellationToken stop)
    {
        _saved = null;
        OsdMap map = state.Map!;
        Dictionary<string, byte[]> entries = await ReadAllAsync(context, stop);
        IReadOnlyList<VolumeState> volumes = VolumeDirectory.Decode(pool, entries);
        PoolCatalog? own = state.Volumes.Pools.GetValueOrDefault(pool);
        if (
            !map.Pools[pool].Flags.HasFlag(PoolFlags.VolumeCatalog)
            && (volumes.Count > 0 || CatalogLoader.HasVolumeState(map, pool))
        )
        {
            await ProposeAsync(new Change { CatalogFreeze = new CatalogFreeze { Pool = pool } }, stop);
            return; // Clients may have changed the directory before it was frozen.
        }

        CatalogLoader.DropUntrustedParents(map, pool, own, volumes);
        foreach (
            Change change in CatalogLoader.CreateChanges(
                pool,
                own,
                volumes,
                entries.GetValueOrDefault(VolumeDirectory.VersionKey)
            )
        )
        {
            await ProposeAsync(change, stop);
        }
    }

    private async Task SaveAsync(PoolContext context, CancellationToken stop)
    {
        PoolCatalog? current = feed.State.Volumes.Pools.GetValueOrDefault(pool);
        (IReadOnlyDictionary<string, byte[]?>? changes, byte[] expected) = _saved is { } saved
            ? (current?.GetDirectoryChanges(saved), VolumeDirectory.EncodeVersion(saved.Version))
            : (null, []);
        if (changes is null)
        {
            Dictionary<string, byte[]> stored = await ReadAllAsync(context, stop);

            // What has just been read cannot be newer than this monitor's state.
            await node.ConfirmLeadershipAsync(stop);
            current = feed.State.Volumes.Pools.GetValueOrDefault(pool);
            (changes, expected) = (
                current?.GetDirectoryChanges(stored),
                stored.GetValueOrDefault(VolumeDirectory.VersionKey) ?? []
            );
        }

        if (current is null || changes is null)
        {
            return; // The pool has been removed.
        }

        // Removals come last, so that an interrupted save never leaves a volume without a record. The version entry
        // completes the save.
        Queue<KeyValuePair<string, byte[]?>> pending = new(
            changes
                .OrderBy(static c => c.Value is null)
                .Append(new(VolumeDirectory.VersionKey, VolumeDirectory.EncodeVersion(current.Version)))
        );
        while (pending.Count > 0)
        {
            List<KeyValuePair<string, byte[]?>> batch = [];
            for (int bytes = 0; bytes < BatchBytes && batch.Count < BatchEntries && pending.TryDequeue(out var next); )
            {
                batch.Add(next);
                bytes += next.Key.Length + (next.Value?.Length ?? 0);
            }

            IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> updates = batch
                .Where(static c => c.Value is not null)
                .Select(static c => KeyValuePair.Create(c.Key, (ReadOnlyMemory<byte>)c.Value));
            ObjectOperation write = new ObjectOperation()
                .Create(exclusive: false)
                .CompareOmap(VolumeDirectory.VersionKey, ValueComparison.Equal, expected)
                .SetOmap(updates)
                .RemoveOmapKeys(batch.Where(static c => c.Value is null).Select(static c => c.Key));
            await context.ExecuteAsync(VolumeDirectory.ObjectName, write, stop);
        }

        _saved = current;
    }

    private async Task ProposeAsync(Change change, CancellationToken stop)
    {
        if (await proposer.ProposeAsync(change, stop) is { Status: not CommandStatus.Ok } refusal)
        {
            throw new IOException(refusal.Message);
        }
    }
}
