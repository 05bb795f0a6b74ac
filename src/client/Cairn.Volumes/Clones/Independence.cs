using Cairn.Client;

namespace Cairn.Volumes.Clones;

/// <summary>
/// Flattens a clone while it is in use. It copies up one object after the other, and then rests four times as long as the copy took. So the
/// busier the cluster is, the more it yields to other clients.
/// </summary>
/// <param name="leaveParent">Called when the clone no longer needs anything from its parent.</param>
internal sealed class Independence(TimeProvider time, Func<CancellationToken, Task> leaveParent)
{
    private const int RestFactor = 4;

    private static readonly TimeSpan s_restMin = TimeSpan.FromMilliseconds(10);
    private static readonly TimeSpan s_retry = TimeSpan.FromSeconds(10);

    private readonly CancellationTokenSource _ending = new();
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _hasBegun;

    /// <summary>Starts flattening, unless it has started already. This process must hold the volume for writing.</summary>
    public void Begin(Volume volume)
    {
        if (Volatile.Read(ref _hasBegun) == 0 && Interlocked.Exchange(ref _hasBegun, 1) == 0)
        {
            _ = RunAsync(volume);
        }
    }

    /// <summary>Stops flattening, and waits until it has stopped. Whoever opens the volume next continues it.</summary>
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
            // The volume is closed, or another process has taken it.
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
                long begun = time.GetTimestamp();
                if (await volume.CloneLayer.BringUpAsync(number).ConfigureAwait(false))
                {
                    TimeSpan rest = time.GetElapsedTime(begun) * RestFactor;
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
