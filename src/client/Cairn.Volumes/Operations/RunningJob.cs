using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Catalog;

namespace Cairn.Volumes.Operations;

/// <summary>
/// This process's attempt at a volume's job, with the volume opened for it. Closing it before the job is finished
/// leaves the job to the operation's successor, as a crash would.
/// </summary>
internal sealed class RunningJob
{
    private RunningJob(Volume volume, VolumeJob job, OperationRun run)
    {
        Volume = volume;
        Job = job;
        Run = run;
        run.GetWaitReason = () => volume.WaitReason;
        run.ClassifyError = ClassifyError;
    }

    public Volume Volume { get; }

    public VolumeJob Job { get; }

    public OperationRun Run { get; }

    /// <summary>The offset below which earlier attempts have done the work.</summary>
    public long StartOffset => (long)Run.Checkpoint.Offset;

    /// <summary>Records a job and its operation with the monitors, and opens its volume.</summary>
    /// <param name="command">A command that begins a job, such as a <see cref="VolumeCreate"/> for an import.</param>
    public static async Task<RunningJob> BeginAsync(VolumePool pool, VolumeCommand command, CancellationToken token)
    {
        (OpenHandle handle, VolumeReply reply) = await pool.Catalog.OpenAsync(command, token).NoContext();
        OperationRun run = pool.Catalog.Operations.Attend(reply.Attempt, checkpoint: null);
        try
        {
            return await OpenAsync(pool, handle, run).NoContext();
        }
        catch
        {
            await run.DisposeAsync().NoContext();
            throw;
        }
    }

    /// <summary>Opens the volume of an operation that this process has claimed.</summary>
    public static async Task<RunningJob> ContinueAsync(
        VolumePool pool,
        OperationVolume volume,
        OperationRun run,
        CancellationToken token
    )
    {
        VolumeCommand command = new()
        {
            Volumes =
            {
                new VolumeTarget { Pool = volume.Pool, Id = volume.Id },
            },
            Attempt = run.Attempt,
            ContinueJob = new VolumeContinueJob(),
        };
        (OpenHandle handle, _) = await pool.Catalog.OpenAsync(command, token).NoContext();
        return await OpenAsync(pool, handle, run).NoContext();
    }

    /// <summary>An outage of the monitors needs no person, so the operation's successor tries again.</summary>
    public static OperationPhase ClassifyError(Exception error)
    {
        CairnStatus? status = (error as CairnException)?.Status;
        bool isOutage = status is CairnStatus.TimedOut or CairnStatus.Unreachable or CairnStatus.OutcomeUnknown;
        return isOutage ? OperationPhase.Interrupted : OperationPhase.Failed;
    }

    /// <summary>Locks the volume, runs the work, and closes the job. See <see cref="OperationRun.RunAsync"/>.</summary>
    /// <param name="work">Its last step completes the job, normally with <see cref="FinishAsync"/>.</param>
    public async Task<VolumeReply> RunAsync(Func<CancellationToken, Task<VolumeReply>> work, CancellationToken token)
    {
        VolumeReply reply = new();
        try
        {
            await Run.RunAsync(LockAndWorkAsync, token).NoContext();
            return reply;
        }
        finally
        {
            await CloseAsync().NoContext();
        }

        async Task LockAndWorkAsync(CancellationToken stopping)
        {
            // The volume stays usable during a flatten or a shrink, so those must not take it from a writer.
            bool keepsContent = Job.Kind is VolumeJobKind.Flatten or VolumeJobKind.Shrink;
            LockIntent intent = keepsContent ? LockIntent.Borrow : LockIntent.TakeOver;
            await Volume.AcquireLockAsync(intent).WaitAsync(stopping).NoContext();

            reply = await work(stopping).NoContext();
            Run.MarkEnded();
        }
    }

    /// <summary>
    /// Removes any data beyond the volume's end, and completes the job. All writes must have completed.
    /// </summary>
    public async Task<VolumeReply> FinishAsync(CancellationToken token)
    {
        long excess = Volume.Info.DataEnd - Volume.Size;
        ValueTask trimming = Volume.TrimBeyondEndAsync(offset => Run.Report(offset - Volume.Size, excess, bytes: 0));
        await trimming.ToTask().WaitAsync(token).NoContext();

        VolumeReply reply = await Run.RetryDuringOutageAsync(() => Volume.FinishJobAsync(Job.Kind, token), token)
            .NoContext();
        OpenHandle handle = Volume.RequiredHandle;
        handle.Catalog.Forget(handle.Number);
        return reply;
    }

    public async Task CloseAsync()
    {
        await Run.DisposeAsync().NoContext();
        await Volume.DisposeAsync().NoContext();
    }

    private static async Task<RunningJob> OpenAsync(VolumePool pool, OpenHandle handle, OperationRun run)
    {
        // The record may be newer than the command. If it shows a later job, this attempt will be refused the lock.
        VolumeJob? job = handle.Record.Job;
        if (job is null)
        {
            await handle.CloseAsync().NoContext();
            throw new VolumeException(
                ErrorCode.OperationTakenOver,
                $"another process has ended operation {run.Id}; see 'cairn operation ls'"
            );
        }

        Volume volume = await Volume.OpenAsync(pool.Context, handle, GetMode(job.Kind)).NoContext();
        return new RunningJob(volume, job, run);
    }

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
