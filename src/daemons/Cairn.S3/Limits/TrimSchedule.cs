namespace Cairn.S3.Limits;

/// <summary>Decides when a gateway pauses to free memory. It has no clock.</summary>
/// <param name="maxRequests">The number of places for requests in progress.</param>
internal sealed class TrimSchedule(int maxRequests)
{
    /// <summary>With the default of 256 places, the threshold is 60 MiB below the documented 300 MiB.</summary>
    private const long BaseBytes = 165 << 20;

    private const long BytesPerRequest = 300 << 10;

    /// <summary>If most of the memory is in use, another pause is worthwhile only after this much growth.</summary>
    private const long MinGrowthBytes = 24 << 20;

    /// <summary>The pauses take at most a fifth of the time.</summary>
    private const int RunTimePerPause = 4;

    private long _bytesAfterTrim;
    private long _earliestMs;

    public bool IsDue(long residentBytes, long nowMs)
    {
        long thresholdBytes = BaseBytes + (maxRequests * BytesPerRequest);
        if (residentBytes <= thresholdBytes || nowMs < _earliestMs)
        {
            // The runtime may have freed memory by itself, and growth counts from the lowest point.
            _bytesAfterTrim = Math.Min(_bytesAfterTrim, residentBytes);
            return false;
        }

        return residentBytes - _bytesAfterTrim >= MinGrowthBytes;
    }

    public void OnTrimmed(long residentBytes, long startedMs, long endedMs)
    {
        _bytesAfterTrim = residentBytes;
        _earliestMs = endedMs + (RunTimePerPause * (endedMs - startedMs));
    }
}
