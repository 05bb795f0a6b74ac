namespace Cairn.Erasure;

/// <summary>
/// A pseudorandom linear combination of a shard's blocks. The code is linear, so the signatures of an object's shards
/// are again a codeword. That shows whether the shards fit together, without sending them anywhere.
/// </summary>
/// <remarks>
/// An error in one block is always detected. Errors in several blocks cancel out for 1 seed in 255. Source: Schwarz and
/// Miller, "Store, Forget, and Check: Using Algebraic Signatures to Check Remotely Administered Storage", 2006.
/// </remarks>
public static class ShardSignature
{
    /// <summary>The length of a signature, and of a block.</summary>
    public const int Bytes = 4096;

    private const int NonzeroFactors = 255;

    /// <summary>
    /// For each factor other than 0, the matrix that adds a multiple of its second input to the first.
    /// </summary>
    private static readonly CodingMatrix[] Adders = [.. Enumerable.Range(1, NonzeroFactors).Select(CreateAdder)];

    /// <summary>
    /// Adds a range of a shard to its signature, which starts as zeroes. Ranges that are left out count as zeroes.
    /// </summary>
    /// <param name="seed">Any number, but the same for all shards.</param>
    public static void Add(Memory<byte> signature, ulong seed, ulong offset, ReadOnlyMemory<byte> data)
    {
        while (!data.IsEmpty)
        {
            int offsetInBlock = (int)(offset % Bytes);
            int length = Math.Min(data.Length, Bytes - offsetInBlock);
            Memory<byte> sum = signature.Slice(offsetInBlock, length);
            CodingMatrix adder = ChooseAdder(seed, block: offset / Bytes);
            adder.Apply(inputs: [sum, data[..length]], outputs: [sum]);

            offset += (ulong)length;
            data = data[length..];
        }
    }

    /// <summary>
    /// Whether erasure-coded shards agree: decoding from k of them must reproduce the others, where k is the number of
    /// data shards. It also works on their signatures, which are short digests that obey the same code.
    /// </summary>
    /// <param name="shards">Buffers of the same length, by the number of their shard, which may be repeated.</param>
    public static bool AreConsistent(ReedSolomon code, IReadOnlyList<(int Shard, ReadOnlyMemory<byte> Bytes)> shards)
    {
        // The first k different shards are the sources. Fewer than k cannot disagree.
        (int Shard, ReadOnlyMemory<byte> Bytes)[] sources =
        [
            .. shards.DistinctBy(static s => s.Shard).Take(code.DataShards),
        ];
        if (sources.Length < code.DataShards)
        {
            return true;
        }

        // Each remaining entry is compared with what the sources predict. Except compares buffers by identity, so a
        // second buffer for a source's shard is checked too.
        int[] sourceShards = [.. sources.Select(static s => s.Shard)];
        ReadOnlyMemory<byte>[] sourceBytes = [.. sources.Select(static s => s.Bytes)];
        foreach ((int shard, ReadOnlyMemory<byte> actual) in shards.Except(sources))
        {
            Memory<byte> expected = DecodeShard(code, sourceShards, sourceBytes, shard, actual.Length);
            if (!actual.Span.SequenceEqual(expected.Span))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Computes the content of one shard from the content of k source shards.</summary>
    private static Memory<byte> DecodeShard(
        ReedSolomon code,
        int[] sourceShards,
        ReadOnlyMemory<byte>[] sourceBytes,
        int shard,
        int length
    )
    {
        Memory<byte> decoded = new byte[length];
        CodingMatrix decoder = code.GetDecoder(sourceShards, wanted: [shard]);
        decoder.Apply(sourceBytes, [decoded]);
        return decoded;
    }

    private static CodingMatrix CreateAdder(int factor)
    {
        byte[] row = [1, (byte)factor];
        return new CodingMatrix([row]);
    }

    /// <summary>
    /// Chooses a block's factor by hashing its number with the seed. The multipliers only mix the bits.
    /// </summary>
    private static CodingMatrix ChooseAdder(ulong seed, ulong block)
    {
        ulong hash = block + (seed * 0xD1342543DE82EF95);
        hash *= 0x9E3779B97F4A7C15;
        hash ^= hash >> 32;
        hash *= 0xBF58476D1CE4E5B9;
        return Adders[(hash >> 32) % NonzeroFactors];
    }
}
