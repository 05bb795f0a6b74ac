using System.Globalization;
using Cairn.Client;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;
using Cairn.Volumes.Snapshots;

namespace Cairn.Volumes;

// This part takes a volume back to what it was.
public sealed partial class VolumeSnapshots
{
    private const string BeforeRestore = "before-restore-";

    /// <summary>
    /// Makes a volume what it was at a snapshot. Nobody may use it meanwhile, since that would corrupt a mounted file system. A restore
    /// that is interrupted must be begun again. Until then nobody can open the volume.
    /// </summary>
    /// <param name="volume">Its name.</param>
    /// <param name="snapshot">The snapshot to go back to.</param>
    /// <param name="progress">Receives how many bytes have been restored.</param>
    /// <param name="cancellationToken">Interrupts the restore, which must then be begun again.</param>
    /// <returns>A snapshot of the volume as it was until now, which is the way back.</returns>
    /// <exception cref="VolumeException">Somebody uses the volume.</exception>
    /// <exception cref="VolumeNotFoundException">There is no such volume, or no such snapshot of it.</exception>
    public async Task<VolumeSnapshot> RestoreAsync(
        string volume, string snapshot, IProgress<long>? progress = null, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false);
        VolumeSnapshot target = await FindAsync(stored, snapshot, cancellationToken).ConfigureAwait(false);
        await using Volume current = new(
            stored.ToInfo(_pool.Name), _pool.DataOf(stored), _pool.Cluster.WritersOf(stored.Record.Id), _pool.Time,
            isReadOnly: false, static _ => { });
        await current.TakeAsync(_ => _pool.FindUse(volume, stored.Record.Id, "restored")).ConfigureAwait(false);
        // Another process may have begun to restore the volume before we took it.
        stored = await _pool.Directory.FindAsync(stored.Record.Id, cancellationToken).ConfigureAwait(false) ?? stored;
        VolumeSnapshot before = await KeepBeforeAsync(stored, cancellationToken).ConfigureAwait(false);
        if (target.Id > before.Id)
        {
            throw new VolumeException(
                ErrorCode.VolumeRestoring,
                $"snapshot {target} was made while the volume was being restored: a part of it is of another time");
        }

        // From here on nobody opens the volume or removes the snapshot. A remover first marks the snapshot, and then looks here.
        await _pool.Directory.ChangeAsync(
            volume, record => MarkRestoring(record, (ulong)target.Id), cancellationToken).ConfigureAwait(false);
        try
        {
            // A process that has just begun to write could not know of the restore, and goes on.
            await _pool.Directory.Pool.RefreshAsync(cancellationToken).ConfigureAwait(false);
            _pool.RequireUnused(volume, stored.Record.Id, "restored");
            if (await _pool.SnapshotRecords.GetAsync(stored.Record.Id, (ulong)target.Id, cancellationToken).ConfigureAwait(false)
                is { Removing: true })
            {
                throw BeingRemoved(target);
            }

            await AdoptAsync(_pool.DataOf(stored), target, cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            await _pool.Directory.ChangeAsync(
                volume, record => MarkRestoring(record, stored.Record.Restoring), CancellationToken.None).ConfigureAwait(false);
            throw;
        }

        await current.Changes.RestoreObjectsAsync(target.Id, progress, cancellationToken).ConfigureAwait(false);
        await RemoveMixturesAsync(stored, before, cancellationToken).ConfigureAwait(false);
        await _pool.ChangeSizeAsync(
            volume,
            record =>
            {
                PastSize then = SizeHistory.At(record, (ulong)target.Id);
                (record.Size, record.SizeBefore) = (then.Size, then.SizeBefore);
                if (record.Parent is { } parent)
                {
                    parent.Size = then.ParentSize;
                }

                MarkRestoring(record, 0);
                record.Restores++;
            },
            cancellationToken).ConfigureAwait(false);
        return before;
    }

    /// <summary>Finds the newest snapshot of a volume that was made at or before a time.</summary>
    /// <exception cref="VolumeNotFoundException">There is none so old.</exception>
    public async Task<VolumeSnapshot> FindAsync(string volume, DateTimeOffset at, CancellationToken cancellationToken = default)
    {
        IReadOnlyList<VolumeSnapshot> all = await ListAsync(volume, cancellationToken).ConfigureAwait(false);
        return all.LastOrDefault(s => s.Created <= at) ?? throw new VolumeNotFoundException(
            $"volume '{volume}' has no snapshot from before {at.ToLocalTime():yyyy-MM-dd HH:mm:ss}"
            + (all.Count > 0 ? $": the oldest is of {all[0].Created.ToLocalTime():yyyy-MM-dd HH:mm:ss}" : ""),
            ErrorCode.SnapshotNotFound);
    }

    /// <summary>Removes the snapshots that the schedule made during the restore. They mix the old data with the restored data.</summary>
    private async Task RemoveMixturesAsync(StoredVolume volume, VolumeSnapshot before, CancellationToken cancellationToken)
    {
        await _pool.Directory.Pool.RefreshAsync(cancellationToken).ConfigureAwait(false);
        string[] mixtures =
        [
            .. _pool.SnapshotsOf(volume.Record.Id).Where(s => s > (ulong)before.Id)
                .Select(static s => s.ToString(CultureInfo.InvariantCulture)),
        ];
        if (mixtures.Length > 0)
        {
            await RemoveAsync(volume.Record.Name, mixtures, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Makes a snapshot of the volume before it changes. A restore that is begun again reuses the first one.</summary>
    private async Task<VolumeSnapshot> KeepBeforeAsync(StoredVolume volume, CancellationToken cancellationToken)
    {
        if (volume.Record.Restoring > 0
            && (await ListAsync(volume.Record.Name, cancellationToken).ConfigureAwait(false))
                .LastOrDefault(static s => s.Name.StartsWith(BeforeRestore, StringComparison.Ordinal)) is { } known)
        {
            return known;
        }

        string time = _pool.Time.GetLocalNow().ToString("yyyy-MM-dd'T'HH.mm.ss.fff", CultureInfo.InvariantCulture);
        return await CreateAsync(volume.Record.Name, BeforeRestore + time, cancellationToken).ConfigureAwait(false);
    }

    internal static async Task AdoptAsync(PoolContext data, VolumeSnapshot snapshot, CancellationToken cancellationToken)
    {
        try
        {
            await data.AdoptSnapshotAsync(snapshot.Id, cancellationToken).ConfigureAwait(false);
        }
        catch (CommandRefusedException e) when (e.Status == CairnStatus.NotFound)
        {
            throw new VolumeNotFoundException($"snapshot {snapshot} was removed a moment ago", ErrorCode.SnapshotNotFound);
        }
    }

    private static void MarkRestoring(VolumeRecord record, ulong snapshot)
    {
        record.Restoring = snapshot;
        record.Needs.Remove(StoredVolume.NeedsRestore);
        if (snapshot > 0)
        {
            record.Needs.Add(StoredVolume.NeedsRestore);
        }
    }
}
