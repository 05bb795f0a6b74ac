using System.Diagnostics;
using System.Runtime.Intrinsics.X86;
using Cairn.Common;
using Cairn.Common.Checksums;

namespace Cairn.Benchmarks.Checksums;

/// <summary>
/// Measures CRC-32C of 4 KiB and 64 KiB in cache with each implementation that this CPU supports, relative to the
/// serial instruction.
/// </summary>
internal static class Crc32CQuickBenchmark
{
    private delegate uint Update(uint state, ref ReadOnlySpan<byte> data);

    public static void Print(TextWriter output)
    {
        foreach (int bytes in new[] { 4096, 65536 })
        {
            byte[] data = new byte[bytes];
            double serial = MeasureBest(data, static (uint state, ref ReadOnlySpan<byte> d) =>
                Crc32C.UpdateSerial(state, d)
            );
            output.WriteLine($"{bytes} bytes: serial {bytes / serial / 1e9:f1} GB/s");
            Compare(
                "default",
                static (uint state, ref ReadOnlySpan<byte> d) => Crc32C.Append(state, d),
                isSupported: true
            );
            Compare("folding 512 bits", FoldingCrc32C.Update512, Pclmulqdq.V512.IsSupported);
            Compare("folding 256 bits", FoldingCrc32C.Update256, Pclmulqdq.V256.IsSupported);
            Compare("interleaving 3", InterleavedCrc32C.Update, InterleavedCrc32C.IsSupported);

            void Compare(string name, Update update, bool isSupported)
            {
                if (!isSupported)
                {
                    output.WriteLine($"  {name, -18} not supported by this CPU");
                    return;
                }

                double best = MeasureBest(data, update);
                output.WriteLine($"  {name, -18} {bytes / best / 1e9, 5:f1} GB/s, {serial / best:f1}x");
            }
        }
    }

    /// <summary>
    /// Returns the seconds per call in the best of many short runs, which is least affected by other load.
    /// </summary>
    private static double MeasureBest(byte[] data, Update update)
    {
        const int Calls = 256;
        double best = double.MaxValue;
        uint state = 0;
        // Run for a fixed time, not a fixed count, because tiered compilation optimizes hot code only after a delay.
        for (long began = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(began).TotalSeconds < 1.5; )
        {
            long start = Stopwatch.GetTimestamp();
            for (int call = 0; call < Calls; call++)
            {
                ReadOnlySpan<byte> rest = data;
                state = update(state, ref rest);
            }

            best = Math.Min(best, Stopwatch.GetElapsedTime(start).TotalSeconds / Calls);
        }

        GC.KeepAlive(state);
        return best;
    }
}
