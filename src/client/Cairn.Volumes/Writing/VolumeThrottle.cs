namespace Cairn.Volumes.Writing;

/// <summary>
/// Delays operations, in FIFO order, to keep within the volume's limits. The limits may change while operations are
/// waiting.
/// </summary>
internal sealed class VolumeThrottle(TimeProvider time)
{
    private readonly SemaphoreSlim _queue = new(1, 1);
    private readonly long _started = time.GetTimestamp();
    private CancellationTokenSource _changed = new();
    private RateLimiter? _limiter;

    /// <summary>Whether there are no limits, so that operations can skip the throttle.</summary>
    public bool IsUnlimited => Volatile.Read(ref _limiter) is null;

    public void SetLimits(VolumeLimits limits)
    {
        if ((Volatile.Read(ref _limiter)?.Limits ?? VolumeLimits.None) != limits)
        {
            Volatile.Write(ref _limiter, limits == VolumeLimits.None ? null : new RateLimiter(limits));
            Interlocked.Exchange(ref _changed, new CancellationTokenSource()).Cancel();
        }
    }

    public async ValueTask WaitAsync(long bytes)
    {
        await _queue.WaitAsync().NoContext();
        try
        {
            while (true)
            {
                CancellationToken changed = Volatile.Read(ref _changed).Token;
                TimeSpan delay = Volatile.Read(ref _limiter)?.AcquireOrGetDelay(time.GetElapsedTime(_started), bytes)
                    ?? TimeSpan.Zero;
                if (delay == TimeSpan.Zero)
                {
                    return;
                }

                await Task.Delay(delay, time, changed).NoContext(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
        finally
        {
            _queue.Release();
        }
    }
}
