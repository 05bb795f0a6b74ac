namespace Cairn.Monitor.State.Stats;

/// <summary>Counts events in a sliding window of one-second buckets.</summary>
public sealed class RateMeter
{
    // OSDs report every few seconds, so a shorter window would fluctuate between zero and twice the actual rate.
    private const int WindowSeconds = 6;

    // These arrays form a ring. Each slot has a count and the second that the count belongs to.
    private readonly ulong[] _counts = new ulong[WindowSeconds + 1];
    private readonly long[] _seconds = new long[WindowSeconds + 1];

    /// <summary>The all-time total.</summary>
    public ulong Total { get; private set; }

    public void Add(ulong count, long nowMs)
    {
        if (count == 0)
        {
            return;
        }

        long second = nowMs / 1000;
        int slot = (int)(second % _counts.Length);
        if (_seconds[slot] != second)
        {
            _seconds[slot] = second;
            _counts[slot] = 0;
        }

        _counts[slot] += count;
        Total += count;
    }

    /// <summary>Returns the rate per second over the complete seconds of the window.</summary>
    public double GetRate(long nowMs)
    {
        long currentSecond = nowMs / 1000;
        ulong sum = 0;
        for (int slot = 0; slot < _counts.Length; slot++)
        {
            long ageSeconds = currentSecond - _seconds[slot];
            if (ageSeconds is >= 1 and <= WindowSeconds)
            {
                sum += _counts[slot];
            }
        }

        return (double)sum / WindowSeconds;
    }
}
