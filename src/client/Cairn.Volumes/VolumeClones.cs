using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes;

/// <summary>Creates cloned volumes from snapshots, and flattens them. It is thread-safe.</summary>
public sealed class VolumeClones
{
    private readonly VolumePool _pool;

    internal VolumeClones(VolumePool pool) => _pool = pool;

    /// <summary>
    /// Creates a cloned volume from a snapshot. This is fast regardless of the volume's size. The clone is writable
    /// like any other volume, and data that it shares with the snapshot is stored only once. While a client writes to
    /// the clone, it is flattened in the background.
    /// </summary>
    /// <param name="volume">The volume that has the snapshot.</param>
    /// <param name="snapshot">The snapshot's name or ID.</param>
    /// <param name="newName">The name of the new volume.</param>
    /// <param name="into">The pool for the clone, opened by the same client, or null to use this pool.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be created.</param>
    /// <exception cref="VolumeExistsException">A volume with this name already exists.</exception>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public Task<VolumeInfo> CreateAsync(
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
        return destination.ChangeAsync(newName, command, cancellationToken);
    }

    /// <summary>
    /// Flattens a cloned volume now, so that it no longer depends on its parent. It can be read in the meantime. A
    /// process that starts to write to it takes over, and completes the flattening in the background.
    /// </summary>
    /// <param name="volume">The clone.</param>
    /// <param name="progress">Receives the progress, in which each inherited object counts in full.</param>
    /// <param name="cancellationToken">Stops the copy-up. The next attempt resumes where this one stopped.</param>
    /// <exception cref="VolumeException">Another client is writing to the volume.</exception>
    public async Task FlattenAsync(
        VolumeReference volume,
        IProgress<CopyProgress>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        VolumeCommand begin = new() { BeginJob = new VolumeBeginJob { Kind = VolumeJobKind.Flatten } };
        RunningJob job = await _pool.BeginJobAsync(volume, begin, cancellationToken).NoContext();
        await using (job.NoContext())
        {
            CloneLayer? clone = job.Volume.CloneLayer;
            if (clone is not null)
            {
                Flattener flattener = new(job.Volume, clone, _pool.Catalog.Time);
                await flattener.CopyUpForJobAsync(progress, cancellationToken).NoContext();
            }

            await job.FinishAsync(cancellationToken).NoContext();
        }
    }
}
