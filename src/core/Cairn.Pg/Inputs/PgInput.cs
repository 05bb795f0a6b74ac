using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;
using Cairn.Pg.Reservations;

namespace Cairn.Pg.Inputs;

/// <summary>An event that a PG handles. The inputs of one PG are handled sequentially.</summary>
public abstract record PgInput;

/// <summary>
/// The next map epoch. Every epoch is delivered, in order; the PG acts on the last one of a batch when it receives
/// <see cref="ActMap"/>.
/// </summary>
public sealed record MapAdvanced(OsdMap Map) : PgInput;

/// <summary>
/// No newer epoch is available, so the PG acts on the current one (starts peering, requests up_thru, and so on). Also
/// sent after Create and Load.
/// </summary>
public sealed record ActMap : PgInput;

/// <summary>
/// A message from the same PG on another OSD. One sender's messages arrive in order, but may be lost when a connection
/// breaks.
/// </summary>
public sealed record MessageReceived(OsdId From, PgMessage Message) : PgInput;

/// <param name="ConnectionToken">Identifies the client connection for the reply.</param>
/// <param name="Client">The sender's identity and capabilities. All of its operations share this object.</param>
public sealed record ClientOp(OsdOp Op, long ConnectionToken, ClientPermissions Client) : PgInput;

/// <summary>Every transaction of this PG up to and including the one with this token is durable.</summary>
public sealed record Persisted(ulong Token) : PgInput;

/// <summary>The result of a <see cref="Effects.ReadData"/>.</summary>
/// <param name="Data">
/// Null if the object does not exist or <paramref name="Error"/> is set. The buffer is borrowed until the effects of
/// this input have been executed.
/// </param>
/// <param name="Error">The error, if the data could not be read or failed checksum verification.</param>
public sealed record DataRead(ulong Token, ReadOnlyMemory<byte>? Data, string? Error = null) : PgInput;

/// <summary>
/// Time has passed. The shell sends this at least once a second, and at every <see cref="Effects.WakeAt"/>.
/// </summary>
public sealed record Tick : PgInput;

/// <summary>The OSD's reserver has granted a <see cref="Effects.RequestReservation"/>.</summary>
public sealed record ReservationGranted(ReservationKind Kind) : PgInput;

/// <summary>
/// The OSD's reserver has revoked a grant in favor of a higher priority. The grant is considered released.
/// </summary>
public sealed record ReservationRevoked(ReservationKind Kind) : PgInput;

/// <summary>Notifies a child that its parent has reported <see cref="Effects.SplitCompleted"/>.</summary>
public sealed record SplitDurable : PgInput;

/// <summary>
/// The fullness of the OSD's store has changed. A newly created PG assumes that the store is not full.
/// </summary>
public sealed record StoreFullnessChanged(StoreFullness Fullness) : PgInput;

/// <summary>
/// The OSD is short of memory for requests. Operations that are waiting for the PG to become available should be backed
/// off to their clients.
/// </summary>
public sealed record BackoffRequested : PgInput;

/// <summary>
/// An administrative command for the primary. The result is reported through <see cref="Effects.PgEvent"/> and the
/// stats.
/// </summary>
public abstract record AdminCommand : PgInput;

/// <param name="Repair">
/// Whether to rewrite inconsistent replicas from the authoritative one. Implies a deep scrub.
/// </param>
/// <param name="FirstRequestedUnixMs">
/// If the command is repeated in case it was lost, the time of the original. Otherwise 0.
/// </param>
public sealed record ScrubCommand(bool Deep, bool Repair, long FirstRequestedUnixMs = 0) : AdminCommand;

/// <summary>
/// Marks unfound objects as lost. Each is deleted, or reverted to an older version if one exists. Only an administrator
/// can request this.
/// </summary>
public sealed record MarkUnfoundLost(bool Delete) : AdminCommand;

/// <summary>Recovers this PG before others.</summary>
public sealed record ForceRecovery(bool Force) : AdminCommand;
