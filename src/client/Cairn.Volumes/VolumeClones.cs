using Cairn.Client;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;
using Cairn.Volumes.Snapshots;

namespace Cairn.Volumes;

/// <summary>Creates cloned volumes from snapshots, and flattens them. It is thread-safe.</summary>
public sealed class VolumeClones
{
    private const int CopyUpConcurrency = 16;

    private readonly VolumePool _pool;

    internal VolumeClones(VolumePool pool) => _pool = pool;

    /// <summary>
    /// Creates a cloned volume from a snapshot. This is fast regardless of the volume's size. The clone is writable like any other volume,
    /// and data that it shares with the snapshot is stored only once. While a client writes to the clone, it is flattened in the
    /// background.
    /// </summary>
    /// <param name="volume">The volume that has the snapshot.</param>
    /// <param name="snapshot">The snapshot's name or ID.</param>
    /// <param name="newName">The name of the new volume.</param>
    /// <param name="into">The pool for the clone, opened by the same client, or null to use this pool.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be created.</param>
    /// <exception cref="VolumeExistsException">A volume with this name already exists.</exception>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public async Task<VolumeInfo> CreateAsync(
        string volume, string snapshot, string newName, VolumePool? into = null, CancellationToken cancellationToken = default)
    {
        into ??= _pool;
        VolumeNames.Validate(newName);
        StoredVolume parent = await _pool.Directory.GetAsync(volume, cancellationToken).NoContext();
        parent.EnsureUsable(isAtSnapshot: true);
        VolumeSnapshot origin = await _pool.Snapshots.FindAsync(parent, snapshot, cancellationToken).NoContext();
        SizeHistoryEntry sizes = SizeHistory.GetAtSnapshot(parent.Record, (ulong)origin.Id);
        VolumeRecord record = new()
        {
            Id = VolumeNames.NewId(),
            Name = newName,
            Size = sizes.Size,
            ObjectSize = parent.Record.ObjectSize,
            CreatedUnixMs = _pool.Time.GetUtcNow().ToUnixTimeMilliseconds(),
            RequiredFeatures = { StoredVolume.ParentFeature },
            Parent = new VolumeParent { Pool = _pool.Id, Id = parent.Record.Id, Snapshot = (ulong)origin.Id, Size = sizes.Size },
        };
        SnapshotChild child = new() { Pool = into.Id, Id = record.Id };

        // Register the child on the snapshot, create the clone, and then check both again. Until the clone exists, a process that is
        // removing the snapshot may not find it and may drop the registration.
        await _pool.SnapshotRecords.UpdateAsync(
            parent.Record.Id,
            (ulong)origin.Id,
            snapshotRecord =>
            {
                snapshotRecord.Children.Add(child);
                return snapshotRecord.Removing ? throw VolumeSnapshots.CreateBeingRemovedException(origin) : Task.CompletedTask;
            },
            cancellationToken).NoContext();
        try
        {
            await VolumeSnapshots.DetachFromScheduleAsync(_pool.GetDataContext(parent), origin, cancellationToken).NoContext();
            await into.Directory.AddAsync(record, cancellationToken).NoContext();
            await _pool.GetByIdAsync(parent.Record.Id, cancellationToken).NoContext();
            await _pool.SnapshotRecords.UpdateAsync(
                parent.Record.Id,
                (ulong)origin.Id,
                snapshotRecord =>
                {
                    snapshotRecord.CloneCount++;
                    return snapshotRecord.Removing || !snapshotRecord.Children.Contains(child)
                        ? throw VolumeSnapshots.CreateBeingRemovedException(origin)
                        : Task.CompletedTask;
                },
                cancellationToken).NoContext();
        }
        catch (Exception e) when (e is VolumeException or CairnException { MayBeApplied: false })
        {
            await into.Clones.RemoveIncompleteCloneAsync(record.Id).NoContext();
            await RemoveChildAsync(record.Parent, child).NoContext();
            throw;
        }

        return StoredVolume.ToInfo(record, into.Name);
    }

    /// <summary>Removes an incomplete clone from the directory. Its creation has not been reported to the caller yet.</summary>
    private async Task RemoveIncompleteCloneAsync(string id)
    {
        while (await _pool.Directory.FindAsync(id, CancellationToken.None).NoContext() is { } created
            && !await _pool.Directory.TryRemoveAsync(created, CancellationToken.None).NoContext())
        {
            // Another client has just changed its record; retry.
        }
    }

    /// <summary>
    /// Flattens a cloned volume now, so that it no longer depends on its parent. No other client may write to it in the meantime. A process
    /// that writes to a clone flattens it automatically.
    /// </summary>
    /// <param name="name">The clone's name.</param>
    /// <param name="progress">Receives the number of bytes copied from the parent.</param>
    /// <param name="cancellationToken">Stops the copy-up. The next attempt resumes where this one stopped.</param>
    /// <exception cref="VolumeException">Another client is writing to the volume.</exception>
    public async Task FlattenAsync(string name, IProgress<long>? progress = null, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(name, cancellationToken).NoContext();
        _pool.RequireNotInUse(name, stored.Record.Id, "flattened");
        await using Volume volume = await _pool.OpenAsync(name, readOnly: false, cancellationToken).NoContext();
        if (volume.Parent is { } parent)
        {
            await volume.AcquireLockAsync(_ => _pool.DescribeLockConflict(name, stored.Record.Id, "flattened")).NoContext();
            await Parallel.ForEachAsync(
                parent.ListObjectsAsync(0, long.MaxValue, cancellationToken),
                new ParallelOptions { MaxDegreeOfParallelism = CopyUpConcurrency, CancellationToken = cancellationToken },
                async (number, _) =>
                {
                    await volume.CloneLayer.CopyUpAsync(number).NoContext();
                    progress?.Report(volume.Info.ObjectSize);
                }).NoContext();
        }

        await DetachParentAsync(volume, cancellationToken).NoContext();
    }

    /// <summary>
    /// Finds the parent snapshot of a cloned volume, such as "vms/base@golden". Returns null if the volume is not a clone or its parent
    /// cannot be found.
    /// </summary>
    public async Task<string?> FindOriginAsync(VolumeInfo clone, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(clone);
        if ((await _pool.Directory.FindAsync(clone.Id, cancellationToken).NoContext())?.Record.Parent is not { } parent)
        {
            return null;
        }

        VolumePool pool = _pool.OpenPoolById(parent.Pool);
        return await pool.Directory.FindAsync(parent.Id, cancellationToken).NoContext() is { } volume
            ? $"{await pool.Snapshots.FindAsync(volume, $"{parent.Snapshot}", cancellationToken).NoContext()}"
            : null;
    }

    /// <param name="size">The parent overlap in bytes.</param>
    internal async Task<ParentLayer?> OpenParentAsync(VolumeRecord record, ulong size, CancellationToken cancellationToken)
    {
        if (record.Parent is not { } parent || size == 0)
        {
            return null;
        }

        VolumePool pool = _pool.OpenPoolById(parent.Pool);
        StoredVolume stored = await pool.Directory.FindAsync(parent.Id, cancellationToken).NoContext()
            ?? throw new VolumeException(
                ErrorCode.DataCorrupt,
                $"the parent of cloned volume '{record.Name}' (ID {parent.Id}) no longer exists in pool '{pool.Name}'");
        VolumeSnapshot snapshot = await pool.Snapshots.FindAsync(stored, $"{parent.Snapshot}", cancellationToken).NoContext();
        return new ParentLayer(
            await pool.Snapshots.OpenAtSnapshotAsync(stored, snapshot, cancellationToken).NoContext(), (long)size);
    }

    internal async Task<ParentLayer?> OpenParentAtSnapshotAsync(string id, long snapshot, CancellationToken cancellationToken) =>
        (await _pool.Directory.FindAsync(id, cancellationToken).NoContext())?.Record is { } record
            ? await OpenParentAsync(
                record, SizeHistory.GetAtSnapshot(record, (ulong)snapshot).ParentSize, cancellationToken).NoContext()
            : null;

    /// <summary>Records that a clone has been flattened and no longer needs its parent's data.</summary>
    internal async Task DetachParentAsync(Volume clone, CancellationToken cancellationToken)
    {
        VolumeParent? parent = null;
        VolumeRecord after = await _pool.UpdateSizeAsync(
            clone.Info.Name,
            record =>
            {
                parent = record.Parent?.Clone();
                if (record.Parent is not null)
                {
                    record.Parent.Size = 0;
                }
            },
            cancellationToken).NoContext();
        if (parent is not null && after.Parent is null)
        {
            await RemoveChildAsync(parent, new SnapshotChild { Pool = _pool.Id, Id = after.Id }).NoContext();
        }
    }

    private Task RemoveChildAsync(VolumeParent parent, SnapshotChild child) => _pool.OpenPoolById(parent.Pool).SnapshotRecords.UpdateAsync(
        parent.Id,
        parent.Snapshot,
        record =>
        {
            record.Children.Remove(child);
            return Task.CompletedTask;
        },
        CancellationToken.None);

    /// <summary>
    /// Throws if any clone depends on a snapshot, and unregisters the children that no longer do. The cluster may have purged some of them
    /// automatically when their time in the trash expired.
    /// </summary>
    /// <param name="action">The action on the snapshot or volume, for the error message, such as "removed".</param>
    /// <exception cref="VolumeException">Cloned volumes depend on the snapshot.</exception>
    internal async Task RequireNoClonesAsync(
        StoredVolume volume, SnapshotRecord snapshot, string action, CancellationToken cancellationToken)
    {
        List<string> clones = [];
        foreach (SnapshotChild child in snapshot.Children.ToArray())
        {
            VolumePool pool;
            try
            {
                pool = _pool.OpenPoolById(child.Pool);
            }
            catch (PoolNotFoundException)
            {
                snapshot.Children.Remove(child);
                continue;
            }

            StoredVolume? stored = await pool.Directory.FindAsync(child.Id, cancellationToken).NoContext();
            string trashSuffix = stored is null ? " (in the trash)" : "";
            stored ??= pool.Cluster.Trash.FirstOrDefault(t => t.Volume.Record.Id == child.Id && !t.IsBeingDeleted)?.Volume;
            VolumeRecord? clone = stored?.Record.Clone();
            if (clone is not null)
            {
                SizeHistory.Prune(clone, pool.GetSnapshotIds(clone.Id));
            }

            if (clone?.Parent is null)
            {
                snapshot.Children.Remove(child);
            }
            else
            {
                clones.Add($"{pool.Name}/{clone.Name}{(clone.Parent.Size == 0 ? " (through its older snapshots)" : trashSuffix)}");
            }
        }

        if (clones.Count > 0)
        {
            throw new VolumeException(
                ErrorCode.VolumeHasClones,
                $"snapshot '{volume.Record.Name}@{(snapshot.Name.Length > 0 ? snapshot.Name : snapshot.Snapshot)}' cannot be {action} "
                + $"because cloned volumes depend on it: {string.Join(", ", clones)}. Flatten them with 'cairn volume flatten', "
                + "and remove any snapshots of them that were taken before they were flattened");
        }
    }

    /// <summary>
    /// Throws if any clone depends on a volume. This is checked before the volume is removed, and again once it can no longer be found and
    /// cloned.
    /// </summary>
    internal async Task RequireNoClonesAsync(StoredVolume volume, CancellationToken cancellationToken)
    {
        foreach (SnapshotRecord snapshot in (await _pool.SnapshotRecords.ListAsync(
            volume.Record.Id, cancellationToken).NoContext()).Values)
        {
            if (snapshot.Children.Count > 0)
            {
                await RequireNoClonesAsync(volume, snapshot, "removed with its volume", cancellationToken).NoContext();
            }
        }
    }
}
