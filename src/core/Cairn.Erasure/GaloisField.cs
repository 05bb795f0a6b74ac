namespace Cairn.Erasure;

/// <summary>Arithmetic in GF(2^8) with the polynomial 0x11D, as in ISA-L and Jerasure. Addition is XOR.</summary>
internal static class GaloisField
{
    private const int Polynomial = 0x11D;

    private static readonly byte[] Inverses = [.. Enumerable.Range(0, 256).Select(static a => Power((byte)a, 254))];

    public static byte Multiply(byte a, byte b)
    {
        int product = 0;
        for (int shifted = a, bits = b; bits != 0; bits >>= 1)
        {
            product ^= (bits & 1) * shifted;
            shifted = (shifted << 1) ^ ((shifted >> 7) * Polynomial);
        }

        return (byte)product;
    }

    /// <returns>0 for 0, which has no inverse.</returns>
    public static byte Invert(byte a) => Inverses[a];

    private static byte Power(byte a, int exponent) =>
        exponent == 0 ? (byte)1 : Multiply(Power(Multiply(a, a), exponent / 2), exponent % 2 == 1 ? a : (byte)1);
}
