using System.Buffers.Binary;

namespace Cairn.Bench;

/// <summary>
/// The data that the benchmark writes: seeded random bytes, stamped with the object's number every 512 bytes. A reader
/// can therefore verify every byte regardless of the write size, and can detect data from another object or an earlier
/// run.
/// </summary>
internal sealed class BenchPayload
{
    private const int StampInterval = 512;
    private const int StampBytes = sizeof(ulong);

    /// <summary>2^64 divided by the golden ratio. It spreads consecutive object numbers over all bits.</summary>
    private const ulong ObjectNumberMultiplier = 0x9E3779B97F4A7C15;

    private readonly byte[] _randomBytes;
    private readonly ulong _seed;

    public BenchPayload(ulong seed, int size)
    {
        _seed = seed;
        _randomBytes = new byte[size];

        int foldedSeed = (int)(seed ^ (seed >> 32));
        new Random(foldedSeed).NextBytes(_randomBytes);
    }

    /// <summary>Fills a buffer with the object's contents, starting at an offset.</summary>
    public void Fill(Span<byte> buffer, long objectNumber, int offset)
    {
        _randomBytes.AsSpan(offset, buffer.Length).CopyTo(buffer);
        WriteBlockHeaders(buffer, objectNumber, offset);
    }

    /// <summary>Like <see cref="Fill"/>, for a buffer that has already been filled for this offset.</summary>
    public void WriteBlockHeaders(Span<byte> buffer, long objectNumber, int offset)
    {
        Span<byte> stamp = stackalloc byte[StampBytes];
        foreach (Block block in EnumerateBlocks(offset, buffer.Length))
        {
            ReadOnlySpan<byte> stampBytes = GetStampBytes(block, objectNumber, stamp);
            stampBytes.CopyTo(buffer[(block.Start - offset)..]);
        }
    }

    /// <summary>
    /// Compares data with the object's expected contents at an offset. Returns null if they match, or a description of
    /// the difference.
    /// </summary>
    public string? FindMismatch(ReadOnlySpan<byte> data, long objectNumber, int offset, int length)
    {
        if (data.Length != length)
        {
            return $"returned {data.Length} bytes instead of {length} at offset {offset}";
        }

        Span<byte> stamp = stackalloc byte[StampBytes];
        foreach (Block block in EnumerateBlocks(offset, length))
        {
            ReadOnlySpan<byte> actualBlock = data[(block.Start - offset)..(block.End - offset)];
            string? mismatch = FindMismatchInBlock(actualBlock, block, GetStampBytes(block, objectNumber, stamp));
            if (mismatch is not null)
            {
                return mismatch;
            }
        }

        return null;
    }

    /// <summary>Checks one block, which is a stamp that identifies the object, followed by random bytes.</summary>
    private string? FindMismatchInBlock(ReadOnlySpan<byte> actual, Block block, ReadOnlySpan<byte> expectedStamp)
    {
        int stampLength = block.StampEnd - block.Start;
        if (!actual[..stampLength].SequenceEqual(expectedStamp))
        {
            return $"contains unexpected data at offset {block.Start}";
        }

        ReadOnlySpan<byte> expectedBody = _randomBytes.AsSpan(block.StampEnd, block.End - block.StampEnd);
        if (!actual[stampLength..].SequenceEqual(expectedBody))
        {
            return $"is corrupt between offsets {block.StampEnd} and {block.End}";
        }

        return null;
    }

    /// <summary>Enumerates the blocks in a range of an object. The first and the last are cut to the range.</summary>
    private static IEnumerable<Block> EnumerateBlocks(int offset, int length)
    {
        int end = offset + length;
        int firstBlockStart = offset - (offset % StampInterval);
        for (int blockStart = firstBlockStart; blockStart < end; blockStart += StampInterval)
        {
            yield return new Block(
                Start: Math.Max(blockStart, offset),
                StampEnd: Math.Clamp(blockStart + StampBytes, offset, end),
                End: Math.Min(blockStart + StampInterval, end)
            );
        }
    }

    /// <summary>
    /// Computes a block's stamp in <paramref name="stamp"/>, and returns the part of it that falls into the range. That
    /// part is empty if the range begins after the stamp.
    /// </summary>
    private ReadOnlySpan<byte> GetStampBytes(Block block, long objectNumber, Span<byte> stamp)
    {
        int offsetInBlock = block.Start % StampInterval;
        uint alignedStart = (uint)(block.Start - offsetInBlock);
        ulong value = _seed + ((ulong)objectNumber * ObjectNumberMultiplier) + alignedStart;
        BinaryPrimitives.WriteUInt64LittleEndian(stamp, value);

        int length = block.StampEnd - block.Start;
        return length > 0 ? stamp.Slice(offsetInBlock, length) : default;
    }

    /// <summary>
    /// The part of a block that is in a range, as offsets in the object. The stamp is followed by random bytes.
    /// </summary>
    private readonly record struct Block(int Start, int StampEnd, int End);
}
