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
        foreach (
            (int k, int m, int bytes) in (ReadOnlySpan<(int, int, int)>)
                [(4, 2, 16 << 10), (4, 2, 1 << 20), (8, 3, 512 << 10)]
        )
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
}
