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

    public static int GetPageCount(int payloadBytes) =>
        (int)(((long)HeaderBytes + payloadBytes + PageBytes - 1) / PageBytes);

    /// <summary>Completes a block whose payload is in place.</summary>
    /// <returns>The number of its pages.</returns>
    public static int Seal(Span<byte> block, int payloadBytes, ulong table, int page)
    {
        block = block[..(GetPageCount(payloadBytes) * PageBytes)];
        block[(HeaderBytes + payloadBytes)..].Clear();
        BinaryPrimitives.WriteInt32LittleEndian(block[4..], payloadBytes);
        BinaryPrimitives.WriteUInt64LittleEndian(block[8..], table);
        BinaryPrimitives.WriteInt32LittleEndian(block[16..], page);
        BinaryPrimitives.WriteUInt32LittleEndian(block, Crc32C.Compute(block[4..]));
        return block.Length / PageBytes;
    }

    /// <returns>The number of the block's pages, or 0 if the header is not that of the expected block.</returns>
    public static int ReadPageCount(ReadOnlySpan<byte> block, IndexTable table, int page)
    {
        int pages = BinaryPrimitives.ReadInt32LittleEndian(block[4..]) is > 0 and var length ? GetPageCount(length) : 0;
        return
            BinaryPrimitives.ReadUInt64LittleEndian(block[8..]) == table.Id
            && BinaryPrimitives.ReadInt32LittleEndian(block[16..]) == page
            && pages <= table.Pages - page
            ? pages
            : 0;
    }

    /// <param name="block">All pages of the block.</param>
    /// <returns>The payload, or nothing if the checksum is wrong.</returns>
    public static ReadOnlySpan<byte> Open(ReadOnlySpan<byte> block) =>
        BinaryPrimitives.ReadUInt32LittleEndian(block) == Crc32C.Compute(block[4..])
            ? block.Slice(HeaderBytes, BinaryPrimitives.ReadInt32LittleEndian(block[4..]))
            : default;
}
