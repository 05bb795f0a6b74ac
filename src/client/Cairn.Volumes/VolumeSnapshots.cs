using System.Globalization;
using Cairn.Client;
using Cairn.Messaging;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;
using Cairn.Volumes.Snapshots;

namespace Cairn.Volumes;

/// <summary>Creates, finds, opens, restores and removes the snapshots of a pool's volumes. It is thread-safe.</summary>
/// <remarks>Methods accept either the name or the ID of a snapshot.</remarks>
public sealed partial class VolumeSnapshots
{
    private const int RemoveConcurrency = 32;

    private static readonly TimeSpan PropagationTimeout = TimeSpan.FromSeconds(5);

    private readonly VolumePool _pool;

    internal VolumeSnapshots(VolumePool pool) => _pool = pool;

    /// <summary>
    /// Creates a crash-consistent group snapshot of several volumes. If several hosts are writing to them, their writes pause for a few
    /// milliseconds.
    /// </summary>
    /// <param name="volumes">Up to 1,000 volumes, each given by its pool and name. All pools must belong to the same client.</param>
    /// <param name="name">
    /// The name of the snapshots, which may contain letters, digits, '-', '_', '.', '+' and ':'. If null, they have only an ID.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait. The snapshots may still be created.</param>
    /// <returns>
    /// The snapshots, in the order of the volumes. They contain every write that was acknowledged before the call. If they contain a write,
    /// they also contain every write that was acknowledged, on any host, before that write was sent.
    /// </returns>
    /// <exception cref="VolumeNotFoundException">A volume does not exist. No snapshot was created.</exception>
    /// <exception cref="VolumeExistsException">A volume already has a snapshot with this name.</exception>
    public static async Task<IReadOnlyList<VolumeSnapshot>> CreateGroupAsync(
        IReadOnlyList<(VolumePool Pool, string Volume)> volumes, string? name = null, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfZero(volumes.Count);
        if (name is not null)
        {
            VolumeNames.ValidateSnapshot(name);
        }

        List<(VolumePool Pool, StoredVolume Volume)> all = [];
        foreach ((VolumePool pool, string volume) in volumes.Distinct())
        {
            StoredVolume stored = await pool.Directory.GetAsync(volume, cancellationToken).NoContext();
            if (stored.Record.RestoringSnapshot > 0 && name?.StartsWith(BeforeRestorePrefix, StringComparison.Ordinal) != true)
            {
                throw new VolumeException(
                    ErrorCode.VolumeRestoring,
                    $"cannot create a snapshot of volume '{volume}': it is being restored, "
                    + "and its data is inconsistent until the restore completes");
            }

            await pool.Snapshots.RequireUnusedNameAsync(stored, name, cancellationToken).NoContext();
            all.Add((pool, stored));
        }

        SnapshotInfo created = await all[0].Pool.Directory.Pool.CreateSnapshotAsync(
            [.. all.Select(static v => v.Pool.GetDataContext(v.Volume))], cancellationToken).NoContext();
        await Task.WhenAll(
            all.DistinctBy(static v => v.Pool.Id).Select(v => v.Pool.Snapshots.WaitForPrimariesAsync(v.Volume, cancellationToken)))
            .NoContext();
        foreach ((VolumePool pool, StoredVolume volume) in all)
        {
            if (name is not null
                && !await pool.SnapshotRecords.TrySetNameAsync(
                    volume.Record.Id, (ulong)created.Id, name, cancellationToken).NoContext())
            {
                throw new VolumeExistsException(
                    $"another client concurrently created snapshot '{name}' of volume '{volume.Record.Name}'; "
                    + $"this snapshot was created without a name and has ID {created.Id}",
                    ErrorCode.SnapshotExists);
            }
        }

        return [.. all.Select(v => v.Pool.Snapshots.ToVolumeSnapshot(v.Volume, created, new SnapshotRecord { Name = name ?? "" }))];
    }

