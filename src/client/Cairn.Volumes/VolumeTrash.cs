using Cairn.Client;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;

namespace Cairn.Volumes;

/// <summary>A removed volume, which can be restored until its retention period expires.</summary>
/// <param name="Volume">The volume's metadata at the time of removal.</param>
/// <param name="Removed">The time of removal, by the monitors' clock.</param>
/// <param name="IsBeingDeleted">Whether its data is being deleted, in which case it can no longer be restored.</param>
public sealed record TrashedVolume(VolumeInfo Volume, DateTimeOffset Removed, bool IsBeingDeleted);

/// <summary>Retains the removed volumes of a pool for a time, so that they can be restored. It is thread-safe.</summary>
public sealed class VolumeTrash
{
    /// <summary>The default retention period of a removed volume.</summary>
    public static readonly TimeSpan DefaultRetention = TimeSpan.FromDays(7);

    private readonly VolumePool _pool;

    internal VolumeTrash(VolumePool pool) => _pool = pool;

    /// <summary>The volumes in the trash, according to this client's map.</summary>
    public IReadOnlyList<TrashedVolume> Volumes =>
        [.. _pool.Cluster.Trash.Select(t => new TrashedVolume(t.Volume.ToInfo(_pool.Name), t.Since, t.IsBeingDeleted))];

    /// <inheritdoc cref="VolumePool.RemoveAsync"/>
    internal async Task AddAsync(string name, TimeSpan? retention, CancellationToken cancellationToken)
    {
        StoredVolume volume = await _pool.Directory.GetAsync(name, cancellationToken).NoContext();
        await _pool.Clones.RequireNoClonesAsync(volume, cancellationToken).NoContext();
        bool isPermanent = retention == TimeSpan.Zero;
        volume = await MoveToTrashAsync(
            volume, isPermanent ? DefaultRetention : retention ?? DefaultRetention, cancellationToken).NoContext();
        try
        {
            // A clone may have been created since the first check.
            await _pool.Clones.RequireNoClonesAsync(volume, cancellationToken).NoContext();
        }
        catch (VolumeException)
        {
            await RestoreAsync(volume.Record.Id, cancellationToken: cancellationToken).NoContext();
            throw;
        }

        await (isPermanent ? _pool.Cluster.PurgeAsync(volume.Record.Id, cancellationToken) : Task.CompletedTask).NoContext();
        await _pool.Snapshots.RemoveOrphanedRecordsAsync(cancellationToken).NoContext();
    }

    /// <summary>Restores a volume from the trash.</summary>
    /// <param name="nameOrId">The volume's name, or its ID if several volumes had that name.</param>
    /// <param name="newName">The name for the restored volume, or null to keep the old one.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be restored.</param>
    /// <exception cref="VolumeNotFoundException">The volume is not in the trash.</exception>
    /// <exception cref="VolumeExistsException">Another volume now has this name.</exception>
    public async Task<VolumeInfo> RestoreAsync(string nameOrId, string? newName = null, CancellationToken cancellationToken = default)
    {
        VolumeRecord record = GetTrashedRecord(nameOrId).Clone();
        record.Name = newName ?? record.Name;
        VolumeNames.Validate(record.Name);
        // Add the directory entry first. If the name is in use or we are interrupted, the volume is still in the trash.
        if (!(await _pool.Directory.ReadAsync([record.Id], cancellationToken).NoContext()).ContainsKey(record.Id))
        {
            await _pool.Directory.AddAsync(record, cancellationToken).NoContext();
        }

        try
        {
            await _pool.Cluster.RestoreAsync(record.Id, cancellationToken).NoContext();
        }
        catch (CommandRefusedException)
        {
            // The data is being deleted, so the entry would refer to a volume that no longer exists.
            await _pool.Directory.TryRemoveAsync(
                await _pool.Directory.GetAsync(record.Name, cancellationToken).NoContext(),
                cancellationToken).NoContext();
            throw;
        }

        return StoredVolume.ToInfo(record, _pool.Name);
    }

    /// <summary>Starts deleting the data of a volume in the trash immediately.</summary>
    /// <exception cref="VolumeNotFoundException">The volume is not in the trash.</exception>
    public Task PurgeAsync(string nameOrId, CancellationToken cancellationToken = default) =>
        _pool.Cluster.PurgeAsync(GetTrashedRecord(nameOrId).Id, cancellationToken);

    /// <returns>The volume's final record.</returns>
    private async Task<StoredVolume> MoveToTrashAsync(StoredVolume volume, TimeSpan retention, CancellationToken cancellationToken)
    {
        string id = volume.Record.Id;
        while (true)
        {
            if (!_pool.Cluster.Trash.Any(t => t.Volume.Record.Id == id)) // Otherwise an earlier removal was interrupted here.
            {
                await _pool.Cluster.MoveToTrashAsync(volume, retention, cancellationToken).NoContext();
            }

            if (await _pool.Directory.TryRemoveAsync(volume, cancellationToken).NoContext()
                || await _pool.Directory.FindAsync(id, cancellationToken).NoContext() is not { } changed)
            {
                return volume;
            }

            // The volume has just been resized or renamed. The trash has its older record, which a restore would bring back.
            await _pool.Cluster.RestoreAsync(id, cancellationToken).NoContext();
            volume = changed;
        }
    }

    private VolumeRecord GetTrashedRecord(string nameOrId)
    {
        VolumeRecord[] found =
            [.. _pool.Cluster.Trash.Select(static t => t.Volume.Record).Where(r => r.Id == nameOrId || r.Name == nameOrId)];
        return found switch
        {
            [var one] => one,
            [] => throw new VolumeNotFoundException($"volume '{nameOrId}' is not in the trash of pool '{_pool.Name}'"),
            _ => throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"multiple volumes in the trash are named '{nameOrId}'; "
                + $"specify one by its ID ({string.Join(", ", found.Select(static r => r.Id))})"),
        };
    }
}
