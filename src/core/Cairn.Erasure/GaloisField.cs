namespace Cairn.Erasure;

/// <summary>Arithmetic in GF(2^8) with the polynomial 0x11D, as in ISA-L and Jerasure. Addition is XOR.</summary>
internal static class GaloisField
{
    private const int Polynomial = 0x11D;

    private const int Size = 256;

    private static readonly byte[] Inverses = ComputeInverses();

    /// <summary>Multiplies by shift and add, and reduces by the polynomial after each shift.</summary>
    public static byte Multiply(byte a, byte b)
    {
        int product = 0;
        int shifted = a;
        for (int bits = b; bits != 0; bits >>= 1)
        {
            product ^= (bits & 1) * shifted;

            int overflowBit = shifted >> 7;
            shifted = (shifted << 1) ^ (overflowBit * Polynomial);
        }

        return (byte)product;
    }

    /// <returns>0 for 0, which has no inverse.</returns>
    public static byte Invert(byte a) => Inverses[a];

    private static byte[] ComputeInverses()
    {
        // Every nonzero element satisfies a^255 = 1, so its inverse is a^254.
        byte[] inverses = new byte[Size];
        for (int a = 0; a < Size; a++)
        {
            inverses[a] = Power((byte)a, Size - 2);
        }

        return inverses;
    }

    /// <summary>Raises an element to a power by repeated squaring.</summary>
    private static byte Power(byte a, int exponent)
    {
        byte result = 1;
        byte square = a;
        for (int bits = exponent; bits != 0; bits >>= 1)
        {
            if ((bits & 1) != 0)
            {
                result = Multiply(result, square);
            }

            square = Multiply(square, square);
        }

        return result;
    }
}
