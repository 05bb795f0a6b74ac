using System.IO.Pipelines;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Tests.Transfer;

public sealed class RawImageReaderTests
{
    private const int Chunk = ExtentBatch.MaxExtentBytes;

    [Theory]
    [InlineData("514649FB", 0, "qemu-img convert -f qcow2")]
    [InlineData("4B444D56", 0, "qemu-img convert -f vmdk")]
    [InlineData("7668647866696C65", 0, "qemu-img convert -f vhdx")]
    [InlineData("636F6E6563746978", 0, "qemu-img convert -f vpc")]
    [InlineData("636F6E6563746978", 3584, "qemu-img convert -f vpc")]
    [InlineData("7F10DABE", 64, "qemu-img convert -f vdi")]
    [InlineData("51454400", 0, "qemu-img convert -f qed")]
    [InlineData("576974686F7546726553706163457874", 0, "qemu-img convert -f parallels")]
    [InlineData("425A6839314159265359", 0, "bzip2 -d")]
    [InlineData("04224D18", 0, "lz4 -d")]
    [InlineData("1F8B08", 0, "gzip -d")]
    [InlineData("FD377A585A00", 0, "xz -d")]
    [InlineData("28B52FFD", 0, "zstd -d")]
    [InlineData("72626420646966662076310A", 0, "cairn volume import-diff")]
    [InlineData("72626420646966662076320A", 0, "rbd export-diff")]
    [InlineData("72626420696D6167652076320A", 0, "--export-format 1")]
    public async Task A_known_format_is_rejected_unless_the_check_is_skipped(string magic, int offset, string advice)
    {
        byte[] image = new byte[4096];
        Convert.FromHexString(magic).CopyTo(image, offset);
        VolumeException error = await Assert.ThrowsAsync<VolumeException>(() => ReadAsync(image, new()));
        ErrorAssert.Is(ErrorCode.WrongFileType, error.Reason, error.Message, advice, "--raw");
        Assert.Equal(image, await ReadAsync(image, new() { SkipFormatCheck = true }));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(512)]
    [InlineData(4097)]
    [InlineData(Chunk)]
    [InlineData(Chunk + 1)]
    public async Task A_pipe_must_have_exactly_the_given_size_but_a_file_may_be_smaller(int length)
    {
        byte[] image = [.. Enumerable.Range(0, length).Select(static i => (byte)(i / 5000 % 3 == 1 ? 0 : 7))];
        Assert.Equal(image, await ReadAsync(image, new() { Size = length }, isPipe: true));
        AssertBytes([.. image, 0], await ReadAsync(image, new() { Size = length + 1 }));
        await AssertFailsAsync(ErrorCode.FileTruncated, image, length + 1, isPipe: true);
        await AssertFailsAsync(ErrorCode.InvalidArgument, image, length - 1, isPipe: true);
        await AssertFailsAsync(ErrorCode.InvalidArgument, image, length - 1, isPipe: false);
        await AssertFailsAsync(ErrorCode.Usage, image, null, isPipe: true);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public Task An_empty_input_is_rejected(bool isPipe) => AssertFailsAsync(ErrorCode.FileTruncated, [], 4096, isPipe);

    private static async Task AssertFailsAsync(ErrorCode code, byte[] image, long? size, bool isPipe) =>
        Assert.Equal(
            code,
            (await Assert.ThrowsAsync<VolumeException>(() => ReadAsync(image, new() { Size = size }, isPipe))).Reason
        );

    private static async Task<byte[]> ReadAsync(byte[] image, VolumeImportOptions options, bool isPipe = false)
    {
        await using Stream input = isPipe
            ? PipeReader.Create(new MemoryStream(image)).AsStream()
            : new MemoryStream(image);
        RawImageReader reader = await RawImageReader.OpenAsync(input, options, CancellationToken.None);
        byte[] volume = new byte[reader.Size];
        await foreach (DiffRecord record in reader.ReadRecordsAsync(CancellationToken.None))
        {
            record.Data!.Value.CopyTo(volume.AsMemory((int)record.Offset));
        }

        return volume;
    }
}
