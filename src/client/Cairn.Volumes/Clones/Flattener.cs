using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Operations;

namespace Cairn.Volumes.Clones;

/// <summary>
/// Flattens a cloned volume while this process owns its lock. A job copies up many objects at once. In the background,
/// it copies up one object at a time and for only a share of the time, so that it yields to other clients.
/// </summary>
internal sealed class Flattener(Volume volume, CloneLayer clone)
{
    private const int JobWindow = 16;
    private const int BackgroundDutyCycle = 20;

    /// <summary>How often a writer looks for a flatten job in the record that its heartbeats bring.</summary>
    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan StartDelay = TimeSpan.FromMilliseconds(10);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(10);

    private readonly CatalogClient _catalog = volume.RequiredHandle.Catalog;

    /// <summary>Why the last pass in the background has failed, or null.</summary>
    private volatile string? _lastError;

    /// <summary>Flattens the clone in the background, if a user asks for that or the clone is too deep.</summary>
    /// <param name="stopping">Is canceled when the volume is closed or this ownership of the lock ends.</param>
    public async Task RunInBackgroundAsync(CancellationToken stopping)
    {
        int depth = volume.Ancestors.Count();
        TimeSpan delay = StartDelay;
        while (!stopping.IsCancellationRequested)
        {
            try
            {
                await Task.Delay(delay, _catalog.Time, stopping).NoContext();
                delay = CheckInterval;
                if (FlattenPolicy.IsDueInBackground(volume.RequiredHandle.Record, depth))
                {
                    await RunOperationAsync(stopping).NoContext();
                    return;
                }
            }
            catch (VolumeException e) when (e.Reason == ErrorCode.OperationCanceled)
            {
                // The depth alone must not start what a user has just canceled.
                depth = 0;
                delay = RetryDelay;
            }
            catch (ObjectDisposedException)
            {
                return;
            }
            catch (Exception)
            {
                // The monitors have refused the operation, or have recorded its failure, which must not disturb the
                // volume's user. A copy that is still in flight is harmless, because it does not change the content.
                delay = RetryDelay;
            }
        }
    }

    /// <summary>Copies up every inherited object at full speed. The caller then completes its job.</summary>
    /// <param name="token">Ends the wait. The copy-ups in flight end when the job closes the volume.</param>
    public Task CopyUpForJobAsync(IProgress<CopyProgress>? progress, CancellationToken token)
    {
        // Without a token, a copy-up reports the loss of the lock as such, and not as a cancellation.
        ObjectCopy copy = CreateCopy(abandoning: CancellationToken.None);
        return copy.RunAsync(new CopyEngine(progress), JobWindow, token).WaitAsync(token);
    }

    private async Task RunOperationAsync(CancellationToken stopping)
    {
        VolumeCommand request = volume.RequiredHandle.CreateCommand();
        request.RequestFlatten = new VolumeRequestFlatten { Run = true };
        VolumeReply reply = await _catalog.SendAsync(request, stopping).NoContext();

        OperationRun run = _catalog.Operations.Attend(reply.Attempt, checkpoint: null);
        run.ClassifyError = static e =>
            e is OperationCanceledException or ObjectDisposedException
                ? OperationPhase.Interrupted
                : OperationPhase.Failed;
        run.GetWaitReason = () => _lastError ?? volume.WaitReason;
        await run.RunAsync(token => FlattenUntilDoneAsync(run, token), stopping).NoContext();
    }

    /// <summary>
    /// Copies each object that a clone still inherits from its parent, and then reports to the monitors that the clone
    /// is flat, which means that it no longer needs the parent.
    /// </summary>
    private async Task FlattenUntilDoneAsync(OperationRun run, CancellationToken stopping)
    {
        CopyEngine engine = new(
            new OperationProgress(run, caller: null),
            new Pacer(BackgroundDutyCycle, _catalog.Time)
        );
        while (true)
        {
            try
            {
                await CreateCopy(abandoning: stopping).RunAsync(engine, window: 1, stopping).NoContext();

                // The parent may be removed as soon as the monitors know that the clone is flat, so no write may still
                // be using it by then.
                clone.MarkFlat();
                await volume.Sequencer.WhenEarlierCompleteAsync().WaitAsync(stopping).NoContext();
                await volume.FinishJobAsync(VolumeJobKind.Flatten, stopping).NoContext();
                run.MarkEnded();
                return;
            }
            catch (CairnException e)
            {
                _lastError = e.Message;
            }

            await Task.Delay(RetryDelay, _catalog.Time, stopping).NoContext();
        }
    }

    /// <param name="abandoning">Abandons the I/O of the copy-ups. See <see cref="CloneLayer.CopyUpAsync"/>.</param>
    private ObjectCopy CreateCopy(CancellationToken abandoning)
    {
        return new ObjectCopy(volume, clone.Parent.ListConfirmedObjectsAsync, CopyUpAsync) { Origin = volume };

        async Task CopyUpAsync(long number)
        {
            await clone.CopyUpAsync(number, cancellationToken: abandoning).NoContext();
            _lastError = null;
        }
    }
}
