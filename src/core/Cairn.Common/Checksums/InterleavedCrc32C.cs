using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;

namespace Cairn.Common.Checksums;

/// <summary>
/// Computes CRC-32C over three segments in parallel: the instruction has a latency of three cycles, but one can be
/// issued every cycle. The three remainders are combined by shifting the first two past the data that follows them.
/// Used on CPUs without wide carry-less multiplication.
/// </summary>
internal static class InterleavedCrc32C
{
    /// <summary>Three segments leave 16 bytes of the usual 4 KiB to the serial instruction.</summary>
    private const int SegmentBytes = 1360;

    public const int MinBytes = 3 * SegmentBytes;

    // The exponents are 33 less: the CRC instruction multiplies by x^32, and bit reflection shifts by one more
    // position.
    private static readonly ulong OneSegmentShift = Crc32CPolynomial.PowerOfX(SegmentBytes * 8 - 33);
    private static readonly ulong TwoSegmentShift = Crc32CPolynomial.PowerOfX(2 * SegmentBytes * 8 - 33);

    public static bool IsSupported => Sse42.X64.IsSupported && Pclmulqdq.IsSupported;

    [MethodImpl(MethodImplOptions.AggressiveOptimization)] // Hot from the start; tiered compilation would optimize it too late.
    public static uint Update(uint state, ref ReadOnlySpan<byte> data)
    {
        while (data.Length >= MinBytes)
        {
            ReadOnlySpan<ulong> first = MemoryMarshal.Cast<byte, ulong>(data[..SegmentBytes]);
            ReadOnlySpan<ulong> second = MemoryMarshal.Cast<byte, ulong>(data[SegmentBytes..(2 * SegmentBytes)]);
            ReadOnlySpan<ulong> third = MemoryMarshal.Cast<byte, ulong>(data[(2 * SegmentBytes)..MinBytes]);
            ulong a = state;
            ulong b = 0;
            ulong c = 0;
            for (int i = 0; i < first.Length && i < second.Length && i < third.Length; i++)
            {
                a = Sse42.X64.Crc32(a, first[i]);
                b = Sse42.X64.Crc32(b, second[i]);
                c = Sse42.X64.Crc32(c, third[i]);
            }

            state = (uint)(Sse42.X64.Crc32(0, Multiply(a, TwoSegmentShift) ^ Multiply(b, OneSegmentShift)) ^ c);
            data = data[MinBytes..];
        }

        return state;
    }

    private static ulong Multiply(ulong remainder, ulong factor) =>
        Pclmulqdq.CarrylessMultiply(Vector128.CreateScalar(remainder), Vector128.CreateScalar(factor), 0x00).ToScalar();
}
