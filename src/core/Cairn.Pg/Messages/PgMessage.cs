using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Messages;

/// <summary>A message between two replicas of a PG.</summary>
public abstract record PgMessage
{
    /// <summary>The PG, with the receiver's shard.</summary>
    public required PgId Pg { get; init; }

    public ShardId FromShard { get; init; }

    /// <summary>
    /// From the active primary of an erasure-coded PG, the version up to which every shard has the log. Otherwise null.
    /// </summary>
    public Eversion? CommittedThrough { get; init; }

    /// <summary>
    /// The epoch of the sender's map. A message from before the receiver's interval is dropped; one from a future epoch
    /// waits for the map.
    /// </summary>
    public required Epoch Epoch { get; init; }

    /// <summary>
    /// Whether an OSD that does not have the PG must create it to handle the message (see
    /// <see cref="PlacementGroup.CreateForMessage"/>).
    /// </summary>
    public virtual bool CreatesPg => false;
}

/// <summary>A peering message that announces the sender's protocol version.</summary>
public abstract record VersionedPgMessage : PgMessage
{
    /// <summary>The newest <see cref="PgProtocol"/> version that the receiver may use with the sender.</summary>
    public uint ProtocolVersion { get; init; } = PgProtocol.Oldest;
}

public enum QueryKind : byte
{
    /// <summary>Requests a <see cref="PgNotify"/>.</summary>
    Info = 1,

    /// <summary>
    /// Requests a <see cref="PgLogReply"/> with the log after <see cref="PgQuery.Since"/> and the missing set.
    /// </summary>
    Log = 2,
}

/// <summary>A query from the primary to a peer during peering.</summary>
public sealed record PgQuery(QueryKind Kind, Eversion Since) : PgMessage;

/// <summary>A read lease that the primary of a past interval may still hold.</summary>
/// <param name="RemainingMs">
/// An upper bound on the remaining lease time, counted from when the message was sent.
/// </param>
public readonly record struct LeaseBound(OsdId Holder, long RemainingMs);

/// <summary>Reports a replica's info to the primary.</summary>
/// <param name="Leases">Primaries of past intervals that might still serve reads, as far as the sender knows.</param>
public sealed record PgNotify(PgInfo Info, PastIntervals PastIntervals, IReadOnlyList<LeaseBound> Leases)
    : VersionedPgMessage
{
    public override bool CreatesPg => !Info.IsEmpty;

    /// <summary>
    /// The commit point of the latest interval for which the sender knows it. Only erasure-coded PGs have one.
    /// </summary>
    public CommitPoint? LastCommitPoint { get; init; }
}

/// <summary>A replica's log and missing set, sent to the primary.</summary>
public sealed record PgLogReply(PgInfo Info, LogSegment Log, IReadOnlyList<MissingItem> Missing) : PgMessage
{
    /// <summary>The writes that a shard has stored but not applied.</summary>
    public IReadOnlyCollection<Eversion> Pending { get; init; } = [];
}

/// <summary>Instructs a replica to adopt the authoritative log and go active.</summary>
/// <param name="Info">The primary's info.</param>
/// <param name="Log">
/// The entries that the replica needs. The segment's <see cref="LogSegment.Tail"/> is the newest version that the two
/// logs have in common.
/// </param>
/// <param name="StartsBackfill">
/// Whether the replica cannot catch up by log-based recovery. If so, it discards its log and is backfilled from the
/// start.
/// </param>
/// <param name="Leases">As in <see cref="PgNotify"/>.</param>
/// <param name="Started">
/// Identifies this activation. It equals the <see cref="PgInfo.LastEpochStarted"/> of <paramref name="Info"/>, unless
/// the acting set is smaller than min_size.
/// </param>
public sealed record PgActivate(
    PgInfo Info,
    PastIntervals PastIntervals,
    LogSegment Log,
    bool StartsBackfill,
    IReadOnlyList<LeaseBound> Leases,
    Epoch Started
) : VersionedPgMessage
{
    public override bool CreatesPg => true;
}

/// <summary>Acknowledges that the replica has durably stored the activation.</summary>
/// <param name="Started">The value from the <see cref="PgActivate"/> that this acknowledges.</param>
public sealed record PgActivateAck(Epoch Started) : VersionedPgMessage;

/// <summary>Announces that all members of the PG have been activated, or that the PG has become clean.</summary>
public sealed record PgHistoryUpdate(PgHistory History) : PgMessage;

/// <summary>Instructs a stray to delete its copy, because the PG is clean without it.</summary>
public sealed record PgRemove : PgMessage;

/// <summary>A write for a replica.</summary>
/// <param name="Previous">The log's head before this write. A gap reveals a lost message.</param>
/// <param name="Transaction">
/// The changes to the object, including its version but not the log and info. Empty if <paramref name="LogOnly"/> is
/// set.
/// </param>
/// <param name="LogOnly">
/// Whether to log the write without applying it, because backfill has not reached the object or it is missing on this
/// replica.
/// </param>
/// <param name="TrimTo">The log may be trimmed up to and including this version.</param>
public sealed record RepOp(
    LogEntry Entry,
    Eversion Previous,
    StoreTransaction Transaction,
    bool LogOnly,
    Eversion TrimTo,
    long ObjectCount,
    long Bytes
) : PgMessage
{
    /// <summary>The maximum length of <see cref="Merged"/>.</summary>
    public const int MaxMerged = 63;

    /// <summary>
    /// If not null, the object is missing on the replica, and this change is added to what it needs. The value is the
    /// version that the replica has, or zero if it has no usable version.
    /// </summary>
    public Eversion? Have { get; init; }

    /// <summary>
    /// The entries of kind <see cref="LogEntryKind.Merged"/> between <see cref="Previous"/> and <see cref="Entry"/>.
    /// </summary>
    public IReadOnlyList<LogEntry> Merged { get; init; } = [];
}

/// <summary>A replica's acknowledgment of writes.</summary>
/// <param name="Committed">The version up to which every write is durable on the sender.</param>
/// <param name="IsStoreFull">Whether the sender's store is full, in which case the primary must reject writes.</param>
public sealed record RepOpReply(Eversion Committed, bool IsStoreFull = false) : PgMessage;

/// <summary>The primary's request for a read lease.</summary>
/// <param name="SentAtMs">The time on the primary's monotonic clock. The replica echoes it.</param>
public sealed record LeaseRequest(long SentAtMs) : PgMessage;

public sealed record LeaseAck(long SentAtMs) : PgMessage;
