using System.Collections.Immutable;

namespace Cairn.Maps;

public enum PoolType : byte
{
    Replicated = 1,
    Erasure = 3,
}

[Flags]
public enum PoolFlags : uint
{
    None = 0,
    HashPsPool = 1,
    Full = 2,
    NoDelete = 1 << 4,
    NoPgChange = 1 << 5,
    NoSizeChange = 1 << 6,
    NoScrub = 1 << 9,
    NoDeepScrub = 1 << 10,

    /// <summary>
    /// The pool's volume directory is the monitors' backup of the catalog, and only they can write it.
    /// </summary>
    VolumeCatalog = 1 << 24,
}

/// <summary>A pool and its settings, such as the PG count, the replica count and the CRUSH rule.</summary>
public sealed record Pool
{
    public required long Id { get; init; }

    public required string Name { get; init; }

    public PoolType Type { get; init; } = PoolType.Replicated;

    /// <summary>The number of replicas (or shards) of each object.</summary>
    public required int Size { get; init; }

    /// <summary>
    /// The number of shards that hold data (k) in an erasure-coded pool, where the others hold parity. Otherwise 0.
    /// </summary>
    public int DataShards { get; init; }

    /// <summary>The number of consecutive bytes of an object that one shard holds, or 0 in a replicated pool.</summary>
    public int StripeUnitBytes { get; init; }

    /// <summary>The minimum number of acting OSDs that a PG needs to serve I/O.</summary>
    public required int MinSize { get; init; }

    public required uint PgNum { get; init; }

    public required uint PgpNum { get; init; }

    public required int CrushRule { get; init; }

    public PoolFlags Flags { get; init; } = PoolFlags.HashPsPool;

    public Epoch CreatedIn { get; init; }

    public Epoch LastChange { get; init; }

    /// <summary>
    /// The number of stored bytes (before replication) above which writes are rejected, or 0 for no limit.
    /// </summary>
    public ulong QuotaMaxBytes { get; init; }

    public ulong QuotaMaxObjects { get; init; }

    /// <summary>
    /// Options without a field of their own (<c>target_max_misplaced_ratio</c>, application tags, ...), by name.
    /// </summary>
    public ImmutableSortedDictionary<string, string> Options { get; init; } =
        ImmutableSortedDictionary.Create<string, string>(StringComparer.Ordinal);

    /// <summary>
    /// Estimates what the OSDs store for these objects from their mean size. Each parity shard is as long as the first
    /// data shard, which holds all of an object that is smaller than a stripe unit.
    /// </summary>
    public double EstimateRawBytes(double bytes, double objects)
    {
        if (DataShards == 0)
        {
            return bytes * Size;
        }

        double firstStripeUnitBytes = Math.Min(bytes, objects * StripeUnitBytes);
        double bytesPerParityShard = Math.Max(bytes / DataShards, firstStripeUnitBytes);
        int parityShards = Size - DataShards;
        return bytes + (bytesPerParityShard * parityShards);
    }
}
