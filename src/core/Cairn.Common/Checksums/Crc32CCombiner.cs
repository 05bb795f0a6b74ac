using System.Numerics;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;

namespace Cairn.Common.Checksums;

/// <summary>
/// Computes the CRC-32C of data whose blocks already have checksums. One multiplication shifts a remainder past a block
/// in a few nanoseconds, compared with two hundred for reading the block's bytes.
/// </summary>
public static class Crc32CCombiner
{
    /// <summary>
    /// The number of bytes that one checksum covers. This is the block size of the disk and of the store.
    /// </summary>
    public const int BlockBytes = 4096;

    private static readonly uint BlockShift = Crc32CPolynomial.PowerOfX(BlockBytes * 8);

    // The exponent is 33 less: the CRC instruction multiplies by x^32, and bit reflection shifts by one more position.
    private static readonly ulong BlockShiftFolded = Crc32CPolynomial.PowerOfX(BlockBytes * 8 - 33);

    /// <summary>
    /// Returns the CRC of the data that <paramref name="crc"/> covers, followed by full blocks with the given
    /// checksums.
    /// </summary>
    public static uint Append(uint crc, ReadOnlySpan<uint> checksums)
    {
        foreach (uint checksum in checksums)
        {
            uint shifted = Pclmulqdq.IsSupported ? ShiftBlockHardware(crc) : ShiftBlockSoftware(crc);
            crc = shifted ^ checksum;
        }

        return crc;
    }

    internal static uint ShiftBlockHardware(uint crc)
    {
        Vector128<ulong> remainder = Vector128.CreateScalar((ulong)crc);
        Vector128<ulong> factor = Vector128.CreateScalar(BlockShiftFolded);
        ulong product = Pclmulqdq.CarrylessMultiply(remainder, factor, 0x00).ToScalar();
        return BitOperations.Crc32C(0, product);
    }

    internal static uint ShiftBlockSoftware(uint crc) => Crc32CPolynomial.Multiply(crc, BlockShift);
}
