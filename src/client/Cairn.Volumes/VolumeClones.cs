using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes;

/// <summary>Creates cloned volumes from snapshots, and flattens them. It is thread-safe.</summary>
public sealed class VolumeClones
{
    private static readonly TimeSpan WriterPollInterval = TimeSpan.FromSeconds(1);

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
    /// <param name="cancellationToken">Stops the copy-up. The next attempt resumes where this one stopped.</param>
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
    /// Stops the copy-up or the wait. The clone's writer or the next attempt continues where this one stopped.
    /// </param>
    /// <exception cref="VolumeException">
    /// Another process has started to write during the copy-up. It completes the flattening in the background.
    /// </exception>
    public async Task FlattenAsync(
        VolumeReference volume,
        IProgress<CopyProgress>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        // The result is null if the clone's writer has done the flattening, so nothing is left to do.
        RunningJob? job = await BeginFlattenOrWaitForWriterAsync(volume, cancellationToken).NoContext();
        if (job is null)
        {
            return;
        }

        await using (job.NoContext())
        {
            // A copy-up copies inherited data from the parent into the clone. A volume without a clone layer has no
            // parent left to copy from.
            CloneLayer? clone = job.Volume.CloneLayer;
            if (clone is not null)
            {
                Flattener flattener = new(job.Volume, clone, _pool.Catalog.Time);
                await flattener.CopyUpForJobAsync(progress, cancellationToken).NoContext();
            }

            await job.FinishAsync(cancellationToken).NoContext();
        }
    }

    private static bool IsBeingFlattenedByWriter(VolumeInfo clone) =>
        clone.Operation == VolumeOperation.Flatten && clone.Users.Any(static user => user.OwnsLock);

    /// <summary>Begins a flatten job in this process, unless the clone has a writer that completes the job.</summary>
    /// <returns>Null if the clone is flat.</returns>
    private async Task<RunningJob?> BeginFlattenOrWaitForWriterAsync(VolumeReference volume, CancellationToken token)
    {
        while (true)
        {
            try
            {
                VolumeCommand begin = new() { BeginJob = new VolumeBeginJob { Kind = VolumeJobKind.Flatten } };
                return await _pool.BeginJobAsync(volume, begin, token).NoContext();
            }
            catch (VolumeException e) when (e.Reason == ErrorCode.VolumeInUse)
            {
                // The clone has a writer, which alone may copy the parent's data into it. It is asked to do so below.
            }

            VolumeInfo clone = await RequestFlattenAndWaitForWriterAsync(volume, token).NoContext();
            if (clone.CloneDepth == 0)
            {
                return null;
            }

            // The writer has left without finishing, so the next iteration tries to begin the job here. The assignment
            // converts the clone to a reference by ID, in case its name is given to another volume.
            volume = clone;
        }
    }

    /// <summary>Has a clone's writer flatten it, and waits until that is done or the clone has no writer.</summary>
    /// <returns>The clone as it is then.</returns>
    private async Task<VolumeInfo> RequestFlattenAndWaitForWriterAsync(VolumeReference volume, CancellationToken token)
    {
        VolumeCommand request = new() { RequestFlatten = new VolumeRequestFlatten() };
        VolumeInfo clone = await _pool.ChangeAsync(volume, request, token).NoContext();
        do
        {
            await Task.Delay(WriterPollInterval, _pool.Catalog.Time, token).NoContext();
            clone = await _pool.GetAsync(clone, token).NoContext();
        } while (IsBeingFlattenedByWriter(clone));

        return clone;
    }
}
