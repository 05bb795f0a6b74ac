using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;
using Cairn.Pg.Reservations;

namespace Cairn.Pg.Inputs;

/// <summary>Something that happened to a PG. Inputs of one PG are handled one after another.</summary>
public abstract record PgInput;

/// <summary>The next epoch. Every epoch is told, in order; the reaction to the last of a batch comes with <see cref="ActMap"/>.</summary>
public sealed record MapAdvanced(OsdMap Map) : PgInput;

/// <summary>
/// No further epoch is available, so act on the current one (start peering, ask for up_thru, ...). It also follows Create and Load.
/// </summary>
public sealed record ActMap : PgInput;

/// <summary>
/// A message from the same PG on another OSD. One sender's messages arrive in order, but may be lost when a connection breaks.
/// </summary>
public sealed record MessageReceived(OsdId From, PgMessage Message) : PgInput;

/// <param name="ConnectionToken">Names the client's connection for the answer.</param>
/// <param name="By">The sender's identity and rights. All of its operations share this object.</param>
public sealed record ClientOp(OsdOp Op, long ConnectionToken, ClientRights By) : PgInput;

/// <summary>Every transaction of this PG up to and including that of the token is on stable media.</summary>
public sealed record Persisted(ulong Token) : PgInput;

/// <summary>The answer to a <see cref="Effects.ReadData"/>.</summary>
/// <param name="Data">
/// Null if the object does not exist or <paramref name="Error"/> is set. The buffer is borrowed until the reply or message built from it
/// has been sent.
/// </param>
/// <param name="Error">The copy could not be read or its checksum was wrong.</param>
public sealed record DataRead(ulong Token, ReadOnlyMemory<byte>? Data, string? Error = null) : PgInput;

/// <summary>Time has passed. The shell sends this at least once a second, and at every <see cref="Effects.WakeAt"/>.</summary>
public sealed record Tick : PgInput;

/// <summary>The OSD's reserver has given what <see cref="Effects.RequestReservation"/> asked for.</summary>
public sealed record ReservationGranted(ReservationSide Side) : PgInput;

/// <summary>The OSD's reserver has revoked a grant in favour of a higher priority. The grant counts as released.</summary>
public sealed record ReservationRevoked(ReservationSide Side) : PgInput;

/// <summary>Tells a child that its parent has reported <see cref="Effects.SplitCompleted"/>.</summary>
public sealed record SplitDurable : PgInput;

/// <summary>The fullness of the OSD's own store has changed. A new copy assumes that there is enough room.</summary>
public sealed record StoreRoomChanged(StoreRoom Room) : PgInput;

/// <summary>The OSD is short of room for requests. Operations that wait for the PG to serve should wait at their clients instead.</summary>
public sealed record GiveWay : PgInput;

/// <summary>An admin's command to the primary. The result is reported through <see cref="Effects.PgEvent"/> and the stats.</summary>
public abstract record AdminCommand : PgInput;

/// <param name="Repair">Rewrite bad copies from good ones. Implies deep.</param>
public sealed record ScrubCommand(bool Deep, bool Repair) : AdminCommand;

/// <summary>
/// Gives up on unfound objects. Each is deleted, or reverted to an older version if one exists. Only an admin can order this.
/// </summary>
public sealed record MarkUnfoundLost(bool Delete) : AdminCommand;

/// <summary>Recovers this PG before others.</summary>
public sealed record ForceRecovery(bool Force) : AdminCommand;
