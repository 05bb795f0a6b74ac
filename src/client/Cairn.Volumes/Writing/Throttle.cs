namespace Cairn.Volumes.Writing;

/// <summary>
/// Delays operations to keep within the volume's limits, first come, first served. The limits may change while some wait.
/// </summary>
internal sealed class Throttle(TimeProvider time)
{
    private readonly SemaphoreSlim _queue = new(1, 1);
    private readonly long _started = time.GetTimestamp();
    private CancellationTokenSource _changed = new();
    private RateLimit? _limit;

    /// <summary>Whether there are no limits, so that operations can skip the throttle.</summary>
    public bool IsOff => Volatile.Read(ref _limit) is null;

    public void Set(VolumeLimits limits)
    {
        if ((Volatile.Read(ref _limit)?.Limits ?? VolumeLimits.None) != limits)
        {
            Volatile.Write(ref _limit, limits == VolumeLimits.None ? null : new RateLimit(limits));
            Interlocked.Exchange(ref _changed, new CancellationTokenSource()).Cancel();
        }
    }

    public async ValueTask WaitAsync(long bytes)
    {
        await _queue.WaitAsync().ConfigureAwait(false);
        try
        {
            while (true)
            {
                CancellationToken changed = Volatile.Read(ref _changed).Token;
                TimeSpan delay = Volatile.Read(ref _limit)?.TryTake(time.GetElapsedTime(_started), bytes) ?? TimeSpan.Zero;
                if (delay == TimeSpan.Zero)
                {
                    return;
                }

                await Task.Delay(delay, time, changed).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
        finally
        {
            _queue.Release();
        }
    }
}
