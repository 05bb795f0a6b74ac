using Cairn.Maps.Volumes;
using Cairn.Volumes.Transfer;
using CsCheck;

namespace Cairn.Volumes.Tests.Transfer;

public sealed class RbdDiffTests
{
    /// <summary>Matches Ceph's documentation of the format byte for byte.</summary>
    private static readonly byte[] Sample =
    [
        .. "rbd diff v1\n"u8,
        (byte)'f',
        1,
        0,
        0,
        0,
        (byte)'a',
        (byte)'t',
        2,
        0,
        0,
        0,
        (byte)'b',
        (byte)'c',
        (byte)'s',
        0,
        0x10,
        0,
        0,
        0,
        0,
        0,
        0,
        (byte)'w',
        4,
        0,
        0,
        0,
        0,
        0,
        0,
        0,
        3,
        0,
        0,
        0,
        0,
        0,
        0,
        0,
        7,
        8,
        9,
        (byte)'z',
        0,
        1,
        0,
        0,
        0,
        0,
        0,
        0,
        0,
        2,
        0,
        0,
        0,
        0,
        0,
        0,
        (byte)'e',
    ];

    [Fact]
    public async Task Diffs_are_encoded_in_the_Ceph_format()
    {
        Assert.Equal(
            Sample,
            [
                .. RbdDiff.Encode(new DiffHeader("a", "bc", 4096)),
                .. RbdDiff.Encode(new DiffRecord(4, 3, new byte[] { 7, 8, 9 })),
                7,
                8,
                9,
                .. RbdDiff.Encode(new DiffRecord(256, 512, null)),
                RbdDiff.Tag.End,
            ]
        );
        (DiffHeader header, List<DiffRecord> records) = await ReadAsync(Sample);
        Assert.Equal(new DiffHeader("a", "bc", 4096), header);
        Assert.Equal(
            [(4L, 3L, true), (256L, 512L, false)],
            records.Select(static r => (r.Offset, r.Length, r.Data is not null))
        );
        Assert.Equal([7, 8, 9], records[0].Data!.Value.ToArray());
    }

    [Fact]
    public async Task Truncated_or_corrupted_input_is_rejected_with_its_position()
    {
        for (int length = 0; length < Sample.Length; length++)
        {
            VolumeException error = await Assert.ThrowsAsync<VolumeException>(() => ReadAsync(Sample[..length]));
            Assert.Equal(ErrorCode.FileTruncated, error.Reason);
        }

        await Gen.Select(Gen.Int[RbdDiff.Magic.Length, Sample.Length - 1], Gen.Byte)
            .SampleAsync(
                async (at, value) =>
                {
                    byte[] damaged = [.. Sample];
                    damaged[at] = value;
                    try
                    {
                        await ReadAsync(damaged);
                    }
                    catch (VolumeException e)
                    {
                        Assert.Contains(e.Reason, (ErrorCode[])[ErrorCode.FileCorrupt, ErrorCode.FileTruncated]);
                    }
                }
            );
    }

    [Fact]
    public async Task Trailing_bytes_and_records_beyond_the_size_are_rejected()
    {
        byte[] header = RbdDiff.Encode(new DiffHeader(null, null, 4096));
        byte[][] invalid =
        [
            [.. Sample, .. Sample],
            [.. header, .. RbdDiff.Encode(new DiffRecord(4096, 1, new byte[1])), 0, RbdDiff.Tag.End],
            [.. header, .. RbdDiff.Encode(new DiffRecord(0, 1L << 60, null)), RbdDiff.Tag.End],
        ];
        foreach (byte[] bytes in invalid)
        {
            Assert.Equal(
                ErrorCode.FileCorrupt,
                (await Assert.ThrowsAsync<VolumeException>(() => ReadAsync(bytes))).Reason
            );
        }

        Assert.Equal(
            ErrorCode.WrongFileType,
            (await Assert.ThrowsAsync<VolumeException>(() => ReadAsync(new byte[4096]))).Reason
        );
    }

    [Fact]
    public void Snapshot_names_are_mapped_to_valid_and_distinct_ones()
    {
        Assert.Equal(("monday", "rbd-20261226"), (RbdDiff.MapName("monday"), RbdDiff.MapName("20261226")));
        Assert.Equal("rbd-a_b-c8687a08", RbdDiff.MapName("a b")); // Existing copies depend on this.
        string[] names = ["a b", "a/b", "a_b", "\u001b", new('1', 200), new('1', 201)];
        Assert.All(names, static name => Assert.Null(VolumeNames.ValidateSnapshot(RbdDiff.MapName(name))));
        Assert.Distinct(names.Select(RbdDiff.MapName));
    }

    private static async Task<(DiffHeader, List<DiffRecord>)> ReadAsync(byte[] bytes)
    {
        RbdDiffReader reader = new(new MemoryStream(bytes));
        DiffHeader header = await reader.ReadHeaderAsync(CancellationToken.None);
        List<DiffRecord> records = [];
        await foreach (var record in reader.ReadRecordsAsync(CancellationToken.None))
        {
            records.Add(record);
        }

        return (header, records);
    }
}
