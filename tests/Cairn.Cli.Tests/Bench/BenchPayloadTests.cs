using Cairn.Bench;

namespace Cairn.Cli.Tests.Bench;

public sealed class BenchPayloadTests
{
    [Theory]
    [InlineData(1)]
    [InlineData(8)]
    [InlineData(4096)]
    [InlineData(4099)]
    [InlineData(20000)]
    public void Check_accepts_the_expected_data_and_detects_any_changed_byte(int size)
    {
        BenchPayload payload = new(99, size);
        byte[] data = new byte[size];
        payload.Fill(data, 7, 0);
        Assert.Null(payload.FindMismatch(data, 7, 0, size));
        for (int at = 0; at < size; at += Math.Max(1, size / 50))
        {
            data[at] ^= 0x40;
            Assert.NotNull(payload.FindMismatch(data, 7, 0, size));
            data[at] ^= 0x40;
        }
    }

    [Fact]
    public void Check_rejects_the_data_of_another_object()
    {
        BenchPayload payload = new(99, 8192);
        byte[] data = new byte[8192];
        payload.Fill(data, 7, 0);
        Assert.Contains("unexpected data", payload.FindMismatch(data, 8, 0, 8192)!, StringComparison.Ordinal);
    }

    [Fact]
    public void Check_rejects_a_chunk_at_the_wrong_offset()
    {
        BenchPayload payload = new(99, 16384);
        byte[] chunk = new byte[4096];
        payload.Fill(chunk, 7, 8192);
        Assert.Null(payload.FindMismatch(chunk, 7, 8192, 4096));
        Assert.NotNull(payload.FindMismatch(chunk, 7, 4096, 4096));
    }

    [Theory]
    [InlineData(7)]
    [InlineData(1024)]
    [InlineData(1300)]
    public void A_chunk_of_any_size_matches_the_same_range_of_the_entire_object(int size)
    {
        BenchPayload payload = new(99, size * 10);
        byte[] entire = new byte[size * 10];
        payload.Fill(entire, 7, 0);
        for (int offset = 0; offset < entire.Length; offset += size)
        {
            byte[] chunk = new byte[size];
            payload.Fill(chunk, 7, offset);
            Assert.Equal(entire[offset..(offset + size)], chunk);
            Assert.Null(payload.FindMismatch(chunk, 7, offset, size));
        }
    }

    [Fact]
    public void Check_rejects_a_short_read() =>
        Assert.Contains(
            "100 bytes instead of 4096",
            new BenchPayload(1, 4096).FindMismatch(new byte[100], 0, 0, 4096)!,
            StringComparison.Ordinal
        );
}
