using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;

namespace Cairn.Erasure;

/// <summary>A coefficient, in the forms in which the instructions multiply by it.</summary>
[StructLayout(LayoutKind.Sequential, Size = 48)] // Cairn.App/Kernels/kernels.c declares the same layout.
internal readonly struct Coefficient(byte value)
{
    /// <summary>
    /// The products with each value of a byte's low four bits. The product with the whole byte is the sum of an entry
    /// of this table and an entry of <see cref="High"/>.
    /// </summary>
    /// <remarks>
    /// Source: Plank, Greenan and Miller, "Screaming Fast Galois Field Arithmetic Using Intel SIMD Instructions", 2013.
    /// </remarks>
    public readonly Vector128<byte> Low = CreateTable(value, shift: 0);

    /// <summary>The products with each value of a byte's high four bits.</summary>
    public readonly Vector128<byte> High = CreateTable(value, shift: 4);

    /// <summary>
    /// The multiplication as an 8 by 8 matrix of bits. GF2P8MULB cannot be used, because it has the polynomial of AES.
    /// </summary>
    public readonly ulong Affine = CreateAffine(value);

    private static Vector128<byte> CreateTable(byte value, int shift)
    {
        Span<byte> products = stackalloc byte[16];
        for (int i = 0; i < products.Length; i++)
        {
            products[i] = GaloisField.Multiply(value, (byte)(i << shift));
        }

        return Vector128.Create<byte>(products);
    }

    /// <summary>Byte 7 - i selects the input bits whose parity is output bit i.</summary>
    private static ulong CreateAffine(byte value)
    {
        ulong matrix = 0;
        for (int input = 0; input < 8; input++)
        {
            int product = GaloisField.Multiply(value, (byte)(1 << input));
            for (int output = 0; output < 8; output++)
            {
                ulong bit = (ulong)((product >> output) & 1);
                int byteIndex = 7 - output;
                matrix |= bit << ((8 * byteIndex) + input);
            }
        }

        return matrix;
    }
}

/// <summary>A register of bytes, and one instruction set's way to multiply each of them by a coefficient.</summary>
internal unsafe interface IMultiplier<TSelf>
    where TSelf : unmanaged, IMultiplier<TSelf>
{
    /// <summary>Returns <paramref name="sum"/> plus the product.</summary>
    static abstract TSelf MultiplyAdd(TSelf sum, TSelf bytes, Coefficient* coefficient);
}

/// <summary>Multiplies one byte at a time. It handles the bytes after the last whole register.</summary>
internal readonly unsafe record struct ByteMultiplier(byte Value) : IMultiplier<ByteMultiplier>
{
    public static ByteMultiplier MultiplyAdd(ByteMultiplier sum, ByteMultiplier bytes, Coefficient* coefficient)
    {
        byte* lowTable = (byte*)&coefficient->Low;
        byte* highTable = (byte*)&coefficient->High;
        int product = lowTable[bytes.Value & 0x0F] ^ highTable[bytes.Value >> 4];
        return new((byte)(sum.Value ^ product));
    }
}

/// <summary>
/// Multiplies with 128-bit table lookups. They compile to TBL on ARM and to PSHUFB on x86, so the code for ARM is also
/// tested on x86.
/// </summary>
internal readonly unsafe record struct Shuffle128Multiplier(Vector128<byte> Value) : IMultiplier<Shuffle128Multiplier>
{
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static Shuffle128Multiplier MultiplyAdd(
        Shuffle128Multiplier sum,
        Shuffle128Multiplier bytes,
        Coefficient* coefficient
    )
    {
        Vector128<byte> lowBits = bytes.Value & Vector128.Create((byte)0x0F);
        Vector128<byte> highBits = bytes.Value >>> 4;
        Vector128<byte> lowProduct = Vector128.ShuffleNative(coefficient->Low, lowBits);
        Vector128<byte> highProduct = Vector128.ShuffleNative(coefficient->High, highBits);
        return new(sum.Value ^ lowProduct ^ highProduct);
    }
}

/// <summary>Multiplies with 256-bit table lookups.</summary>
internal readonly unsafe record struct Avx2Multiplier(Vector256<byte> Value) : IMultiplier<Avx2Multiplier>
{
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static Avx2Multiplier MultiplyAdd(Avx2Multiplier sum, Avx2Multiplier bytes, Coefficient* coefficient)
    {
        Vector256<byte> mask = Vector256.Create((byte)0x0F);
        Vector256<byte> lowBits = bytes.Value & mask;
        Vector256<byte> highBits = (bytes.Value.AsUInt16() >>> 4).AsByte() & mask;
        Vector256<byte> lowTable = Avx2.BroadcastVector128ToVector256((byte*)&coefficient->Low);
        Vector256<byte> highTable = Avx2.BroadcastVector128ToVector256((byte*)&coefficient->High);
        return new(sum.Value ^ Avx2.Shuffle(lowTable, lowBits) ^ Avx2.Shuffle(highTable, highBits));
    }
}

/// <summary>Multiplies with GFNI's affine transformation, which applies a matrix of bits to each byte.</summary>
internal readonly unsafe record struct GfniMultiplier(Vector256<byte> Value) : IMultiplier<GfniMultiplier>
{
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static GfniMultiplier MultiplyAdd(GfniMultiplier sum, GfniMultiplier bytes, Coefficient* coefficient)
    {
        Vector256<byte> matrix = Vector256.Create(coefficient->Affine).AsByte();
        Vector256<byte> product = Gfni.V256.GaloisFieldAffineTransform(bytes.Value, matrix, 0);
        return new(sum.Value ^ product);
    }
}
