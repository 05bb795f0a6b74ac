namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Estimates how long a frame was in transit on a connection. Both ends know the connection's age, each by its own
/// clock. The difference between the two ages is a fixed offset, plus clock drift, plus the frame's transit time. A
/// frame whose difference is at most the expected one counts as having arrived without delay, and sets a new baseline.
/// </summary>
internal sealed class TransitTimeEstimator
{
    /// <summary>A clock that is being slewed runs up to 500 ppm fast or slow.</summary>
    private const int DriftDivisor = 1000;

    /// <summary>
    /// How much older the connection was for the receiver than for the sender when a frame last arrived without delay.
    /// </summary>
    private long _baselineAheadMs;

    /// <summary>The connection's age, by the receiver's clock, when the baseline was set.</summary>
    private long _baselineReceivedMs;

    /// <param name="sentMs">The connection's age when the frame was sent, by the sender's clock.</param>
    /// <param name="receivedMs">The connection's age when the frame was received, by the receiver's clock.</param>
    /// <returns>
    /// A lower bound. It excludes the maximum clock drift since the last frame that arrived without delay.
    /// </returns>
    public long EstimateMs(long sentMs, long receivedMs)
    {
        long aheadMs = receivedMs - sentMs;
        long maxDriftMs = (receivedMs - _baselineReceivedMs) / DriftDivisor;
        long expectedMs = _baselineAheadMs + maxDriftMs;
        if (aheadMs > expectedMs)
        {
            return aheadMs - expectedMs;
        }

        _baselineAheadMs = aheadMs;
        _baselineReceivedMs = receivedMs;
        return 0;
    }
}