    /// <summary>Creates a snapshot of a volume.</summary>
    /// <inheritdoc cref="CreateGroupAsync" path="/exception"/>
    public async Task<VolumeSnapshot> CreateAsync(
        string volume, string? name = null, CancellationToken cancellationToken = default) =>
        (await CreateGroupAsync([(_pool, volume)], name, cancellationToken).NoContext())[0];

    /// <summary>Lists the snapshots of a volume, oldest first.</summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<IReadOnlyList<VolumeSnapshot>> ListAsync(string volume, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).NoContext();
        await _pool.Directory.Pool.RefreshMapAsync(cancellationToken).NoContext();
        IReadOnlyDictionary<ulong, SnapshotRecord> records = await _pool.SnapshotRecords.ListAsync(
            stored.Record.Id, cancellationToken).NoContext();
        return [.. _pool.GetDataContext(stored).GetSnapshots().Select(
            s => ToVolumeSnapshot(stored, s, records.GetValueOrDefault((ulong)s.Id)))];
    }

    /// <summary>Finds a snapshot of a volume.</summary>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public async Task<VolumeSnapshot> GetAsync(string volume, string snapshot, CancellationToken cancellationToken = default) =>
        await FindAsync(
            await _pool.Directory.GetAsync(volume, cancellationToken).NoContext(),
            snapshot, cancellationToken).NoContext();

    /// <summary>Opens a snapshot of a volume for reading.</summary>
    /// <inheritdoc cref="GetAsync" path="/exception"/>
    public async Task<Volume> OpenAsync(string volume, string snapshot, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).NoContext();
        VolumeSnapshot found = await FindAsync(stored, snapshot, cancellationToken).NoContext();
        return await OpenAtSnapshotAsync(stored, found, cancellationToken).NoContext();
    }

    /// <summary>Removes snapshots. It returns immediately, and the cluster trims the unreferenced data in the background.</summary>
    /// <param name="volume">The volume's name.</param>
    /// <param name="snapshots">The snapshots to remove. If one cannot be removed, none is.</param>
    /// <param name="cancellationToken">Cancels the wait. The snapshots may still be removed.</param>
    /// <exception cref="VolumeException">Cloned volumes depend on one of the snapshots.</exception>
    /// <exception cref="VolumeNotFoundException">The volume or one of the snapshots does not exist.</exception>
    public async Task RemoveAsync(
        string volume, IReadOnlyCollection<string> snapshots, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).NoContext();
        List<VolumeSnapshot> all = [];
        foreach (string snapshot in snapshots)
        {
            all.Add(await FindAsync(stored, snapshot, cancellationToken).NoContext());
        }

        List<SnapshotRecord> markedRecords = [];
        bool isSent = false;
        try
        {
            // Once they are marked, nothing new can depend on them.
            await Parallel.ForEachAsync(
                all,
                new ParallelOptions { MaxDegreeOfParallelism = RemoveConcurrency, CancellationToken = cancellationToken },
                async (snapshot, _) =>
                {
                    // This must not be canceled when another snapshot cannot be removed, or it would be unknown whether this one is marked.
                    SnapshotRecord marked = await MarkRemovingAsync(stored, snapshot, cancellationToken).NoContext();
                    lock (markedRecords)
                    {
                        markedRecords.Add(marked);
                    }
                }).NoContext();
            StoredVolume current = await _pool.Directory.GetAsync(volume, cancellationToken).NoContext();
            if (current.Record.RestoringSnapshot > 0 && all.Any(s => (ulong)s.Id == current.Record.RestoringSnapshot))
            {
                throw new VolumeException(
                    ErrorCode.VolumeRestoring, $"volume '{volume}' is being restored to snapshot {current.Record.RestoringSnapshot}");
            }

            isSent = true;
            await _pool.GetDataContext(stored).RemoveSnapshotsAsync(all.Select(static s => s.Id), cancellationToken).NoContext();
        }
        catch (Exception e) when (!isSent || e is CairnException { IsTransient: false })
        {
            // If there was no reply, the snapshots may still be removed, so they stay marked. Retrying the removal completes it.
            await UnmarkRemovingAsync(stored, markedRecords).NoContext();
            throw;
        }

        await _pool.SnapshotRecords.RemoveRecordsAsync(stored.Record.Id, markedRecords, cancellationToken).NoContext();
    }

    /// <summary>
    /// Returns the schedule by which the monitors create and remove snapshots of a volume. No client needs to be running for that.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<IReadOnlyList<SnapshotRule>> GetRulesAsync(string volume, CancellationToken cancellationToken = default) =>
        _pool.GetDataContext(await _pool.Directory.GetAsync(volume, cancellationToken).NoContext()).GetSnapshotRules();

    /// <inheritdoc cref="PoolContext.SetSnapshotRulesAsync"/>
    /// <param name="volume">The volume's name.</param>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task SetRulesAsync(
        string volume, IEnumerable<SnapshotRule> rules, CancellationToken cancellationToken = default) =>
        await _pool.GetDataContext(await _pool.Directory.GetAsync(volume, cancellationToken).NoContext())
            .SetSnapshotRulesAsync(rules, cancellationToken).NoContext();

    /// <summary>
    /// Waits until every primary of the pool knows about the newest snapshot, so that no later write is included in it. A PG that does not
    /// respond cannot be written to either, and will know about the snapshot by the time it can.
    /// </summary>
    private async Task WaitForPrimariesAsync(StoredVolume volume, CancellationToken cancellationToken)
    {
        using TimeoutSource timeout = new(PropagationTimeout, _pool.Time, cancellationToken);
        try
        {
            await _pool.GetDataContext(volume).FindObjectsAsync([], timeout.Token).NoContext();
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            // The snapshot has been created regardless.
        }
    }

    internal async Task<Volume> OpenAtSnapshotAsync(StoredVolume stored, VolumeSnapshot snapshot, CancellationToken cancellationToken)
    {
        stored.EnsureUsable(isAtSnapshot: true);
        PoolContext data = _pool.GetDataContext(stored).AtSnapshot(snapshot.Id);
        return new Volume(snapshot.Volume, data, new ReadOnlyLockProvider(data), _pool.Time, isReadOnly: true, static _ => { })
        {
            Parent = await _pool.Clones.OpenParentAsync(
                stored.Record, SizeHistory.GetAtSnapshot(stored.Record, (ulong)snapshot.Id).ParentSize, cancellationToken).NoContext(),
            OpenParentAt = stored.Record.Parent is null ? null : (earlier, ct) =>
                _pool.Clones.OpenParentAtSnapshotAsync(stored.Record.Id, earlier, ct),
        };
    }

    internal async Task<VolumeSnapshot> FindAsync(StoredVolume volume, string snapshot, CancellationToken cancellationToken)
    {
        ulong? id = ulong.TryParse(snapshot, NumberStyles.None, CultureInfo.InvariantCulture, out ulong number)
            ? number
            : await _pool.SnapshotRecords.FindAsync(volume.Record.Id, snapshot, cancellationToken).NoContext();
        SnapshotInfo? found = FindInMap();
        if (found is null)
        {
            // Another client may have just created it.
            await _pool.Directory.Pool.RefreshMapAsync(cancellationToken).NoContext();
            found = FindInMap();
        }

        return found is null
            ? throw new VolumeNotFoundException($"volume '{volume.Record.Name}' has no snapshot '{snapshot}'", ErrorCode.SnapshotNotFound)
            : ToVolumeSnapshot(
                volume,
                found,
                await _pool.SnapshotRecords.GetAsync(volume.Record.Id, (ulong)found.Id, cancellationToken).NoContext());

        SnapshotInfo? FindInMap() => id is null ? null : _pool.GetDataContext(volume).GetSnapshots().FirstOrDefault(s => (ulong)s.Id == id);
    }

    private async Task RequireUnusedNameAsync(StoredVolume volume, string? name, CancellationToken cancellationToken)
    {
        if (name is null || await _pool.SnapshotRecords.FindAsync(volume.Record.Id, name, cancellationToken).NoContext()
            is not { } existingId)
        {
            return;
        }

        await _pool.Directory.Pool.RefreshMapAsync(cancellationToken).NoContext();
        if (_pool.GetSnapshotIds(volume.Record.Id).Contains(existingId))
        {
            throw new VolumeExistsException($"snapshot '{name}' of volume '{volume.Record.Name}' already exists", ErrorCode.SnapshotExists);
        }

        // An earlier removal of that snapshot was interrupted, and left its name behind.
        await _pool.SnapshotRecords.RemoveRecordsAsync(
            volume.Record.Id, [new SnapshotRecord { Snapshot = existingId, Name = name }], cancellationToken).NoContext();
    }

    private VolumeSnapshot ToVolumeSnapshot(StoredVolume volume, SnapshotInfo snapshot, SnapshotRecord? record)
    {
        SizeHistoryEntry sizes = SizeHistory.GetAtSnapshot(volume.Record, (ulong)snapshot.Id);
        VolumeSnapshot result = new()
        {
            Id = snapshot.Id,
            Name = record?.Name ?? "",
            Created = snapshot.Created,
            Clones = record?.Children.Count ?? 0,
            IsScheduled = _pool.GetDataContext(volume).IsScheduled(snapshot.Id),
            Volume = volume.ToInfo(_pool.Name),
        };
        return result with
        {
            Volume = result.Volume with
            {
                Size = (long)sizes.Size, DataEnd = (long)Math.Max(sizes.Size, sizes.PreviousSize), Snapshot = result.Label,
                SnapshotId = snapshot.Id,
            },
        };
    }

    /// <summary>
    /// Removes the snapshot records of volumes that no longer exist. The cluster purges a volume when its time in the trash expires, but
    /// does not know about these records.
    /// </summary>
    internal async Task RemoveOrphanedRecordsAsync(CancellationToken cancellationToken)
    {
        await foreach (string id in _pool.SnapshotRecords.ListVolumesAsync(cancellationToken).NoContext())
        {
            if (!_pool.Cluster.Trash.Any(t => t.Volume.Record.Id == id && !t.IsBeingDeleted)
                && await _pool.Directory.FindAsync(id, cancellationToken).NoContext() is null)
            {
                IReadOnlyDictionary<ulong, SnapshotRecord> all =
                    await _pool.SnapshotRecords.ListAsync(id, cancellationToken).NoContext();
                await _pool.SnapshotRecords.RemoveRecordsAsync(id, all.Values, cancellationToken).NoContext();
            }
        }
    }

    internal static VolumeException CreateBeingRemovedException(VolumeSnapshot snapshot) => new(
        ErrorCode.SnapshotRemoving,
        $"snapshot {snapshot} is being removed. If the removal was interrupted, run 'cairn volume snapshot rm' to complete it");

    /// <summary>Marks a snapshot as being removed, so that nothing new can depend on it.</summary>
    private async Task<SnapshotRecord> MarkRemovingAsync(StoredVolume volume, VolumeSnapshot snapshot, CancellationToken cancellationToken)
    {
        SnapshotRecord marked = new();
        await _pool.SnapshotRecords.UpdateAsync(
            volume.Record.Id,
            (ulong)snapshot.Id,
            async record =>
            {
                await _pool.Clones.RequireNoClonesAsync(volume, record, "removed", cancellationToken).NoContext();
                record.Removing = true;
                marked = record;
            },
            cancellationToken).NoContext();
        return marked;
    }

    private async Task UnmarkRemovingAsync(StoredVolume volume, IEnumerable<SnapshotRecord> marked)
    {
        foreach (SnapshotRecord entry in marked)
        {
            await _pool.SnapshotRecords.UpdateAsync(
                volume.Record.Id,
                entry.Snapshot,
                static record =>
                {
                    record.Removing = false;
                    return Task.CompletedTask;
                },
                CancellationToken.None).NoContext();
        }
    }
}
