using System.Globalization;
using Cairn.Client;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;
using Cairn.Volumes.Snapshots;

namespace Cairn.Volumes;

// This part of the class restores a volume to a snapshot.
public sealed partial class VolumeSnapshots
{
    private const string BeforeRestorePrefix = "before-restore-";

    /// <summary>
    /// Rolls a volume back to a snapshot. The volume must not be in use, because that would corrupt a mounted file system. An interrupted
    /// restore must be restarted, and the volume cannot be opened until then.
    /// </summary>
    /// <param name="volume">The volume's name.</param>
    /// <param name="snapshot">The snapshot to roll back to.</param>
    /// <param name="progress">Receives the number of bytes restored.</param>
    /// <param name="cancellationToken">Interrupts the restore, which must then be restarted.</param>
    /// <returns>A snapshot of the volume from just before the restore, with which the restore can be undone.</returns>
    /// <exception cref="VolumeException">The volume is in use.</exception>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public async Task<VolumeSnapshot> RestoreAsync(
        string volume, string snapshot, IProgress<long>? progress = null, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).NoContext();
        VolumeSnapshot target = await FindAsync(stored, snapshot, cancellationToken).NoContext();
        await using Volume current = new(
            stored.ToInfo(_pool.Name), _pool.GetDataContext(stored), _pool.Cluster.GetLockProvider(stored.Record.Id), _pool.Time,
            isReadOnly: false, static _ => { });
        await current.AcquireLockAsync(_ => _pool.DescribeLockConflict(volume, stored.Record.Id, "restored")).NoContext();
        // Another process may have started restoring the volume before we acquired the lock.
        stored = await _pool.Directory.FindAsync(stored.Record.Id, cancellationToken).NoContext() ?? stored;
        VolumeSnapshot before = await EnsurePreRestoreSnapshotAsync(stored, cancellationToken).NoContext();
        if (target.Id > before.Id)
        {
            throw new VolumeException(
                ErrorCode.VolumeRestoring,
                $"cannot restore snapshot {target}: it was created during a restore and is inconsistent");
        }

        // From here on, no client can open the volume or remove the snapshot. A removal first marks the snapshot and then checks this
        // record.
        await _pool.Directory.UpdateAsync(
            volume, record => SetRestoringSnapshot(record, (ulong)target.Id), cancellationToken).NoContext();
        try
        {
            // A process that has just started writing could not have known about the restore, and takes precedence.
            await _pool.Directory.Pool.RefreshMapAsync(cancellationToken).NoContext();
            _pool.RequireNotInUse(volume, stored.Record.Id, "restored");
            if (await _pool.SnapshotRecords.GetAsync(stored.Record.Id, (ulong)target.Id, cancellationToken).NoContext()
                is { Removing: true })
            {
                throw CreateBeingRemovedException(target);
            }

            await DetachFromScheduleAsync(_pool.GetDataContext(stored), target, cancellationToken).NoContext();
        }
        catch
        {
            await _pool.Directory.UpdateAsync(
                volume, record => SetRestoringSnapshot(record, stored.Record.RestoringSnapshot), CancellationToken.None).NoContext();
            throw;
        }

        await current.Changes.RestoreObjectsAsync(target.Id, progress, cancellationToken).NoContext();
        await RemoveInconsistentSnapshotsAsync(stored, before, cancellationToken).NoContext();
        await _pool.UpdateSizeAsync(
            volume,
            record =>
            {
                SizeHistoryEntry sizes = SizeHistory.GetAtSnapshot(record, (ulong)target.Id);
                (record.Size, record.PreviousSize) = (sizes.Size, sizes.PreviousSize);
                if (record.Parent is { } parent)
                {
                    parent.Size = sizes.ParentSize;
                }

                SetRestoringSnapshot(record, 0);
                record.RestoreCount++;
            },
            cancellationToken).NoContext();
        return before;
    }

    /// <summary>Finds the newest snapshot of a volume that was created at or before a given time.</summary>
    /// <exception cref="VolumeNotFoundException">No snapshot is that old.</exception>
    public async Task<VolumeSnapshot> FindAsync(string volume, DateTimeOffset at, CancellationToken cancellationToken = default)
    {
        IReadOnlyList<VolumeSnapshot> all = await ListAsync(volume, cancellationToken).NoContext();
        return all.LastOrDefault(s => s.Created <= at) ?? throw new VolumeNotFoundException(
            $"volume '{volume}' has no snapshot taken at or before {at.ToLocalTime():yyyy-MM-ddTHH:mm:sszzz}"
            + (all.Count > 0 ? $"; the oldest was created at {all[0].Created.ToLocalTime():yyyy-MM-ddTHH:mm:sszzz}" : ""),
            ErrorCode.SnapshotNotFound);
    }

    /// <summary>Removes the scheduled snapshots that were created during the restore, because they mix old and restored data.</summary>
    private async Task RemoveInconsistentSnapshotsAsync(StoredVolume volume, VolumeSnapshot before, CancellationToken cancellationToken)
    {
        await _pool.Directory.Pool.RefreshMapAsync(cancellationToken).NoContext();
        string[] inconsistent =
        [
            .. _pool.GetSnapshotIds(volume.Record.Id).Where(s => s > (ulong)before.Id)
                .Select(static s => s.ToString(CultureInfo.InvariantCulture)),
        ];
        if (inconsistent.Length > 0)
        {
            await RemoveAsync(volume.Record.Name, inconsistent, cancellationToken).NoContext();
        }
    }

    /// <summary>Creates a snapshot of the volume before it is changed. A restarted restore reuses the first one.</summary>
    private async Task<VolumeSnapshot> EnsurePreRestoreSnapshotAsync(StoredVolume volume, CancellationToken cancellationToken)
    {
        if (volume.Record.RestoringSnapshot > 0
            && (await ListAsync(volume.Record.Name, cancellationToken).NoContext())
                .LastOrDefault(static s => s.Name.StartsWith(BeforeRestorePrefix, StringComparison.Ordinal)) is { } existing)
        {
            return existing;
        }

        string time = _pool.Time.GetLocalNow().ToString("yyyy-MM-dd'T'HH.mm.ss.fff", CultureInfo.InvariantCulture);
        return await CreateAsync(volume.Record.Name, BeforeRestorePrefix + time, cancellationToken).NoContext();
    }

    internal static async Task DetachFromScheduleAsync(PoolContext data, VolumeSnapshot snapshot, CancellationToken cancellationToken)
    {
        try
        {
            await data.AdoptSnapshotAsync(snapshot.Id, cancellationToken).NoContext();
        }
        catch (CommandRefusedException e) when (e.Status == CairnStatus.NotFound)
        {
            throw new VolumeNotFoundException($"snapshot {snapshot} was removed concurrently", ErrorCode.SnapshotNotFound);
        }
    }

    private static void SetRestoringSnapshot(VolumeRecord record, ulong snapshot)
    {
        record.RestoringSnapshot = snapshot;
        record.RequiredFeatures.Remove(StoredVolume.RestoreFeature);
        if (snapshot > 0)
        {
            record.RequiredFeatures.Add(StoredVolume.RestoreFeature);
        }
    }
}
