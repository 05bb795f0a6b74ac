using Cairn.Common;
using Cairn.Maps.Volumes;

namespace Cairn.Volumes;

/// <summary>A removed volume, which can be restored until its retention period expires.</summary>
/// <param name="Volume">
/// The volume's metadata at the time of removal. Once it is being deleted, only its name and ID are known.
/// </param>
/// <param name="Removed">The time of removal, by the monitors' clock.</param>
/// <param name="IsBeingDeleted">Whether its data is being deleted, in which case it can no longer be restored.</param>
public sealed record TrashedVolume(VolumeInfo Volume, DateTimeOffset Removed, bool IsBeingDeleted)
{
    /// <summary>
    /// Whether it stays in the trash until its snapshots are gone. See <see cref="VolumeProvisioning.RemoveAsync"/>.
    /// </summary>
    public bool IsKeptForSnapshots { get; init; }
}

/// <summary>
/// Retains the removed volumes of a pool for a time, so that they can be restored. It is thread-safe.
/// </summary>
public sealed class VolumeTrash
{
    /// <summary>The default retention period of a removed volume.</summary>
    public static readonly TimeSpan DefaultRetention = TimeSpan.FromDays(7);

    private readonly VolumePool _pool;

    internal VolumeTrash(VolumePool pool) => _pool = pool;

    /// <summary>Lists the volumes in the trash, in no particular order.</summary>
    public async Task<IReadOnlyList<TrashedVolume>> ListAsync(CancellationToken cancellationToken = default)
    {
        List<TrashedVolume> all = [];
        VolumeList filter = new() { Trash = true };
        await foreach (VolumeDescription volume in _pool.ListAsync(filter, cancellationToken).NoContext())
        {
            all.Add(ToTrashedVolume(volume));
        }

        return all;
    }

    /// <summary>Restores a volume from the trash.</summary>
    /// <param name="volume">The volume's name, or its ID if several volumes had that name.</param>
    /// <param name="newName">The name for the restored volume, or null to keep the old one.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be restored.</param>
    /// <exception cref="VolumeNotFoundException">The volume is not in the trash.</exception>
    /// <exception cref="VolumeExistsException">Another volume now has this name.</exception>
    public Task<VolumeInfo> RestoreAsync(
        VolumeReference volume,
        string? newName = null,
        CancellationToken cancellationToken = default
    )
    {
        VolumeCommand command = new() { Undelete = new VolumeUndelete { NewName = newName ?? "" } };
        return _pool.ChangeAsync(volume, command, cancellationToken);
    }

    /// <summary>Starts deleting the data of a volume in the trash immediately.</summary>
    /// <exception cref="VolumeNotFoundException">The volume is not in the trash.</exception>
    public Task PurgeAsync(VolumeReference volume, CancellationToken cancellationToken = default) =>
        _pool.SendAsync(volume, new() { Purge = new VolumePurge() }, cancellationToken);

    private TrashedVolume ToTrashedVolume(VolumeDescription volume)
    {
        VolumeInfo info = VolumeInfo.From(_pool.Context, volume);
        DateTimeOffset removed = Timestamp.FromUnixMs(volume.Record.Trash.RemovedUnixMs);
        return new TrashedVolume(info, removed, volume.Purging)
        {
            IsKeptForSnapshots = volume.Record.IsKeptForSnapshots,
        };
    }
}
