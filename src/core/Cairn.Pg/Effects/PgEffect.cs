using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Messages;
using Cairn.Pg.Reservations;

namespace Cairn.Pg.Effects;

/// <summary>
/// An action for the shell to execute, in list order. Effects that depend on durability are emitted only after
/// <see cref="Inputs.Persisted"/>.
/// </summary>
public abstract record PgEffect;

public sealed record SendMessage(OsdId To, PgMessage Message) : PgEffect;

public sealed record ReplyToClient(long ConnectionToken, OsdOpReply Reply) : PgEffect;

/// <summary>
/// This OSD does not serve the operation. The client must get a map of at least <paramref name="MapEpoch"/>, recompute
/// the primary and resend.
/// </summary>
/// <param name="IsBackoff">
/// Whether this OSD is the primary but cannot serve I/O now. The client must hold this operation and all later ones for
/// the PG.
/// </param>
public sealed record DropClientOp(long ConnectionToken, RequestId Id, Epoch MapEpoch, bool IsBackoff = false)
    : PgEffect;

/// <summary>
/// The operation now waits for other clients. It no longer uses its payload, is not slow, and counts against
/// <see cref="LeaseBudget"/> instead of the shell's budget. It is replied to or dropped later.
/// </summary>
public sealed record ParkClientOp(long ConnectionToken) : PgEffect;

/// <summary>
/// Submits a transaction to the store. It must be visible in the catalog before the next input.
/// <see cref="Inputs.Persisted"/> follows when it is durable.
/// </summary>
/// <param name="Token">A number that increases by one with each transaction of the PG.</param>
/// <param name="Collection">
/// Null for the PG's own collection. In a split, a child's collection, which gets the child's initial state. In that
/// case <see cref="Inputs.Persisted"/> covers this transaction only.
/// </param>
public sealed record PersistTransaction(StoreTransaction Transaction, ulong Token, PgId? Collection = null) : PgEffect;

/// <summary>
/// Reads object data; the result arrives as <see cref="Inputs.DataRead"/>. Later transactions may or may not be
/// visible, so the core blocks writes to the range.
/// </summary>
/// <param name="Purpose">Determines which share of the disk the read is charged to.</param>
public sealed record ReadData(ulong Token, ObjectId Object, ulong Offset, int Length, ReadPurpose Purpose) : PgEffect;

/// <summary>
/// Requests that the monitor raise this OSD's up_thru to at least <paramref name="Epoch"/>. The PG repeats the request
/// while it waits.
/// </summary>
public sealed record RequestUpThru(Epoch Epoch) : PgEffect;

/// <summary>
/// Requests that the monitor make these OSDs the acting set; an empty list means the up set. The PG repeats the request
/// while it waits.
/// </summary>
public sealed record RequestPgTemp(ImmutableArray<OsdId> Acting) : PgEffect;

/// <summary>
/// Requests a slot from the OSD's <see cref="Reservations.Reserver"/>. A PG has at most one request or grant of each
/// kind at a time.
/// </summary>
public sealed record RequestReservation(ReservationKind Kind, int Priority) : PgEffect;

/// <summary>Releases a reservation or cancels a request.</summary>
public sealed record ReleaseReservation(ReservationKind Kind) : PgEffect;

/// <summary>
/// Requests a tick at or shortly after this monotonic time. The earliest of several requests applies, and any earlier
/// tick cancels it. A time in the past means immediately after these effects.
/// </summary>
public sealed record WakeAt(long MonotonicMs) : PgEffect;

/// <summary>
/// The PG's stats have changed. They are not stored: the shell sends the latest to the monitor periodically.
/// </summary>
public sealed record PublishStats(PgStats Stats) : PgEffect;

/// <summary>
/// New PGs have been split from this one, and the shell must start hosting them immediately. They have processed the
/// current epoch; deliver any later epochs to them, then <see cref="Inputs.ActMap"/>.
/// </summary>
public sealed record PgsSplit(ImmutableArray<PlacementGroup> Children) : PgEffect;

/// <summary>
/// The split is durable, and the shell must deliver <see cref="Inputs.SplitDurable"/> to each child. A child persists
/// nothing until then.
/// </summary>
public sealed record SplitCompleted(ImmutableArray<PgId> Children) : PgEffect;

/// <summary>The PG's data has been durably removed, so the shell can discard the PG.</summary>
public sealed record PgRemoved : PgEffect;

/// <summary>A human-readable message for the log and <c>cairn watch</c>.</summary>
public sealed record PgEvent(PgEventLevel Level, string Text) : PgEffect;

public enum PgEventLevel
{
    Debug,
    Info,
    Warning,
    Error,
}
