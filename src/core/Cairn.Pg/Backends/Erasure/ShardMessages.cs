using Cairn.Objects;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>The kinds of ranges that a shard can list for a head or clone.</summary>
public enum ExtentKind : byte
{
    /// <summary>The ranges that hold data.</summary>
    Allocated,

    /// <summary>The ranges in which a clone may differ from the next newer clone or the head.</summary>
    ChangedAfter,

    /// <summary>
    /// The ranges that may differ from the next older clone, or from an empty object if there is none.
    /// </summary>
    ChangedBefore,
}

/// <summary>Asks a shard to list one kind of ranges of a head or clone.</summary>
/// <param name="Snapshot">The clone, or <see cref="ObjectId.Head"/>.</param>
/// <param name="Kind">The ranges to list.</param>
public readonly record struct ExtentQuery(ulong Snapshot, ExtentKind Kind);

/// <summary>The primary's request for parts of one shard of an object.</summary>
/// <param name="Sequence">Identifies the request within the interval.</param>
/// <param name="State">The head or clone to read.</param>
/// <param name="Version">The version that the object's head must have. It is committed.</param>
/// <param name="Ranges">The ranges of the shard to read.</param>
/// <param name="Queries">The extents of the shard to list.</param>
/// <param name="IsRecovery">Whether the read is charged to recovery instead of to a client.</param>
public sealed record ShardRead(
    ulong Sequence,
    ObjectId State,
    Eversion Version,
    IReadOnlyList<DataRange> Ranges,
    IReadOnlyList<ExtentQuery> Queries,
    bool IsRecovery
) : PgMessage;

/// <summary>A shard's reply to a <see cref="ShardRead"/>.</summary>
/// <param name="Sequence">The sequence number of the request.</param>
/// <param name="Error">Why the shard cannot provide this version, or an empty string.</param>
/// <param name="Data">The content of the requested ranges, concatenated.</param>
/// <param name="Extents">The answer to each query.</param>
public sealed record ShardReadReply(
    ulong Sequence,
    string Error,
    ReadOnlyMemory<byte> Data,
    IReadOnlyList<IReadOnlyList<DataRange>> Extents
) : PgMessage
{
    /// <summary>Whether the shard does not have the version at all. Any other error concerns only the ranges.</summary>
    public bool LacksVersion { get; init; }
}

/// <summary>
/// A shard that has had pending writes for a while sends this to the primary. The primary sends it back, so that the
/// shard learns the committed version from <see cref="PgMessage.CommittedThrough"/>.
/// </summary>
public sealed record CommitPoll : PgMessage;
