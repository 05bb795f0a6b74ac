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
/// Something the shell must do, in the order of the list. Effects that must follow durability come only after
/// <see cref="Inputs.Persisted"/>.
/// </summary>
public abstract record PgEffect;

public sealed record Send(OsdId To, PgMessage Message) : PgEffect;

public sealed record ReplyToClient(long ConnectionToken, OsdOpReply Reply) : PgEffect;

/// <summary>
/// This OSD does not serve the operation. The client must get a map of at least <paramref name="MapEpoch"/>, recompute the primary and
/// resend.
/// </summary>
/// <param name="IsToBackOff">
/// This OSD is the right one, but can't serve now. The client must hold this operation and all later ones for the PG.
/// </param>
public sealed record DropClientOp(long ConnectionToken, RequestId Id, Epoch MapEpoch, bool IsToBackOff = false) : PgEffect;

/// <summary>
/// Submits a transaction to the store. The catalog must show it before the next input. <see cref="Inputs.Persisted"/> follows when it is
/// durable.
/// </summary>
/// <param name="Token">Grows by one with each Persist of the PG.</param>
/// <param name="Collection">
/// Null for the PG's own collection. In a split, a child's collection, which gets the child's initial state. In that case
/// <see cref="Inputs.Persisted"/> covers this transaction only.
/// </param>
public sealed record Persist(StoreTransaction Transaction, ulong Token, PgId? Collection = null) : PgEffect;

/// <summary>
/// Reads object data; the answer is <see cref="Inputs.DataRead"/>. Later transactions may or may not show, so the core keeps writers away
/// from the range.
/// </summary>
/// <param name="Purpose">Decides whose share of the disk the read counts against.</param>
public sealed record ReadData(ulong Token, ObjectId Object, ulong Offset, int Length, ReadPurpose Purpose) : PgEffect;

/// <summary>
/// Asks the monitor to raise this OSD's up_thru to at least <paramref name="Epoch"/>. The PG repeats the request while it waits.
/// </summary>
public sealed record RequestUpThru(Epoch Epoch) : PgEffect;

/// <summary>
/// Asks the monitor to make these OSDs the acting set; an empty list means the up set. The PG repeats the request while it waits.
/// </summary>
public sealed record RequestPgTemp(ImmutableArray<OsdId> Acting) : PgEffect;

/// <summary>
/// Asks the OSD's <see cref="Reservations.Reserver"/> for a slot. A PG has at most one request or grant per side at a time.
/// </summary>
public sealed record RequestReservation(ReservationSide Side, int Priority) : PgEffect;

/// <summary>Gives back a grant or withdraws a request.</summary>
public sealed record ReleaseReservation(ReservationSide Side) : PgEffect;

/// <summary>
/// Asks for a tick at this monotonic time or a little later. The earliest of several requests counts, and any earlier tick cancels it. A
/// time in the past means right after these effects.
/// </summary>
public sealed record WakeAt(long MonotonicMs) : PgEffect;

/// <summary>The PG's stats have changed. They are not stored: the shell sends the latest to the monitor periodically.</summary>
public sealed record PublishStats(PgStats Stats) : PgEffect;

/// <summary>
/// New PGs have split off this one, and the shell must host them at once. They have seen the current epoch. Feed them the later epochs,
/// then <see cref="Inputs.ActMap"/>.
/// </summary>
public sealed record PgsSplit(ImmutableArray<PlacementGroup> Children) : PgEffect;

/// <summary>
/// The split is durable: give each child <see cref="Inputs.SplitDurable"/>. A child stores nothing of its own until then.
/// </summary>
public sealed record SplitCompleted(ImmutableArray<PgId> Children) : PgEffect;

/// <summary>The PG's data is durably removed, so the shell can forget the PG.</summary>
public sealed record PgRemoved : PgEffect;

/// <summary>A message for people. It goes to the log and to <c>cairn watch</c>.</summary>
public sealed record PgEvent(PgEventLevel Level, string Text) : PgEffect;

public enum PgEventLevel
{
    Debug,
    Info,
    Warning,
    Error,
}
