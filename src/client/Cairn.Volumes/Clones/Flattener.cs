using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Clones;

/// <summary>
/// Flattens a cloned volume while this process owns its lock. It copies up one object at a time and then pauses four
/// times as long as the copy took, so the busier the cluster is, the more it yields to other clients.
/// </summary>
internal sealed class Flattener(Volume volume, CloneLayer clone, TimeProvider time)
{
    private const int PauseFactor = 4;

    private static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(10);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(10);

    /// <summary>
    /// Runs until the clone is flat, the volume is closed, or the period of ownership ends. The next owner continues.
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
            await Task.Delay(MinPause, time, stopping.Token).NoContext();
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
            // A copy-up that is still in flight does not change the content, and the OSDs reject it once the lock has a
            // new owner.
        }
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
            long passStarted = time.GetTimestamp();
            await foreach (long number in clone.Parent.ListObjectsAsync(0, long.MaxValue, stopping).NoContext())
            {
                long copyStarted = time.GetTimestamp();
                bool didCopy = await clone.CopyUpAsync(number, cancellationToken: stopping).NoContext();
                if (!didCopy)
                {
                    continue;
                }

                TimeSpan pause = GetPauseAfterCopy(time.GetElapsedTime(copyStarted));
                await Task.Delay(pause, time, stopping).NoContext();

                // If the query for the parent's objects timed out, this pass would create an empty object for every
                // hole. It ends after a while instead, and the next pass repeats the query.
                bool hasQueryTimedOut = clone.Parent.IsInexact(number);
                if (hasQueryTimedOut && time.GetElapsedTime(passStarted) > RetryDelay)
                {
                    return false;
                }
            }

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

    /// <summary>Returns a pause that grows with the time of a copy, which leaves a busy cluster to others.</summary>
    private static TimeSpan GetPauseAfterCopy(TimeSpan copyDuration)
    {
        TimeSpan pause = copyDuration * PauseFactor;
        return pause > MinPause ? pause : MinPause;
    }
}
