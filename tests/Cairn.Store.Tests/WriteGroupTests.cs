using System.Security.Cryptography;
using Cairn.Store.Devices;

namespace Cairn.Store.Tests;

/// <summary>Tests writes that are submitted to the disk together.</summary>
public sealed class WriteGroupTests : IDisposable
{
    private const int Block = IBlockFile.BlockSize;

    private readonly string _directory = DiskDirectory.Create();

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Theory]
    [InlineData(1, 2)]
    [InlineData(5, 3)]
    [InlineData(40, 1)] // More writes than are submitted to the kernel in one call.
    [InlineData(2, 600)] // More pieces than fit in one write.
    public void All_writes_are_done_when_the_group_completes(int writes, int pieces)
    {
        using var storage = new DirectoryStorage(_directory);
        using IBlockFile file = storage.Open("file", create: true);
        var group = new WriteGroup();
        for (int round = 0; round < 2; round++)
        {
            using var data = new AlignedBuffer(writes * pieces * Block);
            RandomNumberGenerator.Fill(data.Span);
            for (int i = writes - 1; i >= 0; i--)
            {
                file.Write((long)i * pieces * Block, CreatePieces(data, i * pieces, pieces), group);
            }

            group.SubmitAndWait();

            using var read = new AlignedBuffer(data.Capacity);
            file.Read(0, read.Span);
            Assert.True(data.Span.SequenceEqual(read.Span));
        }
    }

    [Fact]
    public void A_failed_write_is_reported_after_all_others_have_completed()
    {
        using var storage = new DirectoryStorage(_directory);
        using IBlockFile file = storage.Open("file", create: true);
        var group = new WriteGroup();
        using var data = new AlignedBuffer(3 * Block);
        RandomNumberGenerator.Fill(data.Span);
        file.Write(0, CreatePieces(data, 0, 1), group);
        file.Write(Block + 1, CreatePieces(data, 1, 1), group); // Direct I/O rejects this unaligned offset.
        file.Write(2 * Block, CreatePieces(data, 2, 1), group);

        IOException refused = Assert.Throws<IOException>(group.SubmitAndWait);

        Assert.Contains("file", refused.Message, StringComparison.Ordinal);
        using var read = new AlignedBuffer(3 * Block);
        file.Read(0, read.Span);
        Assert.True(data.Span[..Block].SequenceEqual(read.Span[..Block]));
        Assert.True(data.Span[(2 * Block)..].SequenceEqual(read.Span[(2 * Block)..]));
        group.SubmitAndWait(); // The group is now empty.
    }

    private static unsafe IoBuffer[] CreatePieces(AlignedBuffer data, int first, int count) =>
        [.. Enumerable.Range(first, count).Select(i => new IoBuffer((byte*)data.Pin(i * Block).Pointer, Block))];
}
