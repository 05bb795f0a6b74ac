using System.Runtime.Intrinsics.X86;
using System.Text;
using Cairn.Common;
using Cairn.Common.Checksums;
using Xunit;

namespace Cairn.Maps.Tests.Checksums;

public sealed class Crc32CTests
{
    private static readonly byte[] Data = CreateData(70_000);

    private delegate uint UpdateFunction(uint state, ref ReadOnlySpan<byte> data);

    [Fact]
    public void The_checksum_matches_the_RFC_3720_test_vectors()
    {
        Assert.Equal(0xE3069283u, Crc32C.Compute(Encoding.ASCII.GetBytes("123456789")));
        Assert.Equal(0x8A9136AAu, Crc32C.Compute(new byte[32]));
        Assert.Equal(0x62A8AB43u, Crc32C.Compute(Enumerable.Repeat((byte)0xff, 32).ToArray()));
        Assert.Equal(0u, Crc32C.Compute([]));
    }

    [Fact]
    public void The_checksum_matches_a_bitwise_reference_at_every_length_and_alignment()
    {
        for (int length = 0; length < 1200; length++)
        {
            int from = length % 61;
            Assert.Equal(ComputeBitwise(Data.AsSpan(from, length)), Crc32C.Compute(Data.AsSpan(from, length)));
        }

        foreach (int length in (int[])[4079, 4080, 4081, 4096, 8160, 8191, 16384, 65536, 65599])
        {
            Assert.Equal(ComputeBitwise(Data.AsSpan(3, length)), Crc32C.Compute(Data.AsSpan(3, length)));
        }
    }

    [Fact]
    public void Folding_with_512_bit_registers_matches_the_serial_version()
    {
        Assert.SkipUnless(Pclmulqdq.V512.IsSupported, "this CPU does not support the instruction");
        AssertMatchesSerial(FoldingCrc32C.Update512);
    }

    [Fact]
    public void Folding_with_256_bit_registers_matches_the_serial_version()
    {
        Assert.SkipUnless(Pclmulqdq.V256.IsSupported, "this CPU does not support the instruction");
        AssertMatchesSerial(FoldingCrc32C.Update256);
    }

    [Fact]
    public void Three_way_interleaving_matches_the_serial_version()
    {
        Assert.SkipUnless(InterleavedCrc32C.IsSupported, "this CPU does not support the instruction");
        AssertMatchesSerial(InterleavedCrc32C.Update);
    }

    [Fact]
    public void Appending_a_second_part_equals_the_checksum_of_the_entire_input()
    {
        uint whole = Crc32C.Compute(Data.AsSpan(0, 10_000));
        foreach (int cut in (int[])[0, 1, 255, 256, 4095, 4096, 9999, 10_000])
        {
            Assert.Equal(whole, Crc32C.Append(Crc32C.Compute(Data.AsSpan(0, cut)), Data.AsSpan(cut, 10_000 - cut)));
        }
    }

    [Fact]
    public void Combining_block_checksums_equals_the_checksum_of_the_bytes()
    {
        for (int blocks = 0; blocks <= 16; blocks++)
        {
            uint[] sums =
            [
                .. Enumerable
                    .Range(0, blocks)
                    .Select(static b =>
                        Crc32C.Compute(Data.AsSpan(100 + (b * Crc32CCombiner.BlockBytes), Crc32CCombiner.BlockBytes))
                    ),
            ];
            Assert.Equal(
                Crc32C.Compute(Data.AsSpan(0, 100 + (blocks * Crc32CCombiner.BlockBytes))),
                Crc32CCombiner.Append(Crc32C.Compute(Data.AsSpan(0, 100)), sums)
            );
        }
    }

    [Fact]
    public void Hardware_and_software_block_shifts_give_the_same_result()
    {
        Assert.SkipUnless(Pclmulqdq.IsSupported, "this CPU does not support the instruction");
        foreach (uint sum in (uint[])[0, 1, 0x80000000, ~0u, 0xE3069283, 0x12345678])
        {
            Assert.Equal(Crc32CCombiner.ShiftBlockSoftware(sum), Crc32CCombiner.ShiftBlockHardware(sum));
        }
    }

    private static void AssertMatchesSerial(UpdateFunction updateFunction)
    {
        foreach (int length in (int[])[4080, 4096, 4352, 8191, 65536])
        {
            foreach (uint state in (uint[])[0, ~0u, 0x12345678])
            {
                ReadOnlySpan<byte> rest = Data.AsSpan(1, length);
                uint expected = Crc32C.UpdateSerial(state, rest);
                uint done = updateFunction(state, ref rest);
                Assert.True(rest.Length < length);
                Assert.Equal(expected, Crc32C.UpdateSerial(done, rest));
            }
        }
    }

    private static uint ComputeBitwise(ReadOnlySpan<byte> data)
    {
        uint state = ~0u;
        foreach (byte b in data)
        {
            state ^= b;
            for (int bit = 0; bit < 8; bit++)
            {
                state = (state >> 1) ^ ((state & 1) == 0 ? 0 : 0x82F63B78);
            }
        }

        return ~state;
    }

    private static byte[] CreateData(int length)
    {
        byte[] data = new byte[length];
        new Random(20_261_123).NextBytes(data);
        return data;
    }
}
