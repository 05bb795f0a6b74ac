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
    /// Adds one or more full groups of 256 bytes to a CRC state, using 512-bit registers, and advances the span past
    /// them.
    /// </summary>
    /// <returns>The new state.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static uint Update512(uint state, ref ReadOnlySpan<byte> data)
    {
        ref byte start = ref MemoryMarshal.GetReference(data);
        Vector512<ulong> shiftByGroup = Broadcast512(ShiftBy256Bytes.Low, ShiftBy256Bytes.High);

        // The first group fills the four registers, and the incoming state is added to its first bytes.
        Vector512<ulong> a = Load512(ref start, 0) ^ Vector512.CreateScalar((ulong)state);
        Vector512<ulong> b = Load512(ref start, 64);
        Vector512<ulong> c = Load512(ref start, 128);
        Vector512<ulong> d = Load512(ref start, 192);

        // A CRC is the remainder of a polynomial division. Folding multiplies a register by a constant that is
        // equivalent to appending one group of zeros, so that the next group can be added (XORed) to it.
        int consumed = 256;
        for (; data.Length - consumed >= 256; consumed += 256)
        {
            a = Fold(a, shiftByGroup) ^ Load512(ref start, consumed);
            b = Fold(b, shiftByGroup) ^ Load512(ref start, consumed + 64);
            c = Fold(c, shiftByGroup) ^ Load512(ref start, consumed + 128);
            d = Fold(d, shiftByGroup) ^ Load512(ref start, consumed + 192);
        }

        // The four registers are folded into the last one.
        Vector512<ulong> shiftByRegister = Broadcast512(ShiftBy64Bytes.Low, ShiftBy64Bytes.High);
        b ^= Fold(a, shiftByRegister);
        c ^= Fold(b, shiftByRegister);
        d ^= Fold(c, shiftByRegister);

        data = data[consumed..];

        // That register has the same remainder as all consumed bytes, so its CRC is theirs.
        uint lowerState = Reduce(0, d.GetLower());
        return Reduce(lowerState, d.GetUpper());
    }

    /// <summary>
    /// Adds one or more full groups of 128 bytes to a CRC state, using 256-bit registers, and advances the span past
    /// them.
    /// </summary>
    /// <returns>The new state.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static uint Update256(uint state, ref ReadOnlySpan<byte> data)
    {
        ref byte start = ref MemoryMarshal.GetReference(data);
        Vector256<ulong> shiftByGroup = Vector256.Create(Vector128.Create(ShiftBy128Bytes.Low, ShiftBy128Bytes.High));

        // The first group fills the four registers, and the incoming state is added to its first bytes.
        Vector256<ulong> a = Load256(ref start, 0) ^ Vector256.CreateScalar((ulong)state);
        Vector256<ulong> b = Load256(ref start, 32);
        Vector256<ulong> c = Load256(ref start, 64);
        Vector256<ulong> d = Load256(ref start, 96);

        // A CRC is the remainder of a polynomial division. Folding multiplies a register by a constant that is
        // equivalent to appending one group of zeros, so that the next group can be added (XORed) to it.
        int consumed = 128;
        for (; data.Length - consumed >= 128; consumed += 128)
        {
            a = Fold(a, shiftByGroup) ^ Load256(ref start, consumed);
            b = Fold(b, shiftByGroup) ^ Load256(ref start, consumed + 32);
            c = Fold(c, shiftByGroup) ^ Load256(ref start, consumed + 64);
            d = Fold(d, shiftByGroup) ^ Load256(ref start, consumed + 96);
        }

        // The four registers are folded into the last one.
        Vector256<ulong> shiftByRegister = Vector256.Create(Vector128.Create(ShiftBy32Bytes.Low, ShiftBy32Bytes.High));
        b ^= Fold(a, shiftByRegister);
        c ^= Fold(b, shiftByRegister);
        d ^= Fold(c, shiftByRegister);

        data = data[consumed..];

        // That register has the same remainder as all consumed bytes, so its CRC is theirs.
        return Reduce(0, d);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector512<ulong> Fold(Vector512<ulong> value, Vector512<ulong> factors) =>
        Pclmulqdq.V512.CarrylessMultiply(value, factors, LowHalves)
        ^ Pclmulqdq.V512.CarrylessMultiply(value, factors, HighHalves);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector256<ulong> Fold(Vector256<ulong> value, Vector256<ulong> factors) =>
        Pclmulqdq.V256.CarrylessMultiply(value, factors, LowHalves)
        ^ Pclmulqdq.V256.CarrylessMultiply(value, factors, HighHalves);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector512<ulong> Load512(ref byte start, int offset) =>
        Vector512.LoadUnsafe(ref start, (nuint)offset).AsUInt64();

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector256<ulong> Load256(ref byte start, int offset) =>
        Vector256.LoadUnsafe(ref start, (nuint)offset).AsUInt64();

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector512<ulong> Broadcast512(ulong low, ulong high)
    {
        Vector128<ulong> pair = Vector128.Create(low, high);
        return Vector512.Create(Vector256.Create(pair));
    }

    private static uint Reduce(uint state, Vector256<ulong> value)
    {
        for (int i = 0; i < Vector256<ulong>.Count; i++)
        {
            state = BitOperations.Crc32C(state, value[i]);
        }

        return state;
    }
}
