namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Estimates how long a frame was in transit on a connection. Both ends know the connection's age, each by its own
/// clock.
/// </summary>
internal sealed class TransitTimeEstimator
{
    /// <summary>A clock that is being slewed runs up to 500 ppm fast or slow.</summary>
    private const int DriftDivisor = 1000;

    /// <summary>
    /// How much older the connection was for the receiver than for the sender when a frame last arrived without delay.
    /// </summary>
    private long _aheadMs;
    private long _sinceMs;

    /// <param name="sentMs">The connection's age when the frame was sent, by the sender's clock.</param>
    /// <param name="receivedMs">The connection's age when the frame was received, by the receiver's clock.</param>
    /// <returns>
    /// A lower bound. It excludes the maximum clock drift since the last frame that arrived without delay.
    /// </returns>
    public long EstimateMs(long sentMs, long receivedMs)
    {
        long aheadMs = receivedMs - sentMs;
        long expectedMs = _aheadMs + ((receivedMs - _sinceMs) / DriftDivisor);
        if (aheadMs > expectedMs)
        {
            return aheadMs - expectedMs;
        }

        (_aheadMs, _sinceMs) = (aheadMs, receivedMs);
        return 0;
    }
}
