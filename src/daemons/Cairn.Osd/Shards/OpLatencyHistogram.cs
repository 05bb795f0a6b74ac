using System.Numerics;

namespace Cairn.Osd.Shards;

/// <summary>
/// A latency histogram. Only one thread at a time adds to it, which costs almost nothing. Any thread may read it, but
/// may see the last operation only partly counted.
/// </summary>
internal sealed class OpLatencyHistogram
{
    /// <summary>The first bound is 2^7 = 128 us. Each further one is twice the one before, up to 16.8 s.</summary>
    private const int FirstBoundLog = 7;
    private const int Bounds = 18;

    private const double MicrosecondsPerSecond = 1e6;

    /// <summary>One bucket for each bound, and a last one for the operations above all bounds.</summary>
    private readonly long[] _counts = new long[Bounds + 1];

    public long Operations { get; private set; }

    public long Bytes { get; private set; }

    public long TotalLatencyUs { get; private set; }

    public void Add(long bytes, long latencyUs)
    {
        _counts[GetBucket(latencyUs)]++;
        Operations++;
        Bytes += bytes;
        TotalLatencyUs += latencyUs;
    }

    /// <summary>
    /// Adds up several histograms, bucket by bucket. The counts are not cumulative, and operations above the last bound
    /// are left out.
    /// </summary>
    public static IEnumerable<(double BoundSeconds, long Count)> Sum(IReadOnlyCollection<OpLatencyHistogram> all)
    {
        for (int bucket = 0; bucket < Bounds; bucket++)
        {
            long boundUs = 1L << (FirstBoundLog + bucket);
            long count = all.Sum(histogram => histogram._counts[bucket]);
            yield return (boundUs / MicrosecondsPerSecond, count);
        }
    }

    /// <summary>Returns the first bucket whose bound is at least the latency.</summary>
    private static int GetBucket(long latencyUs)
    {
        // Bounds are inclusive. Subtracting 1 keeps a latency that equals a bound in the bucket of that bound.
        ulong belowUs = (ulong)Math.Max(0, latencyUs - 1);
        int bucket = BitOperations.Log2(belowUs >> (FirstBoundLog - 1));
        return Math.Min(bucket, Bounds);
    }
}
