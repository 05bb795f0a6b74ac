namespace Cairn.Volumes.Writing;

/// <summary>
/// Decides when the next operation may begin, within the limits on operations and bytes per second. Unused allowance is saved for only a
/// tenth of a second, because guests send in bursts. This type is pure: it is told the time.
/// </summary>
/// <remarks>Source: the "generic cell rate algorithm" of ATM networks (ITU-T I.371), with bytes beside cells.</remarks>
internal sealed class RateLimit(VolumeLimits limits)
{
    private static readonly TimeSpan s_burst = TimeSpan.FromMilliseconds(100);

    private TimeSpan _paidUntil;

    public VolumeLimits Limits => limits;

    /// <summary>Charges an operation. It may overdraw the allowance, and then the next operations wait.</summary>
    /// <param name="now">On any clock that never goes back.</param>
    /// <returns>Zero if the operation may begin. Otherwise nothing was charged, and the caller asks again after this time.</returns>
    public TimeSpan TryTake(TimeSpan now, long bytes)
    {
        if (_paidUntil > now + s_burst)
        {
            return _paidUntil - now - s_burst;
        }

        double seconds = Math.Max(
            limits.OperationsPerSecond > 0 ? 1.0 / limits.OperationsPerSecond : 0,
            limits.BytesPerSecond > 0 ? (double)bytes / limits.BytesPerSecond : 0);
        _paidUntil = (_paidUntil > now ? _paidUntil : now) + TimeSpan.FromSeconds(seconds);
        return TimeSpan.Zero;
    }
}
