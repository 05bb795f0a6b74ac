namespace Cairn.Volumes.Writing;

/// <summary>
/// Determines when the next operation may start within the limits on operations and bytes per second. Unused allowance
/// accumulates for only a tenth of a second, because guests send in bursts. This type is deterministic: the caller
/// supplies the time.
/// </summary>
/// <remarks>
/// Source: the generic cell rate algorithm of ATM networks (ITU-T I.371), extended to count bytes as well as cells.
/// </remarks>
internal sealed class RateLimiter(VolumeLimits limits)
{
    private static readonly TimeSpan Burst = TimeSpan.FromMilliseconds(100);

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

        double seconds = Math.Max(
            limits.OperationsPerSecond > 0 ? 1.0 / limits.OperationsPerSecond : 0,
            limits.BytesPerSecond > 0 ? (double)bytes / limits.BytesPerSecond : 0
        );
        _nextAllowedAt = (_nextAllowedAt > now ? _nextAllowedAt : now) + TimeSpan.FromSeconds(seconds);
        return TimeSpan.Zero;
    }
}
