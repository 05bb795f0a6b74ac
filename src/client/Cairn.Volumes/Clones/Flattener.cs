using Cairn.Client;
using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Clones;

/// <summary>
/// Flattens a cloned volume while it is in use. It copies up one object at a time and then pauses four times as long as the copy took, so
/// the busier the cluster is, the more it yields to other clients.
/// </summary>
internal sealed class Flattener(Volume volume, TimeProvider time)
{
    private const int PauseFactor = 4;

    private static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(10);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(10);

    private readonly CancellationTokenSource _stopping = new();
    private readonly TaskCompletionSource _stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _hasStarted;

    /// <summary>Starts flattening, unless it has already started. This process must own the volume's exclusive lock.</summary>
    public void Start(CloneLayer clone)
    {
        if (Volatile.Read(ref _hasStarted) == 0 && Interlocked.Exchange(ref _hasStarted, 1) == 0)
        {
            _ = RunAsync(clone);
        }
    }

    /// <summary>Stops flattening and waits until it has stopped. Flattening resumes the next time the volume is opened.</summary>
    public async Task StopAsync()
    {
        await _stopping.CancelNoContext();
        if (Interlocked.Exchange(ref _hasStarted, 1) == 0)
        {
            _stopped.SetResult(); // It can no longer start, and a second call must not wait for it.
        }

        await _stopped.Task.NoContext();
    }

    private async Task RunAsync(CloneLayer clone)
    {
        await YieldNoContext();
        try
        {
            while (!await TryFlattenAsync(clone).NoContext() && !volume.Lost.IsCompleted)
            {
                await Task.Delay(RetryDelay, time, _stopping.Token).NoContext();
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // The volume was closed.
        }
        finally
        {
            _stopped.SetResult();
        }
    }

    /// <returns>False if the cluster is currently unable to complete it.</returns>
    private async Task<bool> TryFlattenAsync(CloneLayer clone)
    {
        try
        {
            await foreach (long number in clone.Parent.ListObjectsAsync(0, long.MaxValue, _stopping.Token).NoContext())
            {
                long start = time.GetTimestamp();
                if (await clone.CopyUpAsync(number).NoContext())
                {
                    TimeSpan pause = time.GetElapsedTime(start) * PauseFactor;
                    await Task.Delay(pause > MinPause ? pause : MinPause, time, _stopping.Token).NoContext();
                }
            }

            await volume.FinishJobAsync(VolumeJobKind.Flatten, _stopping.Token).NoContext();
            return true;
        }
        catch (CairnException)
        {
            return false;
        }
    }
}
