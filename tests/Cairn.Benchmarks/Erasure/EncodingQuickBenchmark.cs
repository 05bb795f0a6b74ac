using System.Diagnostics;
using Cairn.Erasure;

namespace Cairn.Benchmarks.Erasure;

/// <summary>
/// Measures how many bytes of data one core encodes per second, with shards that fit in its caches and shards that do
/// not.
/// </summary>
internal static class EncodingQuickBenchmark
{
    public static void Print(TextWriter output)
    {
        Measure(output, k: 4, m: 2, bytes: 16 << 10);
        Measure(output, k: 4, m: 2, bytes: 1 << 20);
        Measure(output, k: 8, m: 3, bytes: 512 << 10);
    }

    /// <summary>Encodes k data shards of the given size into m parity shards.</summary>
    private static void Measure(TextWriter output, int k, int m, int bytes)
    {
        CodingMatrix encoder = new ReedSolomon(k, m).Encoder;
        ReadOnlyMemory<byte>[] data =
        [
            .. Enumerable.Range(0, k).Select(i => new Random(i).GetItems<byte>([1, 7, 200], bytes)),
        ];
        Memory<byte>[] parity = [.. Enumerable.Range(0, m).Select(_ => new byte[bytes])];
        Stopwatch clock = Stopwatch.StartNew();
        long encoded = 0;
        while (clock.ElapsedMilliseconds < 3000)
        {
            encoder.Apply(data, parity);
            encoded += k * bytes;
        }

        output.WriteLine(
            $"{k}+{m}, shards of {bytes >> 10} KiB: {encoded / clock.Elapsed.TotalSeconds / 1e9:0.0} GB/s"
        );
    }
}
