using Cairn.Erasure;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks the shards of an idle PG: nothing is pending, and each head and clone is a codeword with the same metadata.
/// </summary>
internal static class ShardChecker
{
    public static IEnumerable<Violation> Check(Pool pool, PgId pg, ModelCollection[] shards)
    {
        if (shards.Any(HasPendingWrite))
        {
            yield return new Violation("no write stays pending", $"pg {pg} is idle, but a shard has a pending write");
        }

        var code = new ReedSolomon(pool.DataShards, pool.Size - pool.DataShards);
        var layout = new ShardLayout(pool.DataShards, pool.StripeUnitBytes);
        foreach (ObjectId id in shards.SelectMany(static shard => shard.Objects.Keys).Distinct())
        {
            ModelObject?[] pieces = [.. shards.Select(shard => shard.Objects.GetValueOrDefault(id))];
            string? problem = FindProblem(code, layout, pieces);
            if (problem is not null)
            {
                yield return new Violation("shards are a codeword", $"pg {pg}, object {id}: {problem}");
            }
        }
    }

    private static bool HasPendingWrite(ModelCollection shard) =>
        shard.Meta.Keys.Any(static key => key.StartsWith("pending.", StringComparison.Ordinal))
        || shard.Objects.Keys.Any(static id => id.IsPending);

    /// <param name="pieces">What each shard stores of one object, or null where it has nothing.</param>
    /// <returns>Why the pieces are not a codeword, or null if they are.</returns>
    private static string? FindProblem(ReedSolomon code, ShardLayout layout, ModelObject?[] pieces)
    {
        if (pieces.DistinctBy(GetMetadata).Count() > 1)
        {
            return "its metadata differs: " + string.Join(", ", pieces.Select(Describe));
        }

        // StripeChecker compares each readable byte of an object that has bad blocks.
        if (pieces.Any(static piece => piece!.BadRanges.Count > 0))
        {
            return null;
        }

        List<(int Shard, ReadOnlyMemory<byte> Bytes)> codeword = [];
        for (int shard = 0; shard < pieces.Length; shard++)
        {
            ModelObject piece = pieces[shard]!;
            int length = (int)layout.GetShardBytes(shard, piece.Stat.Size);
            if (piece.Data.AsSpan(length).ContainsAnyExcept((byte)0))
            {
                return "a shard has data beyond its length";
            }

            codeword.Add((shard, piece.Data));
        }

        return ShardSignature.AreConsistent(code, codeword) ? null : "its parity does not match its data";
    }

    /// <summary>Returns what must be equal on all shards, which is everything except for the data.</summary>
    private static (ObjectStat Stat, uint Fingerprint) GetMetadata(ModelObject? piece)
    {
        if (piece is null)
        {
            return default;
        }

        ModelObject withoutData = piece with { Data = [] };
        return (piece.Stat, withoutData.ComputeFingerprint());
    }

    private static string Describe(ModelObject? piece) =>
        piece is null ? "absent" : $"{piece.Version}/{piece.Data.Length}";
}
