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
    /// The products with each value of a byte's low four bits, and of its high four. Their sum is its product.
    /// </summary>
    /// <remarks>
    /// Source: Plank, Greenan and Miller, "Screaming Fast Galois Field Arithmetic Using Intel SIMD Instructions", 2013.
    /// </remarks>
    public readonly Vector128<byte> Low = CreateTable(value, shift: 0),
        High = CreateTable(value, shift: 4);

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
            for (int output = 0, product = GaloisField.Multiply(value, (byte)(1 << input)); output < 8; output++)
            {
                matrix |= (ulong)((product >> output) & 1) << ((8 * (7 - output)) + input);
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

/// <summary>For the bytes after the last whole register.</summary>
internal readonly unsafe record struct ByteMultiplier(byte Value) : IMultiplier<ByteMultiplier>
{
    public static ByteMultiplier MultiplyAdd(ByteMultiplier sum, ByteMultiplier bytes, Coefficient* coefficient) =>
        new(
            (byte)(
                sum.Value ^ ((byte*)&coefficient->Low)[bytes.Value & 15] ^ ((byte*)&coefficient->High)[bytes.Value >> 4]
            )
        );
}

/// <summary>TBL on ARM, and PSHUFB on x86, so the code for ARM is also tested there.</summary>
internal readonly unsafe record struct Shuffle128Multiplier(Vector128<byte> Value) : IMultiplier<Shuffle128Multiplier>
{
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static Shuffle128Multiplier MultiplyAdd(
        Shuffle128Multiplier sum,
        Shuffle128Multiplier bytes,
        Coefficient* coefficient
    ) =>
        new(
            sum.Value
                ^ Vector128.ShuffleNative(coefficient->Low, bytes.Value & Vector128.Create((byte)15))
                ^ Vector128.ShuffleNative(coefficient->High, bytes.Value >>> 4)
        );
}

internal readonly unsafe record struct Avx2Multiplier(Vector256<byte> Value) : IMultiplier<Avx2Multiplier>
{
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static Avx2Multiplier MultiplyAdd(Avx2Multiplier sum, Avx2Multiplier bytes, Coefficient* coefficient)
    {
        Vector256<byte> mask = Vector256.Create((byte)15),
            high = (bytes.Value.AsUInt16() >>> 4).AsByte() & mask;
        return new(
            sum.Value
                ^ Avx2.Shuffle(Avx2.BroadcastVector128ToVector256((byte*)&coefficient->Low), bytes.Value & mask)
                ^ Avx2.Shuffle(Avx2.BroadcastVector128ToVector256((byte*)&coefficient->High), high)
        );
    }
}

internal readonly unsafe record struct GfniMultiplier(Vector256<byte> Value) : IMultiplier<GfniMultiplier>
{
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static GfniMultiplier MultiplyAdd(GfniMultiplier sum, GfniMultiplier bytes, Coefficient* coefficient) =>
        new(
            sum.Value
                ^ Gfni.V256.GaloisFieldAffineTransform(bytes.Value, Vector256.Create(coefficient->Affine).AsByte(), 0)
        );
}
