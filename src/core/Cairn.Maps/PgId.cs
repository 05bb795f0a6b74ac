using System.Globalization;

namespace Cairn.Maps;

/// <summary>
/// The ID of a placement group: its pool and placement seed. It is formatted as in Ceph, with the seed in hexadecimal:
/// <c>1.2f</c>. An OSD adds the shard to name its part of an erasure-coded PG: <c>1.2fs3</c>. Maps, clients and
/// monitors use IDs without a shard.
/// </summary>
public readonly record struct PgId(long Pool, uint Seed, ShardId Shard = default) : IComparable<PgId>
{
    /// <summary>A pool has far fewer PGs than this, which leaves the high bits of a seed for the shard.</summary>
    private const int SeedBits = 27;

    public PgId WithoutShard => new(Pool, Seed);

    /// <summary>
    /// The seed and the shard as one number, for the disk and the wire. Without a shard, it is the seed.
    /// </summary>
    public uint ShardedSeed => Seed | ((uint)(Shard.Value + 1) << SeedBits);

    public static PgId FromShardedSeed(long pool, uint value) =>
        new(pool, value & ((1u << SeedBits) - 1), new ShardId((int)(value >> SeedBits) - 1));

    public int CompareTo(PgId other) =>
        Pool != other.Pool ? Pool.CompareTo(other.Pool)
        : Seed != other.Seed ? Seed.CompareTo(other.Seed)
        : Shard.Value.CompareTo(other.Shard.Value);

    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{Pool}.{Seed:x}{Shard}");

    /// <summary>Parses an ID that may have a shard.</summary>
    public static bool TryParseWithShard(string text, out PgId pg)
    {
        (string[] parts, int shard) = (text.Split('s', 2), -1);
        bool isValid =
            TryParse(parts[0], out pg)
            && (
                parts is [_]
                || (
                    int.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out shard)
                    && shard < ShardId.MaxCount
                )
            );
        pg = isValid ? pg with { Shard = new ShardId(shard) } : default;
        return isValid;
    }

    /// <summary>Parses an ID without a shard.</summary>
    public static bool TryParse(string? text, out PgId pg)
    {
        pg = default;
        int dot = text?.IndexOf('.', StringComparison.Ordinal) ?? -1;
        if (
            dot <= 0
            || !long.TryParse(text.AsSpan(0, dot), NumberStyles.None, CultureInfo.InvariantCulture, out long pool)
            || !uint.TryParse(
                text.AsSpan(dot + 1),
                NumberStyles.AllowHexSpecifier,
                CultureInfo.InvariantCulture,
                out uint seed
            )
        )
        {
            return false;
        }

        pg = new PgId(pool, seed);
        return true;
    }
}
