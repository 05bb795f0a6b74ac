namespace Cairn.Volumes.Writing;

/// <summary>
/// Delays operations, in FIFO order, to keep within the volume's limits. The limits may change while operations are
/// waiting.
/// </summary>
/// <remarks>
/// The framework's rate limiters cannot change their limits, and do not follow a <see cref="TimeProvider"/>.
/// </remarks>
internal sealed class VolumeThrottle(TimeProvider time)
{
    private readonly SemaphoreSlim _queue = new(1, 1);
    private readonly long _started = time.GetTimestamp();

    /// <summary>A source that is canceled and replaced when the limits change, which ends the current delay.</summary>
    private CancellationTokenSource _changed = new();

    /// <summary>The limiter, or null if there are no limits.</summary>
    private RateLimiter? _limiter;

    /// <summary>Whether there are no limits, so that operations can skip the throttle.</summary>
    public bool IsUnlimited => Volatile.Read(ref _limiter) is null;

    public void SetLimits(VolumeLimits limits)
    {
        VolumeLimits current = Volatile.Read(ref _limiter)?.Limits ?? VolumeLimits.None;
        if (current == limits)
        {
            return;
        }

        RateLimiter? limiter = limits == VolumeLimits.None ? null : new RateLimiter(limits);
        Volatile.Write(ref _limiter, limiter);

        CancellationTokenSource previous = Interlocked.Exchange(ref _changed, new CancellationTokenSource());
        previous.Cancel();
    }

    /// <summary>Waits until an operation of this size may start, and charges it.</summary>
    public async ValueTask WaitAsync(long bytes)
    {
        await _queue.WaitAsync().NoContext();
        try
        {
            while (true)
            {
                // A change of the limits cancels this token, which ends the delay below, so that the new limits apply.
                CancellationToken changed = Volatile.Read(ref _changed).Token;
                RateLimiter? limiter = Volatile.Read(ref _limiter);
                if (limiter is null)
                {
                    return;
                }

                TimeSpan now = time.GetElapsedTime(_started);
                TimeSpan delay = limiter.AcquireOrGetDelay(now, bytes);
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
