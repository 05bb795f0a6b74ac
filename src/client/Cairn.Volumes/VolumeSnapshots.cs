using System.Globalization;
using Cairn.Client;
using Cairn.Messaging;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;
using Cairn.Volumes.Snapshots;

namespace Cairn.Volumes;

/// <summary>Makes, finds, opens, restores and removes the snapshots of a pool's volumes. It is thread-safe.</summary>
/// <remarks>A call takes either the name of a snapshot or its number.</remarks>
public sealed partial class VolumeSnapshots
{
    private const int RemovedAtATime = 32;

    private static readonly TimeSpan s_answerMax = TimeSpan.FromSeconds(5);

    private readonly VolumePool _pool;

    internal VolumeSnapshots(VolumePool pool) => _pool = pool;

    /// <summary>Takes snapshots of several volumes at one instant. If several hosts write them, these wait for some milliseconds.</summary>
    /// <param name="volumes">Pools of one client, and names of volumes there: at most 1,000.</param>
    /// <param name="name">The snapshots' name: letters, digits, '-', '_', '.', '+' and ':'. With null, they have only their number.</param>
    /// <param name="cancellationToken">Ends the wait; they may be made all the same.</param>
    /// <returns>
    /// The snapshots, in the order of the volumes. They contain every write that was answered before the call. If they contain a write,
    /// they also contain every write that was answered before it was sent, on whichever host.
    /// </returns>
    /// <exception cref="VolumeNotFoundException">There is no such volume. No snapshot was made.</exception>
    /// <exception cref="VolumeExistsException">A volume has a snapshot of this name.</exception>
    public static async Task<IReadOnlyList<VolumeSnapshot>> CreateTogetherAsync(
        IReadOnlyList<(VolumePool Pool, string Volume)> volumes, string? name = null, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfZero(volumes.Count);
        if (name is not null)
        {
            VolumeNames.CheckSnapshot(name);
        }

        List<(VolumePool Pool, StoredVolume Volume)> all = [];
        foreach ((VolumePool pool, string volume) in volumes.Distinct())
        {
            StoredVolume stored = await pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false);
            if (stored.Record.Restoring > 0 && name?.StartsWith(BeforeRestore, StringComparison.Ordinal) != true)
            {
                throw new VolumeException(
                    ErrorCode.VolumeRestoring, $"volume '{volume}' is being restored: until that is done, a part of it is of another time");
            }

            await pool.Snapshots.RequireFreeAsync(stored, name, cancellationToken).ConfigureAwait(false);
            all.Add((pool, stored));
        }

        SnapshotInfo made = await all[0].Pool.Directory.Pool.CreateSnapshotAsync(
            [.. all.Select(static v => v.Pool.DataOf(v.Volume))], cancellationToken).ConfigureAwait(false);
        await Task.WhenAll(
            all.DistinctBy(static v => v.Pool.Id).Select(v => v.Pool.Snapshots.WhenAllKnowAsync(v.Volume, cancellationToken)))
            .ConfigureAwait(false);
        foreach ((VolumePool pool, StoredVolume volume) in all)
        {
            if (name is not null
                && !await pool.SnapshotRecords.TryNameAsync(
                    volume.Record.Id, (ulong)made.Id, name, cancellationToken).ConfigureAwait(false))
            {
                throw new VolumeExistsException(
                    $"somebody has just made another snapshot '{name}' of volume '{volume.Record.Name}': this one is there as {made.Id}",
                    ErrorCode.SnapshotExists);
            }
        }

