using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Clones;

/// <summary>
/// Flattens a cloned volume while this process owns its lock. A job copies up many objects at once. In the background,
/// it copies up one object at a time and for only a share of the time, so that it yields to other clients.
/// </summary>
internal sealed class Flattener(Volume volume, CloneLayer clone, TimeProvider time)
{
    private const int JobWindow = 16;
    private const int BackgroundDutyCycle = 20;

    private static readonly TimeSpan StartDelay = TimeSpan.FromMilliseconds(10);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(10);

    /// <summary>
    /// Copies the parent's data into a clone until the clone no longer needs its parent (is flat). It stops early if
    /// the volume is closed or this process stops owning the exclusive lock, whose next owner continues.
    /// </summary>
    public async Task RunAsync(ExclusiveLock exclusiveLock, CancellationToken closing)
    {
        using ExclusiveLock.WriteScope scope = exclusiveLock.BeginWrite();
        using CancellationTokenSource stopping = CancellationTokenSource.CreateLinkedTokenSource(
            closing,
            exclusiveLock.WritesToken
        );
        try
        {
            await Task.Delay(StartDelay, time, stopping.Token).NoContext();
            while (true)
            {
                bool isFlat = await TryFlattenAsync(stopping.Token).NoContext();
                if (isFlat)
                {
                    return;
                }

                await Task.Delay(RetryDelay, time, stopping.Token).NoContext();
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // The volume is closing or this ownership of the lock is ending. A copy still in flight is harmless: it
            // does not change the content, and the OSDs reject it once the lock has a new owner.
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

    /// <summary>
    /// Copies each object that a clone still inherits from its parent, and then reports to the monitors that the clone
    /// is flat, which means that it no longer needs the parent.
    /// </summary>
    /// <returns>False if the cluster is currently unable to complete the pass.</returns>
    private async Task<bool> TryFlattenAsync(CancellationToken stopping)
    {
        try
        {
            CopyEngine engine = new(progress: null, new Pacer(BackgroundDutyCycle, time));
            await CreateCopy(abandoning: stopping).RunAsync(engine, window: 1, stopping).NoContext();

            // The parent may be removed as soon as the monitors know that the clone is flat, so no write may still be
            // using it by then.
            clone.MarkFlat();
            await volume.Sequencer.WhenEarlierCompleteAsync().WaitAsync(stopping).NoContext();
            await volume.FinishJobAsync(VolumeJobKind.Flatten, stopping).NoContext();
            return true;
        }
        catch (CairnException)
        {
            return false;
        }
    }

    /// <param name="abandoning">Abandons the I/O of the copy-ups. See <see cref="CloneLayer.CopyUpAsync"/>.</param>
    private ObjectCopy CreateCopy(CancellationToken abandoning)
    {
        return new ObjectCopy(volume, clone.Parent.ListConfirmedObjectsAsync, CopyUpAsync);

        async Task CopyUpAsync(long number) =>
            await clone.CopyUpAsync(number, cancellationToken: abandoning).NoContext();
    }
}
