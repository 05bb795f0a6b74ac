using Cairn.Client;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;
using Cairn.Volumes.Snapshots;

namespace Cairn.Volumes;

/// <summary>Makes volumes that begin as a snapshot of another, and makes them independent. It is thread-safe.</summary>
public sealed class VolumeClones
{
    private const int ObjectsBroughtUpAtOnce = 16;

    private readonly VolumePool _pool;

    internal VolumeClones(VolumePool pool) => _pool = pool;

    /// <summary>
    /// Makes a volume that begins as a snapshot of another. That is quick, whatever its size. The clone can be written like any volume.
    /// What it has in common with the snapshot is stored once. While somebody writes it, it copies what it lacks, and then is independent.
    /// </summary>
    /// <param name="volume">The volume that has the snapshot.</param>
    /// <param name="snapshot">The snapshot's name or number.</param>
    /// <param name="newName">What the new volume is to be called.</param>
    /// <param name="into">The pool for the clone, opened by the same client. Null means this pool.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be created.</param>
    /// <exception cref="VolumeExistsException">There is one of this name.</exception>
    /// <exception cref="VolumeNotFoundException">There is no such volume, or no such snapshot of it.</exception>
    public async Task<VolumeInfo> CreateAsync(
        string volume, string snapshot, string newName, VolumePool? into = null, CancellationToken cancellationToken = default)
    {
        into ??= _pool;
        VolumeNames.Check(newName);
        StoredVolume parent = await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false);
        parent.RequireUnderstood(isAtSnapshot: true);
        VolumeSnapshot origin = await _pool.Snapshots.FindAsync(parent, snapshot, cancellationToken).ConfigureAwait(false);
        PastSize then = SizeHistory.At(parent.Record, (ulong)origin.Id);
        VolumeRecord record = new()
        {
            Id = VolumeNames.NewId(),
            Name = newName,
            Size = then.Size,
            ObjectSize = parent.Record.ObjectSize,
            CreatedUnixMs = _pool.Time.GetUtcNow().ToUnixTimeMilliseconds(),
            Needs = { StoredVolume.NeedsParent },
            Parent = new VolumeParent { Pool = _pool.Id, Id = parent.Record.Id, Snapshot = (ulong)origin.Id, Size = then.Size },
        };
        SnapshotChild child = new() { Pool = into.Id, Id = record.Id };

        // We note that the snapshot is needed, make the clone, and then check both again. A process that removes the snapshot may have
        // found no such clone until then, and may have dropped the note.
        await _pool.SnapshotRecords.ChangeAsync(
            parent.Record.Id,
            (ulong)origin.Id,
            known =>
            {
                known.Children.Add(child);
                return known.Removing ? throw VolumeSnapshots.BeingRemoved(origin) : Task.CompletedTask;
            },
            cancellationToken).ConfigureAwait(false);
        try
        {
            await VolumeSnapshots.AdoptAsync(_pool.DataOf(parent), origin, cancellationToken).ConfigureAwait(false);
            await into.Directory.AddAsync(record, cancellationToken).ConfigureAwait(false);
            await _pool.GetByIdAsync(parent.Record.Id, cancellationToken).ConfigureAwait(false);
            await _pool.SnapshotRecords.ChangeAsync(
                parent.Record.Id,
                (ulong)origin.Id,
                known =>
                {
                    known.ClonesMade++;
                    return known.Removing || !known.Children.Contains(child)
                        ? throw VolumeSnapshots.BeingRemoved(origin)
                        : Task.CompletedTask;
                },
                cancellationToken).ConfigureAwait(false);
        }
        catch (Exception e) when (e is VolumeException or CairnException { MayBeApplied: false })
        {
            await into.Clones.WithdrawAsync(record.Id).ConfigureAwait(false);
            await ForgetChildAsync(record.Parent, child).ConfigureAwait(false);
            throw;
        }

