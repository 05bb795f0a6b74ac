using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Catalog;

/// <summary>
/// A job that the monitors have recorded, with the volume opened and locked for it. Disposing it without
/// <see cref="FinishAsync"/> leaves the job unfinished, exactly as a crash would.
/// </summary>
internal sealed class RunningJob(Volume volume, OpenHandle handle, VolumeJob job) : IAsyncDisposable
{
    public Volume Volume => volume;

    public VolumeJob Job => job;

    /// <summary>Records a job with the monitors, opens its volume, and acquires the exclusive lock.</summary>
    /// <param name="command">A <see cref="VolumeBeginJob"/>, or a <see cref="VolumeCreate"/> for an import.</param>
    public static async Task<RunningJob> BeginAsync(
        VolumePool pool,
        VolumeCommand command,
        CancellationToken cancellationToken
    )
    {
        VolumeJobKind kind = command.BeginJob?.Kind ?? VolumeJobKind.Import;

        // OpenAsync sends the command, which both records the job and opens a handle on the volume.
        Volume volume = await pool.OpenAsync(command, GetMode(kind), cancellationToken).NoContext();
        try
        {
            LockIntent intent = kind == VolumeJobKind.Flatten ? LockIntent.Borrow : LockIntent.TakeOver;
            await volume.AcquireLockAsync(intent).WaitAsync(cancellationToken).NoContext();

            // Acquiring the lock has refreshed the record, which shows whether the job is still the current one.
            OpenHandle handle = volume.RequiredHandle;
            VolumeJob? job = handle.Record.Job;
            if (job is null || job.Kind != kind)
            {
                throw new VolumeException(
                    ErrorCode.VolumeBusy,
                    $"another process has completed or replaced the operation on volume {volume.Info}"
                );
            }

            return new RunningJob(volume, handle, job);
        }
        catch
        {
            await volume.DisposeAsync().NoContext();
            throw;
        }
    }

    /// <summary>
    /// Removes any data beyond the volume's end, and completes the job. All writes must have completed.
    /// </summary>
    public async Task<VolumeReply> FinishAsync(CancellationToken cancellationToken)
    {
        await volume.TrimBeyondEndAsync().ToTask().WaitAsync(cancellationToken).NoContext();
        VolumeReply reply = await volume.FinishJobAsync(job.Kind, cancellationToken).NoContext();
        handle.Catalog.Forget(handle.Number);
        return reply;
    }

    public ValueTask DisposeAsync() => volume.DisposeAsync();

    private static VolumeMode GetMode(VolumeJobKind kind)
    {
        const VolumeMode JobMode = VolumeMode.Write | VolumeMode.Job;
        return kind switch
        {
            // A restore and a shrink only roll back and remove the volume's own objects.
            VolumeJobKind.Restore or VolumeJobKind.Shrink => JobMode | VolumeMode.WithoutParent,
            _ => JobMode,
        };
    }
}