        return [.. all.Select(v => v.Pool.Snapshots.Describe(v.Volume, made, new SnapshotRecord { Name = name ?? "" }))];
    }

    /// <summary>Keeps a volume as it is.</summary>
    /// <inheritdoc cref="CreateTogetherAsync" path="/exception"/>
    public async Task<VolumeSnapshot> CreateAsync(
        string volume, string? name = null, CancellationToken cancellationToken = default) =>
        (await CreateTogetherAsync([(_pool, volume)], name, cancellationToken).ConfigureAwait(false))[0];

    /// <summary>Lists the snapshots of a volume, oldest first.</summary>
    /// <exception cref="VolumeNotFoundException">There is no such volume.</exception>
    public async Task<IReadOnlyList<VolumeSnapshot>> ListAsync(string volume, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false);
        await _pool.Directory.Pool.RefreshAsync(cancellationToken).ConfigureAwait(false);
        IReadOnlyDictionary<ulong, SnapshotRecord> records = await _pool.SnapshotRecords.ListAsync(
            stored.Record.Id, cancellationToken).ConfigureAwait(false);
        return [.. _pool.DataOf(stored).GetSnapshots().Select(s => Describe(stored, s, records.GetValueOrDefault((ulong)s.Id)))];
    }

    /// <summary>Finds a snapshot of a volume.</summary>
    /// <exception cref="VolumeNotFoundException">There is no such volume, or no such snapshot of it.</exception>
    public async Task<VolumeSnapshot> GetAsync(string volume, string snapshot, CancellationToken cancellationToken = default) =>
        await FindAsync(
            await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false),
            snapshot, cancellationToken).ConfigureAwait(false);

    /// <summary>Opens a volume as it was, to read it.</summary>
    /// <inheritdoc cref="GetAsync" path="/exception"/>
    public async Task<Volume> OpenAsync(string volume, string snapshot, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false);
        VolumeSnapshot found = await FindAsync(stored, snapshot, cancellationToken).ConfigureAwait(false);
        return await OpenAtAsync(stored, found, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Removes snapshots. It returns at once; the cluster frees in the background what nothing else shows.</summary>
    /// <param name="volume">The volume's name.</param>
    /// <param name="snapshots">The snapshots to remove. If one can't be removed, none is.</param>
    /// <param name="cancellationToken">Ends the wait; they may be removed all the same.</param>
    /// <exception cref="VolumeException">Clones need one of them.</exception>
    /// <exception cref="VolumeNotFoundException">There is no such volume, or no such snapshot of it.</exception>
    public async Task RemoveAsync(
        string volume, IReadOnlyCollection<string> snapshots, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false);
        List<VolumeSnapshot> all = [];
        foreach (string snapshot in snapshots)
        {
            all.Add(await FindAsync(stored, snapshot, cancellationToken).ConfigureAwait(false));
        }

        List<SnapshotRecord> going = [];
        bool isSent = false;
        try
        {
            // Nobody can begin to need them from then on.
            await Parallel.ForEachAsync(
                all,
                new ParallelOptions { MaxDegreeOfParallelism = RemovedAtATime, CancellationToken = cancellationToken },
                async (snapshot, _) =>
                {
                    // This must not be cancelled when another snapshot can't be removed. Nobody would know then whether this one is marked.
                    SnapshotRecord marked = await MarkAsync(stored, snapshot, cancellationToken).ConfigureAwait(false);
                    lock (going)
                    {
                        going.Add(marked);
                    }
                }).ConfigureAwait(false);
            StoredVolume now = await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false);
            if (now.Record.Restoring > 0 && all.Any(s => (ulong)s.Id == now.Record.Restoring))
            {
                throw new VolumeException(
                    ErrorCode.VolumeRestoring, $"volume '{volume}' is being restored to snapshot {now.Record.Restoring}");
            }

            isSent = true;
            await _pool.DataOf(stored).RemoveSnapshotsAsync(all.Select(static s => s.Id), cancellationToken).ConfigureAwait(false);
        }
        catch (Exception e) when (!isSent || e is CairnException { IsTransient: false })
        {
            // If no answer came, the snapshots may still go, so they stay marked. Removing them again finishes the job.
            await UnmarkAsync(stored, going).ConfigureAwait(false);
            throw;
        }

        await _pool.SnapshotRecords.ForgetAsync(stored.Record.Id, going, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Returns the rules by which the monitors make and remove snapshots of a volume. No client has to run for that.</summary>
    /// <exception cref="VolumeNotFoundException">There is no such volume.</exception>
    public async Task<IReadOnlyList<SnapshotRule>> GetRulesAsync(string volume, CancellationToken cancellationToken = default) =>
        _pool.DataOf(await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false)).GetSnapshotRules();

    /// <inheritdoc cref="PoolContext.SetSnapshotRulesAsync"/>
    /// <param name="volume">The volume's name.</param>
    /// <exception cref="VolumeNotFoundException">There is no such volume.</exception>
    public async Task SetRulesAsync(
        string volume, IEnumerable<SnapshotRule> rules, CancellationToken cancellationToken = default) =>
        await _pool.DataOf(await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false))
            .SetSnapshotRulesAsync(rules, cancellationToken).ConfigureAwait(false);

    /// <summary>
    /// Waits until every primary of the pool knows the newest snapshot, so that no write that begins later is in it. A PG that does not
    /// answer can't be written either. It knows the snapshot by the time it can.
    /// </summary>
    private async Task WhenAllKnowAsync(StoredVolume volume, CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(s_answerMax, _pool.Time, cancellationToken);
        try
        {
            await _pool.DataOf(volume).FindObjectsAsync([], limit.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            // The snapshot is made all the same.
        }
    }

    internal async Task<Volume> OpenAtAsync(StoredVolume stored, VolumeSnapshot snapshot, CancellationToken cancellationToken)
    {
        stored.RequireUnderstood(isAtSnapshot: true);
        PoolContext data = _pool.DataOf(stored).AtSnapshot(snapshot.Id);
        return new Volume(snapshot.Volume, data, new SnapshotReaders(data), _pool.Time, isReadOnly: true, static _ => { })
        {
            Parent = await _pool.Clones.OpenParentAsync(
                stored.Record, SizeHistory.At(stored.Record, (ulong)snapshot.Id).ParentSize, cancellationToken).ConfigureAwait(false),
            ParentAt = stored.Record.Parent is null ? null : (earlier, ct) => _pool.Clones.OpenParentAtAsync(stored.Record.Id, earlier, ct),
        };
    }

    internal async Task<VolumeSnapshot> FindAsync(StoredVolume volume, string snapshot, CancellationToken cancellationToken)
    {
        ulong? id = ulong.TryParse(snapshot, NumberStyles.None, CultureInfo.InvariantCulture, out ulong number)
            ? number
            : await _pool.SnapshotRecords.FindAsync(volume.Record.Id, snapshot, cancellationToken).ConfigureAwait(false);
        SnapshotInfo? found = Look();
        if (found is null)
        {
            // It may have been made a moment ago, elsewhere.
            await _pool.Directory.Pool.RefreshAsync(cancellationToken).ConfigureAwait(false);
            found = Look();
        }

        return found is null
            ? throw new VolumeNotFoundException($"volume '{volume.Record.Name}' has no snapshot '{snapshot}'", ErrorCode.SnapshotNotFound)
            : Describe(
                volume,
                found,
                await _pool.SnapshotRecords.GetAsync(volume.Record.Id, (ulong)found.Id, cancellationToken).ConfigureAwait(false));

        SnapshotInfo? Look() => id is null ? null : _pool.DataOf(volume).GetSnapshots().FirstOrDefault(s => (ulong)s.Id == id);
    }

    private async Task RequireFreeAsync(StoredVolume volume, string? name, CancellationToken cancellationToken)
    {
        if (name is null || await _pool.SnapshotRecords.FindAsync(volume.Record.Id, name, cancellationToken).ConfigureAwait(false)
            is not { } taken)
        {
            return;
        }

        await _pool.Directory.Pool.RefreshAsync(cancellationToken).ConfigureAwait(false);
        if (_pool.SnapshotsOf(volume.Record.Id).Contains(taken))
        {
            throw new VolumeExistsException($"volume '{volume.Record.Name}' has a snapshot '{name}' already", ErrorCode.SnapshotExists);
        }

        // An earlier removal of that snapshot was interrupted, and left its name behind.
        await _pool.SnapshotRecords.ForgetAsync(
            volume.Record.Id, [new SnapshotRecord { Snapshot = taken, Name = name }], cancellationToken).ConfigureAwait(false);
    }

    private VolumeSnapshot Describe(StoredVolume volume, SnapshotInfo snapshot, SnapshotRecord? record)
    {
        PastSize then = SizeHistory.At(volume.Record, (ulong)snapshot.Id);
        VolumeSnapshot described = new()
        {
            Id = snapshot.Id,
            Name = record?.Name ?? "",
            Created = snapshot.Created,
            Clones = record?.Children.Count ?? 0,
            IsScheduled = _pool.DataOf(volume).IsScheduled(snapshot.Id),
            Volume = volume.ToInfo(_pool.Name),
        };
        return described with
        {
            Volume = described.Volume with
            {
                Size = (long)then.Size, Reach = (long)Math.Max(then.Size, then.SizeBefore), Snapshot = described.Label,
            },
        };
    }

    /// <summary>
    /// Forgets the snapshot records of volumes that are gone. The cluster removes a volume whose time in the trash is over, but it does not
    /// know about these records.
    /// </summary>
    internal async Task ForgetRemovedAsync(CancellationToken cancellationToken)
    {
        await foreach (string id in _pool.SnapshotRecords.ListVolumesAsync(cancellationToken).ConfigureAwait(false))
        {
            if (!_pool.Cluster.Trash.Any(t => t.Volume.Record.Id == id && !t.IsGoing)
                && await _pool.Directory.FindAsync(id, cancellationToken).ConfigureAwait(false) is null)
            {
                IReadOnlyDictionary<ulong, SnapshotRecord> all =
                    await _pool.SnapshotRecords.ListAsync(id, cancellationToken).ConfigureAwait(false);
                await _pool.SnapshotRecords.ForgetAsync(id, all.Values, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    internal static VolumeException BeingRemoved(VolumeSnapshot snapshot) => new(
        ErrorCode.SnapshotRemoving,
        $"snapshot {snapshot} is being removed. If nobody does it any more, 'cairn volume snapshot rm' brings it to its end");

    /// <summary>Marks a snapshot, so that nothing new can come to depend on it.</summary>
    private async Task<SnapshotRecord> MarkAsync(StoredVolume volume, VolumeSnapshot snapshot, CancellationToken cancellationToken)
    {
        SnapshotRecord marked = new();
        await _pool.SnapshotRecords.ChangeAsync(
            volume.Record.Id,
            (ulong)snapshot.Id,
            async record =>
            {
                await _pool.Clones.RequireNoClonesAsync(volume, record, "removed", cancellationToken).ConfigureAwait(false);
                record.Removing = true;
                marked = record;
            },
            cancellationToken).ConfigureAwait(false);
        return marked;
    }

    private async Task UnmarkAsync(StoredVolume volume, IEnumerable<SnapshotRecord> marked)
    {
        foreach (SnapshotRecord one in marked)
        {
            await _pool.SnapshotRecords.ChangeAsync(
                volume.Record.Id,
                one.Snapshot,
                static record =>
                {
                    record.Removing = false;
                    return Task.CompletedTask;
                },
                CancellationToken.None).ConfigureAwait(false);
        }
    }
}
