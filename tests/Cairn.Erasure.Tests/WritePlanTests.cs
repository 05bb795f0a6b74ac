namespace Cairn.Erasure.Tests;

public sealed class WritePlanTests
{
    private const int ShardBytes = 64;

    [Fact]
    public void After_any_changes_the_shards_are_the_encoding_of_the_object()
    {
        for (int seed = 0; seed < 3000; seed++)
        {
            Random random = new(seed);
            ReedSolomon code = new(random.Next(2, 10), random.Next(1, 4));
            ShardLayout layout = new(code.DataShards, 1 << random.Next(5));
            byte[] content = new byte[code.DataShards * ShardBytes];
            int oldSize = random.Next(content.Length + 1);
            random.NextBytes(content.AsSpan(0, oldSize));
            byte[][] shards = Encode(code, layout, content);
            RangeWrite[] writes =
            [
                .. Enumerable.Range(0, random.Next(1, 5)).Select(_ => CreateWrite(random, content.Length)),
            ];
            int absent = random.Next(2 * code.Shards);

            WritePlan plan = new(code, layout, (ulong)oldSize, writes, shard => shard != absent);
            List<RangeWrite>[] changes = plan.Encode([
                .. plan.Reads.Select(r => shards[r.Shard][(int)r.Range.From..(int)r.Range.To]),
            ]);

            foreach (RangeWrite write in writes)
            {
                Apply(write, content);
            }

            foreach ((List<RangeWrite> shardWrites, byte[] shard) in changes.Zip(shards))
            {
                foreach (RangeWrite write in shardWrites)
                {
                    Apply(write, shard);
                }
            }

            Assert.True(
                Encode(code, layout, content).Zip(shards).All(static s => s.First.SequenceEqual(s.Second)),
                $"seed {seed}"
            );
        }
    }

    [Theory]
    [InlineData(2, 1, 0, 4, 1, 2)]
    [InlineData(4, 2, 0, 4, 3, 3)]
    [InlineData(8, 3, 16, 4, 4, 4)]
    [InlineData(4, 2, 64, 128, 0, 6)]
    [InlineData(4, 2, 1024, 4, 0, 3)]
    public void A_write_touches_as_few_shards_as_possible(int k, int m, int offset, int length, int reads, int written)
    {
        RangeWrite write = new(new ByteRange((ulong)offset, (ulong)(offset + length)), new byte[length]);
        WritePlan plan = new(new ReedSolomon(k, m), new ShardLayout(k, 16), oldSize: 1024, [write], static _ => true);
        List<RangeWrite>[] changes = plan.Encode([.. plan.Reads.Select(static r => new byte[r.Range.Length])]);
        Assert.Equal((reads, written), (plan.Reads.Count, changes.Count(static shard => shard.Count > 0)));
    }

    [Fact]
    public void Zeroing_whole_stripes_stores_nothing()
    {
        WritePlan plan = new(
            new ReedSolomon(4, 2),
            new ShardLayout(4, 16),
            1000,
            [new(new ByteRange(64, 1000), default)],
            static _ => true
        );
        Assert.All(plan.Encode([]), static shard => Assert.True(Assert.Single(shard).Bytes.IsEmpty));
    }

    [Fact]
    public void Signatures_are_a_codeword_unless_a_shard_does_not_fit()
    {
        Random random = new(1);
        ReedSolomon code = new(4, 2);
        byte[] content = new byte[4 * 10_000];
        random.NextBytes(content);
        byte[][] data = [.. content.Chunk(10_000)];
        byte[][] shards = [.. data, .. IsaL.Encode(data, 2)];

        ReadOnlyMemory<byte> SignInTwoParts(byte[] shard, ulong seed)
        {
            byte[] signature = new byte[ShardSignature.Bytes];
            int split = random.Next(shard.Length);
            ShardSignature.Add(signature, seed, 0, shard.AsMemory(..split));
            ShardSignature.Add(signature, seed, (ulong)split, shard.AsMemory(split..));
            return signature;
        }

        bool AreConsistent(ulong seed) =>
            ShardSignature.AreConsistent(code, [.. shards.Select((shard, i) => (i, SignInTwoParts(shard, seed)))]);

        Assert.True(AreConsistent(1));
        shards[5][9000] ^= 1;
        Assert.DoesNotContain(Enumerable.Range(0, 300), seed => AreConsistent((ulong)seed));
        shards[5][9000 - ShardSignature.Bytes] ^= 1;
        Assert.InRange(Enumerable.Range(0, 300).Count(seed => AreConsistent((ulong)seed)), 0, 5);
    }

    private static RangeWrite CreateWrite(Random random, int limit)
    {
        int from = random.Next(limit),
            to = from + 1 + random.Next(Math.Min(limit - from, random.Next(2) == 0 ? 8 : limit));
        byte[] bytes = new byte[random.Next(3) == 0 ? 0 : to - from];
        random.NextBytes(bytes);
        return new RangeWrite(new ByteRange((ulong)from, (ulong)to), bytes);
    }

    private static void Apply(RangeWrite write, byte[] target) =>
        (write.Bytes.IsEmpty ? new byte[write.Range.Length] : write.Bytes).CopyTo(
            target.AsMemory((int)write.Range.From)
        );

    private static byte[][] Encode(ReedSolomon code, ShardLayout layout, byte[] content)
    {
        byte[][] data =
        [
            .. Enumerable
                .Range(0, code.DataShards)
                .Select(shard =>
                    content
                        .Chunk(layout.UnitBytes)
                        .Where((_, unit) => unit % code.DataShards == shard)
                        .SelectMany(static u => u)
                        .ToArray()
                ),
        ];
        return [.. data, .. IsaL.Encode(data, code.ParityShards)];
    }
}
