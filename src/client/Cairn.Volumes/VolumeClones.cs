using Cairn.Maps.Volumes;
using Cairn.Volumes.Operations;

namespace Cairn.Volumes;

/// <summary>Creates cloned volumes from snapshots, and flattens them. It is thread-safe.</summary>
public sealed class VolumeClones
{
    private readonly VolumePool _pool;

    internal VolumeClones(VolumePool pool) => _pool = pool;

    /// <summary>
    /// Creates a cloned volume from a snapshot. This is fast regardless of the volume's size. The clone is writable
    /// like any other volume, and data that it shares with the snapshot is stored only once.
    /// </summary>
    /// <remarks>
    /// A clone with more than 8 ancestors is flattened in the background by its writer. One with more than 32 is
    /// flattened before this method returns.
    /// </remarks>
    /// <param name="volume">The volume that has the snapshot.</param>
    /// <param name="snapshot">The snapshot's name or ID.</param>
    /// <param name="newName">The name of the new volume.</param>
    /// <param name="into">The pool for the clone, opened by the same client, or null to use this pool.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be created.</param>
    /// <exception cref="VolumeExistsException">A volume with this name already exists.</exception>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public async Task<VolumeInfo> CreateAsync(
        VolumeReference volume,
        string snapshot,
        string newName,
        VolumePool? into = null,
        CancellationToken cancellationToken = default
    )
    {
        VolumePool destination = into ?? _pool;
        VolumeCommand command = new()
        {
            Volumes = { _pool.GetTarget(volume) },
            Snapshot = snapshot,
            Create = new VolumeCreate(),
        };
        VolumeInfo clone = await destination.ChangeAsync(newName, command, cancellationToken).NoContext();
        return await destination.Clones.LimitDepthAsync(clone, cancellationToken).NoContext();
    }

    /// <summary>
    /// Flattens a new clone if it has more than 32 ancestors, so that its chain of clones never reaches the limit. Call
    /// it after <see cref="VolumeProvisioning.CreateAsync"/>, before the clone is used.
    /// </summary>
    /// <param name="volume">A volume of this pool, as it was created or described.</param>
    /// <param name="cancellationToken">Stops the copy-up. The cluster continues it.</param>
    /// <returns>The volume as it is afterward.</returns>
    public async Task<VolumeInfo> LimitDepthAsync(VolumeInfo volume, CancellationToken cancellationToken = default)
    {
        if (!FlattenPolicy.IsDueAtCreation(volume.CloneDepth))
        {
            return volume;
        }

        await FlattenAsync(volume, progress: null, cancellationToken).NoContext();
        return await _pool.GetAsync(volume, cancellationToken).NoContext();
    }

    /// <summary>
    /// Flattens a cloned volume now, so that it no longer depends on its parent. It can be used in the meantime. If it
    /// has a writer, that process copies the data in the background, and this call waits for it.
    /// </summary>
    /// <param name="volume">The clone.</param>
    /// <param name="progress">Receives the progress, in which each inherited object counts in full.</param>
    /// <param name="cancellationToken">
    /// Stops the copy-up or the wait. The clone's writer or the cluster continues.
    /// </param>
    /// <exception cref="VolumeException">The operation was canceled, or has failed.</exception>
    public async Task FlattenAsync(
        VolumeReference volume,
        IProgress<CopyProgress>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        BegunOperation flatten = await _pool.Operations.BeginFlattenAsync(volume, cancellationToken).NoContext();
        await flatten.RunAsync(progress, cancellationToken).NoContext();
    }
}
