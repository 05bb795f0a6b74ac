using System.Numerics;
using System.Runtime.Intrinsics.X86;

namespace Cairn.Erasure.Tests;

public sealed class ReedSolomonTests
{
    private readonly Random _random = new(1);

    private delegate void Apply(ReadOnlySpan<ReadOnlyMemory<byte>> inputs, ReadOnlySpan<Memory<byte>> outputs);

    private static IEnumerable<ReedSolomon> AllCodes =>
        from k in Enumerable.Range(2, 15)
        from m in Enumerable.Range(1, 8)
        select new ReedSolomon(k, m);

    [Theory]
    [InlineData("bytes")]
    [InlineData("128 bits")]
    [InlineData("AVX2")]
    [InlineData("GFNI")]
    [InlineData("GFNI as specified")]
    public void Every_instruction_set_computes_the_same_parity_as_ISA_L(string name)
    {
        Assert.SkipUnless(
            name switch
            {
                "AVX2" => Avx2.IsSupported,
                "GFNI" => Gfni.V256.IsSupported,
                _ => true,
            },
            $"requires {name}"
        );
        foreach (ReedSolomon code in AllCodes)
        {
            Apply apply = name switch
            {
                "bytes" => code.Encoder.Apply<ByteMultiplier>,
                "128 bits" => code.Encoder.Apply<Shuffle128Multiplier>,
                "AVX2" => code.Encoder.Apply<Avx2Multiplier>,
                "GFNI" => code.Encoder.Apply<GfniMultiplier>,
                _ => code.Encoder.Apply<AffineModel>,
            };
            foreach (int length in (int[])[_random.Next(1, 100), code.DataShards == 4 ? 8192 + 33 : 64])
            {
                byte[][] data = CreateShards(code.DataShards, length);
                Assert.Equal(IsaL.Encode(data, code.ParityShards), Run(apply, data, code.ParityShards));
            }
        }
    }

    [Theory]
    [InlineData(2, 1)]
    [InlineData(2, 8)]
    [InlineData(4, 2)]
    [InlineData(8, 3)]
    public void Every_choice_of_k_shards_determines_all_shards(int k, int m)
    {
        ReedSolomon code = new(k, m);
        foreach (
            int choice in Enumerable.Range(0, 1 << code.Shards).Where(bits => BitOperations.PopCount((uint)bits) == k)
        )
        {
            AssertDecodes(code, [.. Enumerable.Range(0, code.Shards).Where(shard => ((choice >> shard) & 1) == 1)]);
        }
    }

    [Fact]
    public void Every_code_decodes_from_shards_in_any_order() =>
        Assert.All(AllCodes, code => AssertDecodes(code, Shuffle(code.Shards)[..code.DataShards]));

    [Fact]
    public void Updated_parity_equals_newly_encoded_parity() => Assert.All(AllCodes, code =>
        {
            int[] changed = Shuffle(code.DataShards)[.._random.Next(1, code.DataShards + 1)];
            byte[][] old = CreateShards(code.DataShards, 50),
                written = CreateShards(changed.Length, 50);
            byte[][] data =
            [
                .. old.Select((shard, i) => changed.Contains(i) ? written[Array.IndexOf(changed, i)] : shard),
            ];
            byte[][] inputs = [.. changed.Select(i => old[i]), .. written, .. IsaL.Encode(old, code.ParityShards)];
            Assert.Equal(
                IsaL.Encode(data, code.ParityShards),
                Run(code.GetParityUpdater(changed).Apply, inputs, code.ParityShards)
            );
        });

    [Fact]
    public void Bad_arguments_are_rejected()
    {
        ReedSolomon code = new(2, 1);
        Assert.Throws<ArgumentOutOfRangeException>(() => new ReedSolomon(17, 1));
        Assert.All<int[]>(
            [
                [0],
                [0, 0],
                [0, 3],
                [-1, 0],
                [0, 1, 2],
            ],
            bad => Assert.Throws<ArgumentException>(() => code.GetDecoder(bad, [1]))
        );
        Assert.Throws<ArgumentException>(() => code.GetDecoder([0, 1], []));
        Assert.Throws<ArgumentException>(() => code.GetParityUpdater([2]));
        Assert.Throws<ArgumentException>(() => code.Encoder.Apply([new byte[2]], [new byte[2]]));
        Assert.Throws<ArgumentException>(() => code.Encoder.Apply([new byte[2], new byte[2]], [new byte[1]]));
    }

    /// <summary>The outputs start at odd addresses, hold garbage, and have a guard byte at each end.</summary>
    private static byte[][] Run(Apply apply, byte[][] inputs, int outputs)
    {
        byte[][] guarded =
        [
            .. Enumerable.Range(0, outputs).Select(_ => Enumerable.Repeat((byte)0xA5, inputs[0].Length + 2).ToArray()),
        ];
        apply([.. inputs], [.. guarded.Select(static buffer => buffer.AsMemory(1..^1))]);
        Assert.All(guarded, static buffer => Assert.True(buffer is [0xA5, .., 0xA5]));
        return [.. guarded.Select(static buffer => buffer[1..^1])];
    }

    private void AssertDecodes(ReedSolomon code, int[] sources)
    {
        byte[][] data = CreateShards(code.DataShards, 40);
        int[] wanted = Shuffle(code.Shards);
        byte[][] all = [.. data, .. IsaL.Encode(data, code.ParityShards)];
        CodingMatrix decoder = code.GetDecoder(sources, wanted);
        Assert.Equal(wanted.Select(i => all[i]), Run(decoder.Apply, [.. sources.Select(i => all[i])], code.Shards));
    }

    private int[] Shuffle(int count) => [.. Enumerable.Range(0, count).OrderBy(_ => _random.Next())];

    private byte[][] CreateShards(int count, int length)
    {
        byte[] bytes = new byte[count * length];
        _random.NextBytes(bytes);
        return [.. bytes.Chunk(length)];
    }

    /// <summary>GF2P8AFFINEQB as Intel's manual defines it, which checks the matrices on any CPU.</summary>
    private readonly unsafe record struct AffineModel(byte Value) : IMultiplier<AffineModel>
    {
        public static AffineModel MultiplyAdd(AffineModel sum, AffineModel bytes, Coefficient* coefficient)
        {
            int result = sum.Value;
            for (int bit = 0; bit < 8; bit++)
            {
                result ^= (BitOperations.PopCount((coefficient->Affine >> (8 * (7 - bit))) & bytes.Value) & 1) << bit;
            }

            return new((byte)result);
        }
    }
}
