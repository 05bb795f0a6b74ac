using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>
/// The base class of the primary's states before it is active. They collect infos, and restart peering when the OSDs
/// that they depend on change.
/// </summary>
internal abstract class PrimaryPeeringState(PgCore pg, PriorSet prior) : PeeringState(pg)
{
    private long _resendAtMs;

    protected PriorSet Prior { get; set; } = prior;

    public override void OnActMap()
    {
        PriorSet current = Pg.BuildPriorSet();
        if (!current.IsSameAs(Prior) || HasStaleInfo(current))
        {
            RestartPeering();
            return;
        }

        OnPriorSetUnchanged();
    }

    public override void OnNotify(PeerId from, PgNotify message)
    {
        if (Pg.Peers.Contains(from))
        {
            // The notify is a duplicate, and the peer cannot have changed since its first one.
            return;
        }

        Pg.ProcessNotify(from, message);
        if (!message.Info.IsEmpty)
        {
            // Another replica has appeared, and it may have a better log.
            RestartPeering();
        }
    }

    public override void OnTick()
    {
        if (Pg.NowMs >= _resendAtMs)
        {
            SendRequests();
        }
    }

    /// <summary>Restarts peering within the same interval.</summary>
    protected virtual void RestartPeering() => Pg.TransitionTo(new GetInfo(Pg));

    /// <summary>
    /// Sends the requests that this state is waiting on. They are resent after a while, since they may be lost.
    /// </summary>
    protected void SendRequests()
    {
        _resendAtMs = Pg.NowMs + Pg.Options.ResendMs;
        SendPendingRequests();
    }

    protected virtual void SendPendingRequests() { }

    /// <summary>Called for a new map that does not restart peering.</summary>
    protected virtual void OnPriorSetUnchanged() { }

    /// <summary>Whether a member has restarted since it replied.</summary>
    protected virtual bool IsInfoStale(PeerId osd) => !Pg.Peers.Contains(osd);

    private bool HasStaleInfo(PriorSet current) => current.Probe.Any(o => o != Pg.Whoami && IsInfoStale(o));
}
