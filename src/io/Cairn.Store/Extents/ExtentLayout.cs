using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Extents;

/// <summary>How object data is divided.</summary>
internal static class ExtentLayout
{
    /// <summary>What one checksum covers.</summary>
    public const int UnitBytes = 4096;

    /// <summary>
    /// What one record of the extent map covers: a small overwrite of a large object rewrites one record. At 128 KiB a chunk overwritten
    /// in 4 KiB pieces is 32 extents, about 600 bytes.
    /// </summary>
    public const int ChunkBytes = 128 << 10;

    /// <summary>Data gets blocks of its own if the padding is at most its length divided by this.</summary>
    public const int UnusedFraction = 8;

    /// <summary>Whether data wastes little in blocks of its own.</summary>
    public static bool FillsBlocks(int length) => AlignedBuffer.RoundUp(length) - length <= length / UnusedFraction;

    public static int UnitCount(int storedLength) => (storedLength + UnitBytes - 1) / UnitBytes;

    /// <summary>A checksum for each unit of the data, the last of which may be short.</summary>
    public static uint[] SumsOf(ReadOnlySpan<byte> data)
    {
        uint[] sums = new uint[UnitCount(data.Length)];
        for (int unit = 0; unit < sums.Length; unit++)
        {
            int at = unit * UnitBytes;
            sums[unit] = Crc32C.Compute(data[at..Math.Min(at + UnitBytes, data.Length)]);
        }

        return sums;
    }
}
