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

    /// <summary>
    /// For each factor other than 0, the matrix that adds a multiple of its second input to the first.
    /// </summary>
    private static readonly CodingMatrix[] Adders =
    [
        .. Enumerable
            .Range(1, 255)
            .Select(static f => new CodingMatrix([
                [1, (byte)f],
            ])),
    ];

    /// <summary>
    /// Adds a range of a shard to its signature, which starts as zeroes. Ranges that are left out count as zeroes.
    /// </summary>
    /// <param name="seed">Any number, but the same for all shards.</param>
    public static void Add(Memory<byte> signature, ulong seed, ulong offset, ReadOnlyMemory<byte> data)
    {
        for (int length; !data.IsEmpty; offset += (ulong)length, data = data[length..])
        {
            length = Math.Min(data.Length, Bytes - (int)(offset % Bytes));
            Memory<byte> sum = signature.Slice((int)(offset % Bytes), length);
            ulong hash = ((offset / Bytes) + (seed * 0xD1342543DE82EF95)) * 0x9E3779B97F4A7C15;
            Adders[(((hash ^ (hash >> 32)) * 0xBF58476D1CE4E5B9) >> 32) % 255].Apply([sum, data[..length]], [sum]);
        }
    }

    /// <summary>Whether shards, or their signatures, belong to one codeword. Any k or fewer do.</summary>
    /// <param name="shards">Buffers of the same length, by the number of their shard, which may be repeated.</param>
    public static bool AreConsistent(ReedSolomon code, IReadOnlyList<(int Shard, ReadOnlyMemory<byte> Bytes)> shards)
    {
        (int Shard, ReadOnlyMemory<byte> Bytes)[] sources =
        [
            .. shards.DistinctBy(static s => s.Shard).Take(code.DataShards),
        ];
        return sources.Length < code.DataShards
            || shards
                .Except(sources)
                .All(other =>
                {
                    Memory<byte> expected = new byte[other.Bytes.Length];
                    code.GetDecoder([.. sources.Select(static s => s.Shard)], [other.Shard])
                        .Apply([.. sources.Select(static s => s.Bytes)], [expected]);
                    return other.Bytes.Span.SequenceEqual(expected.Span);
                });
    }
}
