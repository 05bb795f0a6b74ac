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
        if (
            shards.Any(static s =>
                s.Meta.Keys.Any(static key => key.StartsWith("pending.", StringComparison.Ordinal))
                || s.Objects.Keys.Any(static id => id.IsPending)
            )
        )
        {
            yield return new Violation("no write stays pending", $"pg {pg} is idle, but a shard has a pending write");
        }

        (ReedSolomon code, ShardLayout layout) = (
            new(pool.DataShards, pool.Size - pool.DataShards),
            new(pool.DataShards, pool.StripeUnitBytes)
        );
        foreach (ObjectId id in shards.SelectMany(static s => s.Objects.Keys).Distinct())
        {
            ModelObject?[] states = [.. shards.Select(s => s.Objects.GetValueOrDefault(id))];
            string? problem =
                states
                    .DistinctBy(static s => s is null ? default : (s.Stat, (s with { Data = [] }).ComputeFingerprint()))
                    .Count() > 1
                    ? "its metadata differs: "
                        + string.Join(
                            ", ",
                            states.Select(static s => s is null ? "absent" : $"{s.Version}/{s.Data.Length}")
                        )
                : states
                    .Where(
                        (s, i) => s!.Data.AsSpan((int)layout.GetShardBytes(i, s.Stat.Size)).ContainsAnyExcept((byte)0)
                    )
                    .Any()
                    ? "a shard has data beyond its length"
                : !ShardSignature.AreConsistent(
                    code,
                    [.. states.Select(static (s, i) => (i, (ReadOnlyMemory<byte>)s!.Data))]
                )
                    ? "its parity does not match its data"
                : null;
            if (problem is not null)
            {
                yield return new Violation("shards are a codeword", $"pg {pg}, object {id}: {problem}");
            }
        }
    }
}
