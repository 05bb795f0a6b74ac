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

    private const uint SeedMask = (1u << SeedBits) - 1;

    public PgId WithoutShard => new(Pool, Seed);

    /// <summary>
    /// The seed and the shard as one number, for the disk and the wire. Without a shard, it is the seed.
    /// </summary>
    public uint ShardedSeed => Seed | ((uint)(Shard.Value + 1) << SeedBits);

    /// <summary>The reverse of <see cref="ShardedSeed"/>.</summary>
    public static PgId FromShardedSeed(long pool, uint value)
    {
        int shard = (int)(value >> SeedBits) - 1;
        return new PgId(pool, value & SeedMask, new ShardId(shard));
    }

    public int CompareTo(PgId other)
    {
        if (Pool != other.Pool)
        {
            return Pool.CompareTo(other.Pool);
        }

        if (Seed != other.Seed)
        {
            return Seed.CompareTo(other.Seed);
        }

        return Shard.Value.CompareTo(other.Shard.Value);
    }

    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{Pool}.{Seed:x}{Shard}");

    /// <summary>Parses an ID such as "1.2f", or "1.2fs3" for shard 3 of an erasure-coded PG.</summary>
    public static bool TryParseWithShard(string text, out PgId pg)
    {
        string[] parts = text.Split('s', 2);
        if (parts.Length == 1)
        {
            return TryParse(text, out pg);
        }

        pg = default;
        if (!TryParse(parts[0], out PgId withoutShard))
        {
            return false;
        }

        bool isNumber = int.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out int shard);
        if (!isNumber || shard >= ShardId.MaxCount)
        {
            return false;
        }

        pg = withoutShard with { Shard = new ShardId(shard) };
        return true;
    }

    /// <summary>Parses an ID such as "1.2f": the pool in decimal, a dot, and the seed in hexadecimal.</summary>
    public static bool TryParse(string? text, out PgId pg)
    {
        pg = default;
        int dot = text?.IndexOf('.', StringComparison.Ordinal) ?? -1;
        if (dot <= 0)
        {
            return false;
        }

        ReadOnlySpan<char> poolText = text.AsSpan(0, dot);
        if (!long.TryParse(poolText, NumberStyles.None, CultureInfo.InvariantCulture, out long pool))
        {
            return false;
        }

        ReadOnlySpan<char> seedText = text.AsSpan(dot + 1);
        if (!uint.TryParse(seedText, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out uint seed))
        {
            return false;
        }

        pg = new PgId(pool, seed);
        return true;
    }
}
