using Cairn.Erasure;
using Cairn.Objects;

namespace Cairn.Pg.Missing;

/// <summary>What the primary knows about the bad blocks of one version of an erasure-coded object.</summary>
internal sealed class DamageRecord(ObjectId id, Eversion version)
{
    public ObjectId Object { get; } = id;

    public Eversion Version { get; } = version;

    /// <summary>
    /// The shards that have yet to be repaired. Unlike a missing shard, a damaged one is still read and written,
    /// because other shards may need its good blocks.
    /// </summary>
    public SortedSet<PeerId> ShardsToRepair { get; init; } = [];

    /// <summary>The shards whose repair has failed since the last one that succeeded.</summary>
    public SortedSet<PeerId> FailedShards { get; init; } = [];

    /// <summary>Why the rebuild of a missing shard has stopped at a block, or null if none has.</summary>
    public RebuildDelay? Delay { get; set; }

    /// <summary>The blocks that a rebuild has omitted in this interval. Their grace period is not repeated.</summary>
    public HashSet<(ObjectId State, ByteRange Block)> OmittedBlocks { get; } = [];

    /// <summary>Whether an administrator has given up the blocks that cannot be decoded, in this interval.</summary>
    public bool IsMarkedLost { get; set; }

    /// <summary>The latest failure that only a scrub can resolve, or null if there has been none.</summary>
    public DamageFailure? Failure { get; set; }

    public bool IsEmpty => ShardsToRepair.Count == 0 && Delay is null && Failure is null;
}

/// <summary>Why a block that cannot be decoded has not been given up yet.</summary>
/// <param name="Awaited">The copies that may have the block, but have neither answered nor been given up.</param>
/// <param name="FailedAttempts">The rebuilds that have failed although all copies could be asked.</param>
/// <param name="RetryAtMs">The earliest time of the next attempt.</param>
internal sealed record RebuildDelay(IReadOnlyList<PeerId> Awaited, int FailedAttempts, long RetryAtMs);

/// <summary>A repair has failed, or a stripe has proved to have too few readable blocks.</summary>
/// <param name="Input">The serial number of the PG's input in which that happened.</param>
/// <param name="HasLostStripe">Whether a stripe was lost. A scrub alone cannot determine that.</param>
internal sealed record DamageFailure(ulong Input, bool HasLostStripe);
