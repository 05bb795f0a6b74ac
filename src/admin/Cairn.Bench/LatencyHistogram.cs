using System.Numerics;

namespace Cairn.Bench;

/// <summary>
/// Counts durations in buckets whose width is at most 1/64 of their value, so percentiles are accurate to 2 % and need
/// only a few KiB regardless of the number of operations. Not thread-safe: each worker has its own histogram, and they
/// are merged at the end.
/// </summary>
internal sealed class LatencyHistogram
{
    private const int SubBits = 6;
    private const int SubBuckets = 1 << SubBits;

    private readonly long[] _counts = new long[64 * SubBuckets];

    public long Count { get; private set; }

    public long MaxMicroseconds { get; private set; }

    public long SumMicroseconds { get; private set; }

    public void Add(TimeSpan duration)
    {
        long microseconds = Math.Max(0, (long)duration.TotalMicroseconds);
        _counts[GetBucket(microseconds)]++;
        Count++;
        SumMicroseconds += microseconds;
        MaxMicroseconds = Math.Max(MaxMicroseconds, microseconds);
    }

    public void Add(LatencyHistogram other)
    {
        for (int i = 0; i < _counts.Length; i++)
        {
            _counts[i] += other._counts[i];
        }

        Count += other.Count;
        SumMicroseconds += other.SumMicroseconds;
        MaxMicroseconds = Math.Max(MaxMicroseconds, other.MaxMicroseconds);
    }

    public double MeanMicroseconds => Count == 0 ? 0 : (double)SumMicroseconds / Count;

    /// <summary>Returns the duration, in microseconds, that the given fraction of all samples did not exceed.</summary>
    public long GetPercentile(double fraction)
    {
        long rank = (long)Math.Ceiling(fraction * Count);
        long seen = 0;
        for (int bucket = 0; bucket < _counts.Length; bucket++)
        {
            seen += _counts[bucket];
            if (seen >= rank && seen > 0)
            {
                return Math.Min(GetUpperBound(bucket), MaxMicroseconds);
            }
        }

        return MaxMicroseconds;
    }

    /// <summary>
    /// Groups the samples by powers of two, starting with the first nonempty group. Each count covers the range from
    /// the previous bound up to, but excluding, its own.
    /// </summary>
    public IEnumerable<(long BelowMicroseconds, long Count)> GroupByPowersOfTwo()
    {
        long seen = 0;
        for (int power = 0; seen < Count; power++)
        {
            long upperBound = 1L << power;
            long count = CountSamples(fromMicroseconds: upperBound / 2, belowMicroseconds: upperBound);
            seen += count;
            if (seen > 0)
            {
                yield return (upperBound, count);
            }
        }
    }

    /// <summary>Counts the samples in a range. Both bounds must be the lowest value of a bucket.</summary>
    private long CountSamples(long fromMicroseconds, long belowMicroseconds)
    {
        int endBucket = GetBucket(belowMicroseconds);
        long count = 0;
        for (int bucket = GetBucket(fromMicroseconds); bucket < endBucket; bucket++)
        {
            count += _counts[bucket];
        }

        return count;
    }

    /// <summary>
    /// Returns the bucket of a duration. The first 64 buckets are one microsecond wide. After that, each power of two
    /// has 64 buckets.
    /// </summary>
    private static int GetBucket(long value)
    {
        int highestBit = BitOperations.Log2((ulong)Math.Max(value, 1));
        int shift = Math.Max(0, highestBit - SubBits);
        return (shift * SubBuckets) + (int)(value >> shift);
    }

    /// <summary>Returns the longest duration in a bucket, in microseconds.</summary>
    private static long GetUpperBound(int bucket)
    {
        int shift = Math.Max(0, (bucket / SubBuckets) - 1);
        long lowerBound = (bucket - ((long)shift * SubBuckets)) << shift;
        long width = 1L << shift;
        return lowerBound + (width - 1);
    }
}
