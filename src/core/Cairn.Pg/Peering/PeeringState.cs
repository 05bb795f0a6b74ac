using Cairn.Maps;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>
/// A state of a PG between the start of an interval and serving I/O. Each state overrides only the events that it
/// handles.
/// </summary>
/// <remarks>
/// Source: Ceph documentation, "Peering". A new interval starts again from <see cref="GetInfo"/> or
/// <see cref="Stray"/>. The primary normally passes through <see cref="GetInfo"/>, <see cref="VerifyLostCopies"/>,
/// <see cref="GetLog"/>, <see cref="GetMissing"/>, <see cref="WaitUpThru"/> if necessary, and <see cref="Activating"/>
/// to <see cref="Active"/>. A replica goes from <see cref="Stray"/> to <see cref="ReplicaActive"/>.
/// </remarks>
internal abstract class PeeringState(PgCore pg)
{
    protected PgCore Pg { get; } = pg;

    /// <summary>The peers that this state is waiting for, as reported in the stats.</summary>
    public virtual IEnumerable<PeerId> BlockedBy => [];

    public virtual void Enter() { }

    /// <summary>Called when the map has advanced but the interval continues.</summary>
    public virtual void OnActMap() { }

    public virtual void OnTick() { }

    public virtual void OnNotify(PeerId from, PgNotify message) { }

    /// <summary>Called when the <see cref="CopySearch"/> has learned that an OSD does not have a copy.</summary>
    public virtual void OnCopyAbsent() { }

    public virtual void OnQuery(PeerId from, PgQuery message) { }

    public virtual void OnLogReply(PeerId from, PgLogReply message) { }

    public virtual void OnActivate(PeerId from, PgActivate message) { }

    public virtual void OnActivateAck(PeerId from, PgActivateAck message) { }

    public virtual void OnHistoryUpdate(PeerId from, PgHistoryUpdate message) { }

    public virtual void OnRemove(PeerId from, PgRemove message) { }
}