        return StoredVolume.ToInfo(record, into.Name);
    }

    /// <summary>Takes a clone that could not be completed out of the directory. Nobody has been told of it yet.</summary>
    private async Task WithdrawAsync(string id)
    {
        while (await _pool.Directory.FindAsync(id, CancellationToken.None).ConfigureAwait(false) is { } made
            && !await _pool.Directory.TryRemoveAsync(made, CancellationToken.None).ConfigureAwait(false))
        {
            // Somebody has just changed its record.
        }
    }

    /// <summary>
    /// Makes a clone independent of its parent now. Nobody may write it meanwhile. A process that writes a clone makes it independent by
    /// itself.
    /// </summary>
    /// <param name="name">The clone's name.</param>
    /// <param name="progress">Receives how many bytes of the parent the clone has by now.</param>
    /// <param name="cancellationToken">Stops the copying. The next attempt continues from there.</param>
    /// <exception cref="VolumeException">Somebody writes it.</exception>
    public async Task FlattenAsync(string name, IProgress<long>? progress = null, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(name, cancellationToken).ConfigureAwait(false);
        _pool.RequireUnused(name, stored.Record.Id, "made independent now");
        await using Volume volume = await _pool.OpenAsync(name, readOnly: false, cancellationToken).ConfigureAwait(false);
        if (volume.Parent is { } parent)
        {
            await volume.TakeAsync(_ => _pool.FindUse(name, stored.Record.Id, "made independent now")).ConfigureAwait(false);
            await Parallel.ForEachAsync(
                parent.ListAsync(0, long.MaxValue, cancellationToken),
                new ParallelOptions { MaxDegreeOfParallelism = ObjectsBroughtUpAtOnce, CancellationToken = cancellationToken },
                async (number, _) =>
                {
                    await volume.CloneLayer.BringUpAsync(number).ConfigureAwait(false);
                    progress?.Report(volume.Info.ObjectSize);
                }).ConfigureAwait(false);
        }

        await LeaveParentAsync(volume, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>
    /// Finds the snapshot that a clone began as, such as "vms/base@golden". The result is null if the volume is not a clone, or if its
    /// origin can't be found.
    /// </summary>
    public async Task<string?> FindOriginAsync(VolumeInfo clone, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(clone);
        if ((await _pool.Directory.FindAsync(clone.Id, cancellationToken).ConfigureAwait(false))?.Record.Parent is not { } parent)
        {
            return null;
        }

        VolumePool pool = _pool.InPool(parent.Pool);
        return await pool.Directory.FindAsync(parent.Id, cancellationToken).ConfigureAwait(false) is { } volume
            ? $"{await pool.Snapshots.FindAsync(volume, $"{parent.Snapshot}", cancellationToken).ConfigureAwait(false)}"
            : null;
    }

    /// <param name="size">Says how many bytes of the parent show.</param>
    internal async Task<ParentLayer?> OpenParentAsync(VolumeRecord record, ulong size, CancellationToken cancellationToken)
    {
        if (record.Parent is not { } parent || size == 0)
        {
            return null;
        }

        VolumePool pool = _pool.InPool(parent.Pool);
        StoredVolume stored = await pool.Directory.FindAsync(parent.Id, cancellationToken).ConfigureAwait(false)
            ?? throw new VolumeException(
                ErrorCode.DataCorrupt, $"volume '{record.Name}' is a clone, and its parent {parent.Id} is no more in pool '{pool.Name}'");
        VolumeSnapshot snapshot = await pool.Snapshots.FindAsync(stored, $"{parent.Snapshot}", cancellationToken).ConfigureAwait(false);
        return new ParentLayer(await pool.Snapshots.OpenAtAsync(stored, snapshot, cancellationToken).ConfigureAwait(false), (long)size);
    }

    internal async Task<ParentLayer?> OpenParentAtAsync(string id, long snapshot, CancellationToken cancellationToken) =>
        (await _pool.Directory.FindAsync(id, cancellationToken).ConfigureAwait(false))?.Record is { } record
            ? await OpenParentAsync(record, SizeHistory.At(record, (ulong)snapshot).ParentSize, cancellationToken).ConfigureAwait(false)
            : null;

    /// <summary>Records that a clone has its own objects for everything that its parent has.</summary>
    internal async Task LeaveParentAsync(Volume clone, CancellationToken cancellationToken)
    {
        VolumeParent? parent = null;
        VolumeRecord after = await _pool.ChangeSizeAsync(
            clone.Info.Name,
            record =>
            {
                parent = record.Parent?.Clone();
                if (record.Parent is not null)
                {
                    record.Parent.Size = 0;
                }
            },
            cancellationToken).ConfigureAwait(false);
        if (parent is not null && after.Parent is null)
        {
            await ForgetChildAsync(parent, new SnapshotChild { Pool = _pool.Id, Id = after.Id }).ConfigureAwait(false);
        }
    }

    private Task ForgetChildAsync(VolumeParent parent, SnapshotChild child) => _pool.InPool(parent.Pool).SnapshotRecords.ChangeAsync(
        parent.Id,
        parent.Snapshot,
        record =>
        {
            record.Children.Remove(child);
            return Task.CompletedTask;
        },
        CancellationToken.None);

    /// <summary>
    /// Requires that no clone needs a snapshot, and forgets those that no longer do. The cluster may have removed some of them by itself,
    /// when their time in the trash was over.
    /// </summary>
    /// <param name="what">What is to be done to the snapshot, or the volume: "removed".</param>
    /// <exception cref="VolumeException">Others need it.</exception>
    internal async Task RequireNoClonesAsync(StoredVolume volume, SnapshotRecord snapshot, string what, CancellationToken cancellationToken)
    {
        List<string> clones = [];
        foreach (SnapshotChild child in snapshot.Children.ToArray())
        {
            VolumePool pool;
            try
            {
                pool = _pool.InPool(child.Pool);
            }
            catch (PoolNotFoundException)
            {
                snapshot.Children.Remove(child);
                continue;
            }

            StoredVolume? stored = await pool.Directory.FindAsync(child.Id, cancellationToken).ConfigureAwait(false);
            string place = stored is null ? " (in the trash)" : "";
            stored ??= pool.Cluster.Trash.FirstOrDefault(t => t.Volume.Record.Id == child.Id && !t.IsGoing)?.Volume;
            VolumeRecord? clone = stored?.Record.Clone();
            if (clone is not null)
            {
                SizeHistory.Prune(clone, pool.SnapshotsOf(clone.Id));
            }

            if (clone?.Parent is null)
            {
                snapshot.Children.Remove(child);
            }
            else
            {
                clones.Add($"{pool.Name}/{clone.Name}{(clone.Parent.Size == 0 ? " (for its older snapshots)" : place)}");
            }
        }

        if (clones.Count > 0)
        {
            throw new VolumeException(
                ErrorCode.VolumeHasClones,
                $"'{volume.Record.Name}@{(snapshot.Name.Length > 0 ? snapshot.Name : snapshot.Snapshot)}' can't be {what}: "
                + $"{string.Join(", ", clones)} began as it, and need(s) it. 'cairn volume flatten' makes a clone independent; "
                + "the snapshots that it had before have to be removed");
        }
    }

    /// <summary>
    /// Requires that no clone needs a volume. This is checked before its removal, and again once nobody can find it to clone it.
    /// </summary>
    internal async Task RequireNoClonesAsync(StoredVolume volume, CancellationToken cancellationToken)
    {
        foreach (SnapshotRecord snapshot in (await _pool.SnapshotRecords.ListAsync(
            volume.Record.Id, cancellationToken).ConfigureAwait(false)).Values)
        {
            if (snapshot.Children.Count > 0)
            {
                await RequireNoClonesAsync(volume, snapshot, "removed with its volume", cancellationToken).ConfigureAwait(false);
            }
        }
    }
}
