using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Extents;

/// <summary>Defines how object data is divided into chunks and checksum units.</summary>
internal static class ExtentLayout
{
    /// <summary>The number of bytes covered by one checksum.</summary>
    public const int UnitBytes = 4096;

    /// <summary>
    /// The number of bytes covered by one extent map record, so that a small overwrite of a large object rewrites only
    /// one record. A 128 KiB chunk that is overwritten in 4 KiB pieces has 32 extents, about 600 bytes.
    /// </summary>
    public const int ChunkBytes = 128 << 10;

    /// <summary>
    /// Data that is moved is block-aligned if the padding is at most its length divided by this value. Padding does not count as used
    /// space, so every store has to reserve that much.
    /// </summary>
    public const int PaddingDivisor = 64;

    /// <summary>Data in the WAL may have more padding, because it is then not written again unless space is needed.</summary>
    private const int WalPaddingDivisor = 8;

    /// <summary>Whether data of this length can be block-aligned with little padding when it is moved.</summary>
    public static bool ShouldBlockAlign(int length) => GetPadding(length) <= length / PaddingDivisor;

    /// <summary>Whether data of this length is block-aligned in the WAL.</summary>
    public static bool ShouldBlockAlignInWal(int length) => GetPadding(length) <= length / WalPaddingDivisor;

    public static int GetChecksumUnitCount(int storedLength) => (storedLength + UnitBytes - 1) / UnitBytes;

    /// <summary>Computes a checksum for each unit of the data. The last unit may be short.</summary>
    public static uint[] ComputeChecksums(ReadOnlySpan<byte> data)
    {
        uint[] checksums = new uint[GetChecksumUnitCount(data.Length)];
        for (int unit = 0; unit < checksums.Length; unit++)
        {
            int start = unit * UnitBytes;
            int end = Math.Min(start + UnitBytes, data.Length);
            checksums[unit] = Crc32C.Compute(data[start..end]);
        }

        return checksums;
    }

    private static int GetPadding(int length) => AlignedBuffer.RoundUp(length) - length;
}
