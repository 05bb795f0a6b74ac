namespace Cairn.Common.Checksums;

/// <summary>
/// Powers of x modulo the CRC-32C polynomial, which carry-less multiplication uses to shift a remainder past the bytes
/// that follow it.
/// </summary>
internal static class Crc32CPolynomial
{
    private const uint Reflected = 0x82F63B78;

    /// <summary>Returns x to the power <paramref name="n"/> modulo the polynomial, bit-reflected.</summary>
    public static uint PowerOfX(int n)
    {
        uint power = 0x80000000; // x^0
        for (int i = 0; i < n; i++)
        {
            power = (power >> 1) ^ ((power & 1) == 0 ? 0 : Reflected);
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
        for (; a != 0; a <<= 1)
        {
            product ^= (a & 0x80000000) == 0 ? 0 : b;
            b = (b >> 1) ^ ((b & 1) == 0 ? 0 : Reflected);
        }

        return product;
    }

    /// <summary>
    /// Returns the factors that shift 128 bits past <paramref name="bytes"/> bytes: one for the low half, which comes
    /// first and is therefore 64 bits more significant, and one for the high half.
    /// </summary>
    /// <remarks>
    /// The bit-reflected product of two 64-bit factors is off by one position, hence the shift. The halves lie 32 bits
    /// above and below the middle, so the powers are D + 32 and D - 32. Source: Gopal et al., "Fast CRC Computation for
    /// Generic Polynomials Using PCLMULQDQ", Intel 2009.
    /// </remarks>
    public static (ulong Low, ulong High) GetFoldConstants(int bytes) =>
        ((ulong)PowerOfX(bytes * 8 + 32) << 1, (ulong)PowerOfX(bytes * 8 - 32) << 1);
}
