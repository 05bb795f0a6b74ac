using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;

namespace Cairn.Common.Checksums;

/// <summary>
/// Computes CRC-32C by folding. Four wide registers consume four blocks at a time, and each is shifted past the
/// following blocks by carry-less multiplication. The final value has the same remainder as the entire input and is
/// reduced with the serial instruction.
/// </summary>
/// <remarks>
/// The update methods are hot from the start, and tiered compilation would optimize them too late. Each one advances
/// the span past the bytes that it has consumed.
/// </remarks>
internal static class FoldingCrc32C
{
    /// <summary>Below this size, the setup costs more than it gains.</summary>
    public const int MinBytes = 256;

    public const int MinWideBytes = 512;

    // These values select which 64-bit halves of each 128-bit lane a carry-less multiplication uses.
    private const byte LowHalves = 0x00;
    private const byte HighHalves = 0x11;

    // Each pair of factors shifts a value past the number of bytes in its name.
    private static readonly (ulong Low, ulong High) ShiftBy64Bytes = Crc32CPolynomial.GetFoldConstants(64);
    private static readonly (ulong Low, ulong High) ShiftBy256Bytes = Crc32CPolynomial.GetFoldConstants(256);
    private static readonly (ulong Low, ulong High) ShiftBy32Bytes = Crc32CPolynomial.GetFoldConstants(32);
    private static readonly (ulong Low, ulong High) ShiftBy128Bytes = Crc32CPolynomial.GetFoldConstants(128);

    /// <summary>
    /// Adds all full groups of 256 bytes to a CRC state, and advances the span past them. There must be at least one.
    /// It first folds them into 64 bytes with the same CRC, so that the slower CRC instruction processes only those.
    /// </summary>
    /// <returns>The new state.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static uint Update512(uint state, ref ReadOnlySpan<byte> data)
    {
        ref byte start = ref MemoryMarshal.GetReference(data);
        Vector512<ulong> shiftByGroup = Broadcast512(ShiftBy256Bytes);

        // The first group fills four registers. Continuing a CRC from a state is the same as XORing that state into
        // the first bytes and starting from 0.
        Vector512<ulong> a = Load512(ref start, 0) ^ Vector512.CreateScalar((ulong)state);
        Vector512<ulong> b = Load512(ref start, 64);
        Vector512<ulong> c = Load512(ref start, 128);
        Vector512<ulong> d = Load512(ref start, 192);

        // A CRC is a polynomial remainder, so moving bytes n bits later equals multiplying them by x^n modulo the CRC
        // polynomial. Shift does that with precomputed factors, and the XOR merges the result into the next group.
        int consumed = 256;
        for (; data.Length - consumed >= 256; consumed += 256)
        {
            a = Shift(a, shiftByGroup) ^ Load512(ref start, consumed);
            b = Shift(b, shiftByGroup) ^ Load512(ref start, consumed + 64);
            c = Shift(c, shiftByGroup) ^ Load512(ref start, consumed + 128);
            d = Shift(d, shiftByGroup) ^ Load512(ref start, consumed + 192);
        }

        // Each register is folded into its neighbor, until the last one stands for all consumed bytes.
        Vector512<ulong> shiftByRegister = Broadcast512(ShiftBy64Bytes);
        b ^= Shift(a, shiftByRegister);
        c ^= Shift(b, shiftByRegister);
        d ^= Shift(c, shiftByRegister);

        data = data[consumed..];

        // The incoming state is already part of that register, so its CRC starts from 0.
        uint lowerState = UpdateSerially(state: 0, d.GetLower());
        return UpdateSerially(lowerState, d.GetUpper());
    }

    /// <summary>
    /// Adds one or more full groups of 128 bytes to a CRC state, and advances the span past them. It first folds them
    /// into 32 bytes that have the same CRC, so that the slower CRC instruction has to process only those.
    /// </summary>
    /// <returns>The new state.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static uint Update256(uint state, ref ReadOnlySpan<byte> data)
    {
        ref byte start = ref MemoryMarshal.GetReference(data);
        Vector256<ulong> shiftByGroup = Broadcast256(ShiftBy128Bytes);

        // The first group fills four registers. Continuing a CRC from a state is the same as XORing that state into
        // the first bytes and starting from 0.
        Vector256<ulong> a = Load256(ref start, 0) ^ Vector256.CreateScalar((ulong)state);
        Vector256<ulong> b = Load256(ref start, 32);
        Vector256<ulong> c = Load256(ref start, 64);
        Vector256<ulong> d = Load256(ref start, 96);

        // A CRC is a polynomial remainder, so moving bytes n bits later equals multiplying them by x^n modulo the CRC
        // polynomial. Shift does that with precomputed factors, and the XOR merges the result into the next group.
        int consumed = 128;
        for (; data.Length - consumed >= 128; consumed += 128)
        {
            a = Shift(a, shiftByGroup) ^ Load256(ref start, consumed);
            b = Shift(b, shiftByGroup) ^ Load256(ref start, consumed + 32);
            c = Shift(c, shiftByGroup) ^ Load256(ref start, consumed + 64);
            d = Shift(d, shiftByGroup) ^ Load256(ref start, consumed + 96);
        }

        // Each register is folded into its neighbor, until the last one stands for all consumed bytes.
        Vector256<ulong> shiftByRegister = Broadcast256(ShiftBy32Bytes);
        b ^= Shift(a, shiftByRegister);
        c ^= Shift(b, shiftByRegister);
        d ^= Shift(c, shiftByRegister);

        data = data[consumed..];

        // The incoming state is already part of that register, so its CRC starts from 0.
        return UpdateSerially(state: 0, d);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector512<ulong> Shift(Vector512<ulong> value, Vector512<ulong> factors) =>
        Pclmulqdq.V512.CarrylessMultiply(value, factors, LowHalves)
        ^ Pclmulqdq.V512.CarrylessMultiply(value, factors, HighHalves);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector256<ulong> Shift(Vector256<ulong> value, Vector256<ulong> factors) =>
        Pclmulqdq.V256.CarrylessMultiply(value, factors, LowHalves)
        ^ Pclmulqdq.V256.CarrylessMultiply(value, factors, HighHalves);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector512<ulong> Load512(ref byte start, int offset) =>
        Vector512.LoadUnsafe(ref start, (nuint)offset).AsUInt64();

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector256<ulong> Load256(ref byte start, int offset) =>
        Vector256.LoadUnsafe(ref start, (nuint)offset).AsUInt64();

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector512<ulong> Broadcast512((ulong Low, ulong High) factors) =>
        Vector512.Create(Broadcast256(factors));

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector256<ulong> Broadcast256((ulong Low, ulong High) factors) =>
        Vector256.Create(Vector128.Create(factors.Low, factors.High));

    private static uint UpdateSerially(uint state, Vector256<ulong> value)
    {
        for (int i = 0; i < Vector256<ulong>.Count; i++)
        {
            state = BitOperations.Crc32C(state, value[i]);
        }

        return state;
    }
}
