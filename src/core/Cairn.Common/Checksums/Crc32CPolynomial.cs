using System.Runtime.CompilerServices;

namespace Cairn.Common.Checksums;

/// <summary>
/// Powers of x modulo the CRC-32C polynomial, which carry-less multiplication uses to shift a remainder past the bytes
/// that follow it.
/// </summary>
internal static class Crc32CPolynomial
{
    private const uint Reflected = 0x82F63B78;

    /// <summary>The polynomial x^0, which is the highest bit in the bit-reflected form.</summary>
    private const uint One = 0x80000000;

    /// <summary>Returns x to the power <paramref name="n"/> modulo the polynomial, bit-reflected.</summary>
    public static uint PowerOfX(int n)
    {
        uint power = One;
        for (int i = 0; i < n; i++)
        {
            power = MultiplyByX(power);
        }

        return power;
    }

    /// <summary>
    /// Returns the bit-reflected product of two remainders, using shift and add for CPUs without carry-less
    /// multiplication.
    /// </summary>
    public static uint Multiply(uint a, uint b)
    {
        uint product = 0;
        while (a != 0)
        {
            if ((a & One) != 0)
            {
                product ^= b;
            }

            a <<= 1;
            b = MultiplyByX(b);
        }

        return product;
    }

    /// <summary>
    /// Returns the factors that shift 128 bits past <paramref name="bytes"/> bytes: one for the low half, which comes
    /// first and is therefore 64 bits more significant, and one for the high half.
    /// </summary>
    /// <remarks>
    /// The bit-reflected product of two 64-bit factors is off by one position, hence the shift. The halves lie 32 bits
    /// above and below the middle, so the powers are the distance in bits plus 32 and minus 32. Source: Gopal et al.,
    /// "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ", Intel 2009.
    /// </remarks>
    public static (ulong Low, ulong High) GetFoldConstants(int bytes)
    {
        int bits = bytes * 8;
        ulong low = (ulong)PowerOfX(bits + 32) << 1;
        ulong high = (ulong)PowerOfX(bits - 32) << 1;
        return (low, high);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static uint MultiplyByX(uint value)
    {
        uint reduction = (value & 1) == 0 ? 0 : Reflected;
        return (value >> 1) ^ reduction;
    }
}
