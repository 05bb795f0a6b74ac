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

    /// <summary>Adds all full groups of three segments to a CRC state, and advances the span past them.</summary>
    /// <remarks>This method is hot from the start, and tiered compilation would optimize it too late.</remarks>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static uint Update(uint state, ref ReadOnlySpan<byte> data)
    {
        // MinBytes is the size of one group of three segments.
        while (data.Length >= MinBytes)
        {
            ReadOnlySpan<ulong> first = MemoryMarshal.Cast<byte, ulong>(data[..SegmentBytes]);
            ReadOnlySpan<ulong> second = MemoryMarshal.Cast<byte, ulong>(data[SegmentBytes..(2 * SegmentBytes)]);
            ReadOnlySpan<ulong> third = MemoryMarshal.Cast<byte, ulong>(data[(2 * SegmentBytes)..MinBytes]);

            // Each of the three equally long segments has its own state, so the CPU can overlap the instructions.
            ulong firstState = state;
            ulong secondState = 0;
            ulong thirdState = 0;
            for (int i = 0; i < first.Length && i < second.Length && i < third.Length; i++)
            {
                firstState = Sse42.X64.Crc32(firstState, first[i]);
                secondState = Sse42.X64.Crc32(secondState, second[i]);
                thirdState = Sse42.X64.Crc32(thirdState, third[i]);
            }

            state = CombineStates(firstState, secondState, thirdState);
            data = data[MinBytes..];
        }

        return state;
    }

    /// <summary>Returns the CRC state after three consecutive segments, given the state of each one.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static uint CombineStates(ulong first, ulong second, ulong third)
    {
        // A CRC is linear, so the states can be XORed once each is shifted past the segments that follow it. The CRC
        // instruction reduces the 64-bit products to 32 bits.
        ulong shifted = Multiply(first, TwoSegmentShift) ^ Multiply(second, OneSegmentShift);
        return (uint)(Sse42.X64.Crc32(0, shifted) ^ third);
    }

    private static ulong Multiply(ulong remainder, ulong factor) =>
        Pclmulqdq.CarrylessMultiply(Vector128.CreateScalar(remainder), Vector128.CreateScalar(factor), 0x00).ToScalar();
}
