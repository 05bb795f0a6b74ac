namespace Cairn.Pg;

/// <summary>
/// The clocks at the time of one input. Leases and timeouts use the monotonic one. The wall clock is only for
/// timestamps.
/// </summary>
/// <param name="MonotonicMs">Milliseconds since an arbitrary fixed point in this process. Never decreases.</param>
/// <param name="UnixMs">Milliseconds since the Unix epoch.</param>
public readonly record struct PgTime(long MonotonicMs, long UnixMs)
{
    /// <summary>
    /// Two monotonic clocks that measure the same duration may differ by the duration divided by this.
    /// </summary>
    public const int DriftDivisor = 50;
}
