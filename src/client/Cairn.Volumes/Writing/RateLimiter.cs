namespace Cairn.Volumes.Writing;

/// <summary>
/// Determines when the next operation may start within the limits on operations and bytes per second. Unused allowance
/// accumulates for only a tenth of a second, because guests send in bursts. This type is deterministic: the caller
/// supplies the time.
/// </summary>
/// <remarks>
/// Source: the generic cell rate algorithm of ATM networks (ITU-T I.371), extended to count bytes as well as cells.
/// <para>
/// The framework's token bucket cannot be overdrawn, and reads the real clock, which the simulator cannot control.
/// </para>
/// </remarks>
internal sealed class RateLimiter(VolumeLimits limits)
{
    private static readonly TimeSpan Burst = TimeSpan.FromMilliseconds(100);

    /// <summary>The time until which the operations so far have used up the allowance.</summary>
    private TimeSpan _nextAllowedAt;

    public VolumeLimits Limits => limits;

    /// <summary>
    /// Charges an operation. It may overdraw the allowance, in which case subsequent operations wait.
    /// </summary>
    /// <param name="now">The current time on any monotonic clock.</param>
    /// <returns>
    /// Zero if the operation may start. Otherwise nothing was charged, and the caller retries after the returned time.
    /// </returns>
    public TimeSpan AcquireOrGetDelay(TimeSpan now, long bytes)
    {
        if (_nextAllowedAt > now + Burst)
        {
            return _nextAllowedAt - now - Burst;
        }

        TimeSpan start = _nextAllowedAt > now ? _nextAllowedAt : now;
        _nextAllowedAt = start + GetCost(bytes);
        return TimeSpan.Zero;
    }

    /// <summary>Returns how much time an operation uses up under the stricter of the two limits.</summary>
    private TimeSpan GetCost(long bytes)
    {
        double secondsForOperation = limits.OperationsPerSecond > 0 ? 1.0 / limits.OperationsPerSecond : 0;
        double secondsForBytes = limits.BytesPerSecond > 0 ? (double)bytes / limits.BytesPerSecond : 0;
        return TimeSpan.FromSeconds(Math.Max(secondsForOperation, secondsForBytes));
    }
}
