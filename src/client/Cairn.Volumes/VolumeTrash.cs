using Cairn.Client;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;

namespace Cairn.Volumes;

/// <summary>A volume that was removed, and can be restored until its time is over.</summary>
/// <param name="Volume">As it was.</param>
/// <param name="Removed">The time of removal, by the monitors' clock.</param>
/// <param name="IsGoing">Whether its data is being removed, so that it can't be restored any more.</param>
public sealed record TrashedVolume(VolumeInfo Volume, DateTimeOffset Removed, bool IsGoing);

/// <summary>Keeps the removed volumes of a pool for a time, so that they can be restored. It is thread-safe.</summary>
public sealed class VolumeTrash
{
    /// <summary>A removed volume is kept this long by default.</summary>
    public static readonly TimeSpan TrashTime = TimeSpan.FromDays(7);

    private readonly VolumePool _pool;

    internal VolumeTrash(VolumePool pool) => _pool = pool;

    /// <summary>Lists the volumes in the trash, as far as this client has heard.</summary>
    public IReadOnlyList<TrashedVolume> Volumes =>
        [.. _pool.Cluster.Trash.Select(t => new TrashedVolume(t.Volume.ToInfo(_pool.Name), t.Since, t.IsGoing))];

    /// <inheritdoc cref="VolumePool.RemoveAsync"/>
    internal async Task AddAsync(string name, TimeSpan? keep, CancellationToken cancellationToken)
    {
        StoredVolume volume = await _pool.Directory.GetAsync(name, cancellationToken).ConfigureAwait(false);
        await _pool.Clones.RequireNoClonesAsync(volume, cancellationToken).ConfigureAwait(false);
        bool isForGood = keep == TimeSpan.Zero;
        volume = await MoveToTrashAsync(volume, isForGood ? TrashTime : keep ?? TrashTime, cancellationToken).ConfigureAwait(false);
        try
        {
            // A clone may have been made since the first look.
            await _pool.Clones.RequireNoClonesAsync(volume, cancellationToken).ConfigureAwait(false);
        }
        catch (VolumeException)
        {
            await RestoreAsync(volume.Record.Id, cancellationToken: cancellationToken).ConfigureAwait(false);
            throw;
        }

        await (isForGood ? _pool.Cluster.PurgeAsync(volume.Record.Id, cancellationToken) : Task.CompletedTask).ConfigureAwait(false);
        await _pool.Snapshots.ForgetRemovedAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Takes a volume out of the trash.</summary>
    /// <param name="nameOrId">Its name, or, if several had it, its id.</param>
    /// <param name="newName">The name for the restored volume. Null keeps the old one.</param>
    /// <param name="cancellationToken">Ends the wait; it may be restored all the same.</param>
    /// <exception cref="VolumeNotFoundException">There is no such volume in the trash.</exception>
    /// <exception cref="VolumeExistsException">Another volume has the name by now.</exception>
    public async Task<VolumeInfo> RestoreAsync(string nameOrId, string? newName = null, CancellationToken cancellationToken = default)
    {
        VolumeRecord record = FindTrashed(nameOrId).Clone();
        record.Name = newName ?? record.Name;
        VolumeNames.Check(record.Name);
        // The entry comes first. If the name is taken by now, or if we are interrupted, the trash still has the volume.
        if (!(await _pool.Directory.ReadAsync([record.Id], cancellationToken).ConfigureAwait(false)).ContainsKey(record.Id))
        {
            await _pool.Directory.AddAsync(record, cancellationToken).ConfigureAwait(false);
        }

        try
        {
            await _pool.Cluster.RestoreAsync(record.Id, cancellationToken).ConfigureAwait(false);
        }
        catch (CommandRefusedException)
        {
            // The data is being removed, so the entry would promise a volume that is not there.
            await _pool.Directory.TryRemoveAsync(
                await _pool.Directory.GetAsync(record.Name, cancellationToken).ConfigureAwait(false),
                cancellationToken).ConfigureAwait(false);
            throw;
        }

        return StoredVolume.ToInfo(record, _pool.Name);
    }

    /// <summary>Has the data of a volume in the trash removed now.</summary>
    /// <exception cref="VolumeNotFoundException">There is no such volume in the trash.</exception>
    public Task PurgeAsync(string nameOrId, CancellationToken cancellationToken = default) =>
        _pool.Cluster.PurgeAsync(FindTrashed(nameOrId).Id, cancellationToken);

    /// <returns>The volume as it was last.</returns>
    private async Task<StoredVolume> MoveToTrashAsync(StoredVolume volume, TimeSpan keep, CancellationToken cancellationToken)
    {
        string id = volume.Record.Id;
        while (true)
        {
            if (!_pool.Cluster.Trash.Any(t => t.Volume.Record.Id == id)) // Else somebody was interrupted here.
            {
                await _pool.Cluster.TrashAsync(volume, keep, cancellationToken).ConfigureAwait(false);
            }

            if (await _pool.Directory.TryRemoveAsync(volume, cancellationToken).ConfigureAwait(false)
                || await _pool.Directory.FindAsync(id, cancellationToken).ConfigureAwait(false) is not { } changed)
            {
                return volume;
            }

            // The volume was resized or renamed a moment ago. The trash has its older record, and a restore would bring that back.
            await _pool.Cluster.RestoreAsync(id, cancellationToken).ConfigureAwait(false);
            volume = changed;
        }
    }

    private VolumeRecord FindTrashed(string nameOrId)
    {
        VolumeRecord[] found =
            [.. _pool.Cluster.Trash.Select(static t => t.Volume.Record).Where(r => r.Id == nameOrId || r.Name == nameOrId)];
        return found switch
        {
            [var one] => one,
            [] => throw new VolumeNotFoundException($"the trash of pool '{_pool.Name}' has no volume '{nameOrId}'"),
            _ => throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"several volumes in the trash were called '{nameOrId}': "
                + $"name one by its id ({string.Join(", ", found.Select(static r => r.Id))})"),
        };
    }
}
