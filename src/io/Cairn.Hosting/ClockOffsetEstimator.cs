namespace Cairn.Hosting;

/// <summary>Estimates the offset of another host's wall clock from one request and its reply.</summary>
public static class ClockOffsetEstimator
{
    /// <summary>
    /// Returns a lower bound on how far the remote clock is ahead (positive) or behind (negative), or 0 if the clocks
    /// may agree. The remote clock was read between the two local readings, so a busy host or a slow link makes the
    /// result less precise but never wrong.
    /// </summary>
    public static long EstimateMs(long sentUnixMs, long remoteUnixMs, long receivedUnixMs)
    {
        if (remoteUnixMs > receivedUnixMs)
        {
            return remoteUnixMs - receivedUnixMs;
        }

        return Math.Min(0, remoteUnixMs - sentUnixMs);
    }
}
