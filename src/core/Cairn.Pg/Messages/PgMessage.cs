using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Messages;

/// <summary>What one copy of a PG says to another.</summary>
public abstract record PgMessage
{
    public required PgId Pg { get; init; }

    /// <summary>
    /// The sender's map. A message from before the receiver's interval is dropped; one from the future waits for the map.
    /// </summary>
    public required Epoch Epoch { get; init; }

    /// <summary>
    /// What the sender's program understands, see <see cref="PgProtocol"/>: told with what copies send while peering. 0: an
    /// older program's.
    /// </summary>
    public uint Knows { get; init; }

    /// <summary>
    /// Whether an OSD that lacks the PG must create it to handle the message: see <see cref="PlacementGroup.CreateFor"/>.
    /// </summary>
    public virtual bool CreatesPg => false;
}

public enum QueryKind : byte
{
    /// <summary>Answer with a <see cref="PgNotify"/>.</summary>
    Info = 1,

    /// <summary>Answer with a <see cref="PgLogReply"/>: the log after <see cref="PgQuery.Since"/>, and the missing set.</summary>
    Log = 2,
}

/// <summary>The primary's question to another copy during peering.</summary>
public sealed record PgQuery(QueryKind Kind, Eversion Since) : PgMessage;

/// <param name="RemainingMs">The longest that the lease can still last, counted from when the message was sent.</param>
public readonly record struct LeaseBound(OsdId Holder, long RemainingMs);

/// <summary>A copy introduces itself to the primary.</summary>
/// <param name="Leases">Primaries of past intervals that might still serve reads, as far as the sender knows.</param>
public sealed record PgNotify(PgInfo Info, PastIntervals PastIntervals, IReadOnlyList<LeaseBound> Leases) : PgMessage
{
    public override bool CreatesPg => !Info.IsEmpty;
}

/// <summary>A copy's log and missing set, for the primary.</summary>
public sealed record PgLogReply(PgInfo Info, LogSegment Log, IReadOnlyList<MissingItem> Missing) : PgMessage;

/// <summary>The primary tells a copy to adopt the authoritative log and go active.</summary>
/// <param name="Info">The primary's info.</param>
/// <param name="Log">The entries that the copy lacks. The segment's <see cref="LogSegment.Tail"/> is where the two logs last agree.</param>
/// <param name="StartsBackfill">The copy can't catch up by the log. It discards its own log and is backfilled from the start.</param>
/// <param name="Leases">As in <see cref="PgNotify"/>.</param>
/// <param name="Started">
/// Identifies this activation. It equals the <see cref="PgInfo.LastEpochStarted"/> of <paramref name="Info"/>, unless the acting set is
/// smaller than min_size.
/// </param>
public sealed record PgActivate(
    PgInfo Info, PastIntervals PastIntervals, LogSegment Log, bool StartsBackfill, IReadOnlyList<LeaseBound> Leases,
    Epoch Started) : PgMessage
{
    public override bool CreatesPg => true;
}

/// <summary>The copy has durably stored the activation.</summary>
/// <param name="Started">The value from the <see cref="PgActivate"/> that this acknowledges.</param>
public sealed record PgActivateAck(Epoch Started) : PgMessage;

/// <summary>The primary announces that the whole PG has been activated, or has become clean.</summary>
public sealed record PgHistoryUpdate(PgHistory History) : PgMessage;

/// <summary>Tells a stray copy to delete itself, because the PG is clean without it.</summary>
public sealed record PgRemove : PgMessage;

/// <summary>A write for a replica.</summary>
/// <param name="Previous">The log's head before this write. A gap reveals a lost message.</param>
/// <param name="Transaction">
/// Changes to the object, its version included, without log and info. Empty if <paramref name="LogOnly"/>.
/// </param>
/// <param name="LogOnly">Log the write but don't apply it: backfill has not reached the object, or it is missing on this copy.</param>
/// <param name="TrimTo">The log may be trimmed up to and including this version.</param>
public sealed record RepOp(LogEntry Entry, Eversion Previous, StoreTransaction Transaction, bool LogOnly, Eversion TrimTo,
    long ObjectCount, long Bytes) : PgMessage
{
    /// <summary>
    /// Not null: the copy lacks the object's newest state, and lacks this change as well from now on. It has this version; zero if none
    /// that can be trusted.
    /// </summary>
    public Eversion? Have { get; init; }
}

/// <param name="Committed">Every write up to and including this one is durable on the sender.</param>
/// <param name="IsStoreFull">The sender's store is full, so the primary must refuse writes.</param>
public sealed record RepOpReply(Eversion Committed, bool IsStoreFull = false) : PgMessage;

/// <summary>The primary asks for a read lease.</summary>
/// <param name="SentAtMs">The time on the primary's monotonic clock. The replica echoes it.</param>
public sealed record LeaseRequest(long SentAtMs) : PgMessage;

public sealed record LeaseAck(long SentAtMs) : PgMessage;
