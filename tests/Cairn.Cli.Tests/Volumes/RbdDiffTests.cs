using System.Text;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Transfer;
using CsCheck;

namespace Cairn.Cli.Tests.Volumes;

public sealed class RbdDiffTests
{
    /// <summary>Matches Ceph's documentation of the format byte for byte.</summary>
    private static readonly byte[] Sample =
    [
        .. "rbd diff v1\n"u8,
        (byte)'f', 1, 0, 0, 0, (byte)'a',
        (byte)'t', 2, 0, 0, 0, (byte)'b', (byte)'c',
        (byte)'s', 0, 0x10, 0, 0, 0, 0, 0, 0,
        (byte)'w', 4, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 7, 8, 9,
        (byte)'z', 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0,
        (byte)'e',
    ];

    [Fact]
    public async Task Diffs_are_encoded_in_the_Ceph_format()
    {
        Assert.Equal(
            Sample,
            [
                .. RbdDiff.Encode(new DiffHeader("a", "bc", 4096)),
                .. RbdDiff.Encode(new DiffRecord(4, 3, new byte[] { 7, 8, 9 })), 7, 8, 9,
                .. RbdDiff.Encode(new DiffRecord(256, 512, null)),
                RbdDiff.Tag.End,
            ]);
        (DiffHeader header, List<DiffRecord> records) = await ReadAsync(Sample);
        Assert.Equal(new DiffHeader("a", "bc", 4096), header);
        Assert.Equal([(4L, 3L, true), (256L, 512L, false)], records.Select(static r => (r.Offset, r.Length, r.Data is not null)));
        Assert.Equal([7, 8, 9], records[0].Data!.Value.ToArray());
    }

    [Fact]
    public async Task Truncated_or_corrupted_input_is_rejected_with_its_position()
    {
        for (int length = RbdDiff.Magic.Length; length < Sample.Length; length++)
        {
            CliException error = await Assert.ThrowsAsync<CliException>(() => ReadAsync(Sample[..length]));
            ErrorAssert.Is(ErrorCode.FileTruncated, error);
        }

        await Gen.Select(Gen.Int[RbdDiff.Magic.Length, Sample.Length - 1], Gen.Byte).SampleAsync(async (at, value) =>
        {
            byte[] damaged = [.. Sample];
            damaged[at] = value;
            try
            {
                await ReadAsync(damaged);
            }
            catch (CliException e)
            {
                Assert.Contains(e.Code, (ErrorCode[])[ErrorCode.FileCorrupt, ErrorCode.FileTruncated]);
            }
        });
    }

    [Fact]
    public async Task Peeked_bytes_are_read_again()
    {
        foreach (string text in new[] { "", "short", "longer than what was looked at" })
        {
            await using PeekableStream stream = await PeekableStream.OpenAsync(
                new MemoryStream(Encoding.ASCII.GetBytes(text)), RbdDiff.Magic.Length, CancellationToken.None);
            Assert.False(stream.TrySkip(RbdDiff.Magic.Span));
            using StreamReader reader = new(stream);
            Assert.Equal(text, await reader.ReadToEndAsync());
        }
    }

    private static async Task<(DiffHeader, List<DiffRecord>)> ReadAsync(byte[] bytes)
    {
        await using PeekableStream stream = await PeekableStream.OpenAsync(
            new MemoryStream(bytes), RbdDiff.Magic.Length, CancellationToken.None);
        Assert.True(stream.TrySkip(RbdDiff.Magic.Span));
        RbdDiffReader reader = new(stream);
        DiffHeader header = await reader.ReadHeaderAsync(CancellationToken.None);
        List<DiffRecord> records = [];
        await foreach (var record in reader.ReadRecordsAsync(CancellationToken.None))
        {
            records.Add(record);
        }

        return (header, records);
    }
}
