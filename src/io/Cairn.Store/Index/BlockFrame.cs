using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>
/// The frame of every block of a table: the CRC-32C of the rest (u32), the payload's length (u32), the table (u64), the
/// block's first page (u32), the payload, and zeroes up to the end of a page. The table and the page reveal a block
/// that was read from the wrong place.
/// </summary>
internal static class BlockFrame
{
    public const int PageBytes = IBlockFile.BlockSize;
    public const int HeaderBytes = 20;

    /// <summary>The payload of a block of one page. Only a block with a large record is longer.</summary>
    public const int PayloadBytes = PageBytes - HeaderBytes;

    // These are the offsets of the header's fields. The checksum comes first, and covers everything after it.
    private const int LengthOffset = 4;
    private const int TableOffset = 8;
    private const int PageOffset = 16;

    public static int GetPageCount(int payloadBytes) =>
        (int)(((long)HeaderBytes + payloadBytes + PageBytes - 1) / PageBytes);

    /// <summary>Completes a block whose payload is in place.</summary>
    /// <returns>The number of its pages.</returns>
    public static int Seal(Span<byte> block, int payloadBytes, ulong table, int page)
    {
        int pages = GetPageCount(payloadBytes);
        block = block[..(pages * PageBytes)];
        block[(HeaderBytes + payloadBytes)..].Clear();

        BinaryPrimitives.WriteInt32LittleEndian(block[LengthOffset..], payloadBytes);
        BinaryPrimitives.WriteUInt64LittleEndian(block[TableOffset..], table);
        BinaryPrimitives.WriteInt32LittleEndian(block[PageOffset..], page);
        BinaryPrimitives.WriteUInt32LittleEndian(block, ComputeChecksum(block));
        return pages;
    }

    /// <returns>The number of the block's pages, or 0 if the header is not that of the expected block.</returns>
    public static int ReadPageCount(ReadOnlySpan<byte> block, IndexTable table, int page)
    {
        int payloadBytes = BinaryPrimitives.ReadInt32LittleEndian(block[LengthOffset..]);
        ulong storedTable = BinaryPrimitives.ReadUInt64LittleEndian(block[TableOffset..]);
        int storedPage = BinaryPrimitives.ReadInt32LittleEndian(block[PageOffset..]);
        if (payloadBytes <= 0 || storedTable != table.Id || storedPage != page)
        {
            return 0;
        }

        int pages = GetPageCount(payloadBytes);
        bool fitsInTable = pages <= table.Pages - page;
        return fitsInTable ? pages : 0;
    }

    /// <summary>Verifies a block.</summary>
    /// <param name="block">All pages of the block.</param>
    /// <returns>The payload, or an empty span if the checksum is wrong.</returns>
    public static ReadOnlySpan<byte> Open(ReadOnlySpan<byte> block)
    {
        uint storedChecksum = BinaryPrimitives.ReadUInt32LittleEndian(block);
        if (storedChecksum != ComputeChecksum(block))
        {
            return default;
        }

        int payloadBytes = BinaryPrimitives.ReadInt32LittleEndian(block[LengthOffset..]);
        return block.Slice(HeaderBytes, payloadBytes);
    }

    private static uint ComputeChecksum(ReadOnlySpan<byte> block) => Crc32C.Compute(block[LengthOffset..]);
}
