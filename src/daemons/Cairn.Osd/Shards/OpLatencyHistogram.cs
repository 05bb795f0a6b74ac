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

    private readonly long[] _counts = new long[Bounds + 1];

    public long Operations { get; private set; }

    public long Bytes { get; private set; }

    public long TotalLatencyUs { get; private set; }

    public void Add(long bytes, long latencyUs)
    {
        int bucket = BitOperations.Log2((ulong)Math.Max(0, latencyUs - 1) >> (FirstBoundLog - 1));
        _counts[Math.Min(bucket, Bounds)]++;
        Operations++;
        Bytes += bytes;
        TotalLatencyUs += latencyUs;
    }

    /// <summary>
    /// Adds up several histograms, bucket by bucket. The counts are not cumulative, and operations above the last bound
    /// are left out.
    /// </summary>
    public static IEnumerable<(double BoundSeconds, long Count)> Sum(IReadOnlyCollection<OpLatencyHistogram> all) =>
        Enumerable.Range(0, Bounds).Select(i => ((1L << (FirstBoundLog + i)) / 1e6, all.Sum(c => c._counts[i])));
}
