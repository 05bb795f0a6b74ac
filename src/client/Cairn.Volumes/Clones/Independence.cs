using System.Diagnostics;
using Cairn.Client;

namespace Cairn.Volumes.Clones;

/// <summary>
/// Makes a clone independent of its parent while it is in use: brings up one object after the other, and rests four times as long as each
/// took. So it leaves the cluster to those who wait for it, the more the busier that is.
/// </summary>
/// <param name="leaveParent">Called when the parent has nothing any more that the clone has not.</param>
internal sealed class Independence(TimeProvider time, Func<CancellationToken, Task> leaveParent)
{
    private const int RestFactor = 4;

    private static readonly TimeSpan s_restMin = TimeSpan.FromMilliseconds(10);
    private static readonly TimeSpan s_retry = TimeSpan.FromSeconds(10);

    private readonly CancellationTokenSource _ending = new();
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _hasBegun;

    /// <summary>Begins, if it has not. The volume is held: somebody writes it.</summary>
    public void Begin(Volume volume)
    {
        if (Volatile.Read(ref _hasBegun) == 0 && Interlocked.Exchange(ref _hasBegun, 1) == 0)
        {
            _ = RunAsync(volume);
        }
    }

    /// <summary>Returns when nothing more is brought up. The next who opens the volume goes on.</summary>
    public async Task EndAsync()
    {
        await _ending.CancelAsync().ConfigureAwait(false);
        if (Interlocked.Exchange(ref _hasBegun, 1) == 1)
        {
            await _ended.Task.ConfigureAwait(false);
        }
    }

    private async Task RunAsync(Volume volume)
    {
        await Task.Yield();
        try
        {
            while (!await TryAllAsync(volume).ConfigureAwait(false))
            {
                await Task.Delay(s_retry, time, _ending.Token).ConfigureAwait(false);
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException or VolumeException)
        {
            // It is closed, or another process has it by now.
        }
        finally
        {
            _ended.SetResult();
        }
    }

    /// <returns>False: the cluster can't do it now.</returns>
    private async Task<bool> TryAllAsync(Volume volume)
    {
        try
        {
            await foreach (long number in volume.Parent!.ListAsync(0, long.MaxValue, _ending.Token).ConfigureAwait(false))
            {
                long begun = Stopwatch.GetTimestamp();
                if (await volume.CloneLayer.BringUpAsync(number).ConfigureAwait(false))
                {
                    TimeSpan rest = Stopwatch.GetElapsedTime(begun) * RestFactor;
                    await Task.Delay(rest > s_restMin ? rest : s_restMin, time, _ending.Token).ConfigureAwait(false);
                }
            }

            await leaveParent(_ending.Token).ConfigureAwait(false);
            return true;
        }
        catch (CairnException)
        {
            return false;
        }
    }
}
