namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Estimates how long a frame was in transit on a connection. Both ends know the connection's age, each by its own clock.
/// </summary>
internal sealed class TransitTimes
{
    /// <summary>A clock that is being slewed runs up to half a thousandth too fast or slow.</summary>
    private const int DriftDivisor = 1000;

    /// <summary>By how much the connection was older for the receiver when something last came without delay.</summary>
    private long _aheadMs;
    private long _sinceMs;

    /// <param name="leftMs">How old the connection was for the sender.</param>
    /// <param name="cameMs">How old it was for the receiver.</param>
    /// <returns>A lower bound. It leaves out as much as the clocks may have drifted apart since the last arrival without delay.</returns>
    public long UnderWayMs(long leftMs, long cameMs)
    {
        long aheadMs = cameMs - leftMs;
        long expectedMs = _aheadMs + ((cameMs - _sinceMs) / DriftDivisor);
        if (aheadMs > expectedMs)
        {
            return aheadMs - expectedMs;
        }

        (_aheadMs, _sinceMs) = (aheadMs, cameMs);
        return 0;
    }
}
