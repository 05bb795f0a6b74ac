using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Operations;

/// <summary>
/// Begins and continues the operations that need nothing outside the cluster: restore, shrink, flatten, copy and move.
/// Their first attempt, in the caller's process, and any later one, in a worker, run the same code.
/// </summary>
internal sealed class VolumeOperations(VolumePool pool)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    /// <summary>Whether <see cref="ContinueAsync"/> can run an operation.</summary>
    public static bool CanContinue(OperationRecord operation) =>
        operation.Undoing
        || operation.Kind
            is OperationKind.Restore
                or OperationKind.Shrink
                or OperationKind.Flatten
                or OperationKind.Copy
                or OperationKind.Move;

    /// <summary>Runs an operation that this client has claimed from its checkpoint, and records the result.</summary>
    public static Task ContinueAsync(
        CairnClient client,
        OperationRecord operation,
        OperationRun run,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        // This outer call records the errors that occur before the job has been opened.
        run.ClassifyError = RunningJob.ClassifyError;
        return run.RunAsync(OpenAndRunAsync, token);

        async Task OpenAndRunAsync(CancellationToken stopping)
        {
            OperationRequest request = operation.Request;
            VolumePool target = VolumePool.Open(client, request.Volume.Pool);
            RunningJob job = await RunningJob.ContinueAsync(target, request.Volume, run, stopping).NoContext();
            Task<VolumeReply> work = job.Job.Kind switch
            {
                VolumeJobKind.Restore => RestoreAsync(job, progress, token),
                VolumeJobKind.Shrink => ShrinkAsync(job, token),
                VolumeJobKind.Flatten => FlattenAsync(job, progress, token),
                _ when operation.Kind == OperationKind.Move => VolumeMover.ContinueAsync(target, job, request, token),
                _ => ContinueCopyAsync(client, job, request.Source, token),
            };
            await work.NoContext();
        }
    }

    /// <summary>Copies a source into a new volume, and completes its job.</summary>
    /// <param name="source">The content from <see cref="RunningJob.StartOffset"/> on. It must be immutable.</param>
    public static async Task<VolumeReply> FillAsync(
        RunningJob job,
        ExtentSource source,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        CopyEngine engine = new(new OperationProgress(job.Run, progress) { SetsCheckpoints = true });
        await engine.RunAsync(source, new VolumeSink(job.Volume), token).NoContext();
        return await job.FinishAsync(token).NoContext();
    }

    /// <summary>Opens a snapshot for an attempt. It may be a hidden one that the operation's checkpoint names.</summary>
    public Task<Volume> OpenSnapshotAsync(string volumeId, ulong snapshot, OperationRun run, CancellationToken token)
    {
        VolumeCommand open = new()
        {
            Volumes =
            {
                new VolumeTarget { Pool = pool.Context.PoolId, Id = volumeId },
            },
            Snapshot = $"{snapshot}",
            Attempt = run.Attempt,
            Open = new VolumeOpen(),
        };
        return pool.OpenAsync(open, VolumeMode.Read, token);
    }

    /// <inheritdoc cref="VolumeSnapshots.RestoreAsync"/>
    public async Task<BegunOperation> BeginRestoreAsync(
        VolumeReference volume,
        string snapshot,
        bool force,
        CancellationToken token
    )
    {
        VolumeBeginJob restore = new() { Kind = VolumeJobKind.Restore };
        VolumeCommand begin = new()
        {
            BeginJob = restore,
            Snapshot = snapshot,
            Force = force,
        };
        RunningJob job = await pool.BeginJobAsync(volume, begin, token).NoContext();
        return new BegunOperation(job.Run.Id, job, (progress, stopping) => RestoreAsync(job, progress, stopping));
    }

    /// <summary>Reduces the size to at most <paramref name="size"/>. The work removes the data beyond the end.</summary>
    public async Task<BegunOperation> BeginShrinkAsync(
        VolumeReference volume,
        ulong size,
        bool force,
        CancellationToken token
    )
    {
        VolumeBeginJob shrink = new() { Kind = VolumeJobKind.Shrink, Size = size };
        VolumeCommand begin = new() { BeginJob = shrink, Force = force };
        RunningJob job = await pool.BeginJobAsync(volume, begin, token).NoContext();
        return new BegunOperation(job.Run.Id, job, (_, stopping) => ShrinkAsync(job, stopping));
    }

    /// <summary>Begins to flatten a clone. If another process does the copying, the work only waits for it.</summary>
    public async Task<BegunOperation> BeginFlattenAsync(VolumeReference volume, CancellationToken token)
    {
        RunningJob? job = null;
        ulong id;
        try
        {
            VolumeCommand begin = new() { BeginJob = new VolumeBeginJob { Kind = VolumeJobKind.Flatten } };
            job = await pool.BeginJobAsync(volume, begin, token).NoContext();
            id = job.Run.Id;
        }
        catch (VolumeException e) when (e.Reason is ErrorCode.VolumeInUse or ErrorCode.VolumeBusy)
        {
            // The clone has a writer, which alone may copy into it, or another process is already flattening it.
            VolumeCommand request = new() { RequestFlatten = new VolumeRequestFlatten() };
            VolumeReply reply = await pool.SendAsync(volume, request, token).NoContext();
            id = reply.Attempt?.Id ?? 0;
        }

        return new BegunOperation(id, job, (progress, stopping) => FlattenOrWaitAsync(id, job, progress, stopping));
    }

    /// <summary>Begins to copy a snapshot that this client has open, and that stays open while the work runs.</summary>
    public async Task<BegunOperation> BeginCopyAsync(string name, Volume source, CancellationToken token)
    {
        VolumeInfo info = source.Info;
        ulong snapshot = (ulong)info.SnapshotId;
        OperationVolume from = new()
        {
            Pool = info.PoolId,
            Id = info.Id,
            Snapshot = snapshot,
        };
        VolumeCommand create = VolumeImporter.CreateCommand(
            source.Size,
            info.ObjectSize,
            newSnapshot: null,
            force: false
        );
        create.Operation = new OperationRequest { Kind = OperationKind.Copy, Source = from };

        RunningJob job = await pool.BeginJobAsync(name, create, token).NoContext();
        job.Run.SetCheckpoint(new OperationCheckpoint { Snapshot = snapshot });
        return new BegunOperation(job.Run.Id, job, RunAsync);

        Task<VolumeReply> RunAsync(IProgress<CopyProgress>? progress, CancellationToken caller) =>
            job.RunAsync(stopping => CopyAsync(job, source, progress, stopping), caller);
    }

    /// <summary>
    /// Waits until an operation has ended or needs a person. If it is this client's and has no runner, this process
    /// runs it instead of waiting for a worker.
    /// </summary>
    public async Task<OperationStatus> SeeThroughAsync(
        ulong id,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        while (true)
        {
            OperationStatus status = await pool.Catalog.Operations.GetAsync(id, token).NoContext();
            if (status.Record.HasEnded || status.Record.IsHalted)
            {
                return status;
            }

            OperationVolume target = status.Record.Request.Volume;
            (_, VolumeInfo volume) = await VolumePool
                .FindAsync(pool.Catalog.Client, target.Pool, target.Id, token)
                .NoContext();
            progress?.Report(new CopyProgress((long)status.Bytes, (long)(status.Progress * volume.Size), volume.Size));

            bool isFree = status.Record.Phase == OperationPhase.Queued && !volume.Users.Any(static u => u.OwnsLock);
            if (isFree && CanContinue(status.Record) && status.Record.Owner == pool.Catalog.Client.Entity)
            {
                await TryRunAsync(status.Record, progress, token).NoContext();
            }
            else
            {
                await Task.Delay(PollInterval, pool.Catalog.Time, token).NoContext();
            }
        }
    }

    private static Task<VolumeReply> RestoreAsync(
        RunningJob job,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        return job.RunAsync(RestoreObjectsAsync, token);

        async Task<VolumeReply> RestoreObjectsAsync(CancellationToken stopping)
        {
            OperationProgress tracked = new(job.Run, progress) { SetsCheckpoints = true };
            long snapshot = (long)job.Job.Snapshot;
            Task restoring = job.Volume.Changes.RestoreObjectsAsync(snapshot, job.StartOffset, tracked, stopping);

            // A cancellation does not wait for the writes in flight, which the next attempt fences.
            await restoring.WaitAsync(stopping).NoContext();
            return await job.FinishAsync(stopping).NoContext();
        }
    }

    private static Task<VolumeReply> FlattenAsync(
        RunningJob job,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        job.Run.ClassifyError = ClassifyErrorOfBorrower;
        return job.RunAsync(CopyUpAsync, token);

        async Task<VolumeReply> CopyUpAsync(CancellationToken stopping)
        {
            // A volume without a clone layer has no parent left to copy from.
            CloneLayer? clone = job.Volume.CloneLayer;
            if (clone is not null)
            {
                // The next attempt needs no offset, because it skips the objects that exist. The checkpoints only show
                // the monitors that interrupted attempts have achieved something.
                OperationProgress tracked = new(job.Run, progress) { SetsCheckpoints = true };
                await new Flattener(job.Volume, clone).CopyUpForJobAsync(tracked, stopping).NoContext();
            }

            return await job.FinishAsync(stopping).NoContext();
        }
    }

    private static Task<VolumeReply> ShrinkAsync(RunningJob job, CancellationToken token)
    {
        job.Run.ClassifyError = ClassifyErrorOfBorrower;
        return job.RunAsync(job.FinishAsync, token);
    }

    /// <summary>A job that only borrows the lock has not failed if a writer takes it.</summary>
    private static OperationPhase ClassifyErrorOfBorrower(Exception error) =>
        IsTakeover(error) ? OperationPhase.Interrupted : RunningJob.ClassifyError(error);

    /// <summary>Whether a writer has taken the lock, or another process the operation.</summary>
    private static bool IsTakeover(Exception error) =>
        error is VolumeLockException or VolumeException { Reason: ErrorCode.OperationTakenOver };

    private static Task<VolumeReply> CopyAsync(
        RunningJob job,
        Volume source,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        job.Run.GetWaitReason = () => job.Volume.WaitReason ?? source.WaitReason;
        return FillAsync(job, SnapshotSource.InBatches(source, since: null, job.StartOffset), progress, token);
    }

    private static Task<VolumeReply> ContinueCopyAsync(
        CairnClient client,
        RunningJob job,
        OperationVolume from,
        CancellationToken token
    )
    {
        return job.RunAsync(OpenAndCopyAsync, token);

        async Task<VolumeReply> OpenAndCopyAsync(CancellationToken stopping)
        {
            VolumeOperations origin = VolumePool.Open(client, from.Pool).Operations;
            Volume source = await origin.OpenSnapshotAsync(from.Id, from.Snapshot, job.Run, stopping).NoContext();
            await using (source.NoContext())
            {
                return await CopyAsync(job, source, progress: null, stopping).NoContext();
            }
        }
    }

    /// <param name="job">The job, or null if another process runs it.</param>
    private async Task<VolumeReply> FlattenOrWaitAsync(
        ulong id,
        RunningJob? job,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        if (id == 0)
        {
            return new VolumeReply();
        }

        try
        {
            if (job is not null)
            {
                return await FlattenAsync(job, progress, token).NoContext();
            }
        }
        catch (VolumeException e) when (IsTakeover(e))
        {
            // The other process is awaited below.
        }

        OperationStatus status = await SeeThroughAsync(id, progress, token).NoContext();
        if (status.Record.Phase != OperationPhase.Completed)
        {
            ErrorCode code = ErrorCodes.FromNumber(status.Record.ErrorNumber) ?? ErrorCode.OperationCanceled;
            throw new VolumeException(code, $"operation {id} did not complete: {status.Message}");
        }

        return new VolumeReply();
    }

    private async Task TryRunAsync(
        OperationRecord operation,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        OperationRun? run = await pool.Catalog.Operations.TryClaimAsync(operation, token).NoContext();
        if (run is null)
        {
            return;
        }

        try
        {
            await ContinueAsync(pool.Catalog.Client, operation, run, progress, token).NoContext();
        }
        catch (VolumeException e) when (IsTakeover(e))
        {
            // The caller continues to wait for the other process.
        }
    }
}
