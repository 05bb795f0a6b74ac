using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Common.Checksums;
using Xunit;

namespace Cairn.Objects.Tests;

public sealed class ChecksummedMemoryTests
{
    private const int Block = Crc32CCombiner.BlockBytes;
    private const int Start = 24;
    private const int Length = (5 * Block) + 700;
    private static readonly byte[] Array = CreateArray();

    [Theory]
    [InlineData(0, Length, 5)]
    [InlineData(0, 2 * Block, 2)]
    [InlineData(Block, (2 * Block) + 1, 2)]
    [InlineData(4 * Block, Block + 700, 1)]
    [InlineData(5 * Block, 700, 0)]
    [InlineData(1, 4 * Block, 0)] // The slice is not block-aligned.
    public void A_slice_has_the_checksums_of_its_full_blocks(int from, int length, int known)
    {
        ReadOnlyMemory<byte> slice = CreateChecksummed().Memory.Slice(from, length);
        ReadOnlySpan<uint> checksums = ChecksummedMemory.GetChecksums(slice);
        Assert.Equal(known, checksums.Length);
        for (int i = 0; i < known; i++)
        {
            Assert.Equal(Crc32C.Compute(slice.Span.Slice(i * Block, Block)), checksums[i]);
        }

        Assert.Equal(Crc32C.Append(77, Array.AsSpan(Start + from, length)), ChecksummedMemory.AppendCrc(77, slice));
    }

    [Fact]
    public void Plain_memory_has_no_checksums_and_is_scanned()
    {
        ReadOnlyMemory<byte> plain = Array.AsMemory(0, 3 * Block);
        Assert.True(ChecksummedMemory.GetChecksums(plain).IsEmpty);
        Assert.Equal(Crc32C.Compute(plain.Span), ChecksummedMemory.AppendCrc(0, plain));
        Assert.Equal(5u, ChecksummedMemory.AppendCrc(5, default));
    }

    [Fact]
    public void The_memory_exposes_its_underlying_array()
    {
        ReadOnlyMemory<byte> slice = CreateChecksummed().Memory.Slice(10, 20);
        Assert.True(MemoryMarshal.TryGetArray(slice, out ArraySegment<byte> segment));
        Assert.Equal(new ArraySegment<byte>(Array, Start + 10, 20), segment);
    }

    private static ChecksummedMemory CreateChecksummed() =>
        new(
            Array,
            Start,
            Length,
            [
                .. Enumerable
                    .Range(0, Length / Block)
                    .Select(static b => Crc32C.Compute(Array.AsSpan(Start + (b * Block), Block))),
            ]
        );

    private static byte[] CreateArray()
    {
        byte[] array = new byte[Start + Length + 100];
        new Random(1).NextBytes(array);
        return array;
    }
}
