using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>
/// Collects the info of every OSD that may have accepted writes in a past interval, and of every member of the current
/// one.
/// </summary>
internal sealed class GetInfo(PgCore pg) : PrimaryPeeringState(pg, pg.BuildPriorSet())
{
    public override IEnumerable<PeerId> BlockedBy => GetPendingPeers();

    public override void Enter()
    {
        if (Prior.IsBlocked)
        {
            Pg.TransitionTo(new Down(Pg, Prior));
            return;
        }

        if (!Pg.HasUpThru)
        {
            // The request is made early, so that up_thru has usually been raised by the time activation needs it.
            Pg.RequestUpThru();
        }

        SendRequests();
        AdvanceIfAllReported();
    }

    /// <summary>Records a peer's info, and advances once every OSD that must be queried has reported.</summary>
    public override void OnNotify(PeerId from, PgNotify message)
    {
        Pg.ProcessNotify(from, message);

        // The prior set lists the OSDs that may have the PG's latest writes. It is rebuilt because the message may show
        // that the PG was active more recently, which rules out earlier OSDs, or reveal more history, which adds some.
        PriorSet updatedPrior = Pg.BuildPriorSet();
        if (updatedPrior.IsBlocked)
        {
            // An OSD that may have the latest writes is down, so the PG must wait for it.
            Pg.TransitionTo(new Down(Pg, updatedPrior));
            return;
        }

        if (!updatedPrior.IsSameAs(Prior))
        {
            Prior = updatedPrior;
            SendRequests();
        }

        AdvanceIfAllReported();
    }

    protected override void SendPendingRequests()
    {
        foreach (PeerId osd in GetPendingPeers())
        {
            Pg.Send(osd, new PgQuery(QueryKind.Info, Since: default) { Pg = Pg.Id, Epoch = Pg.Map.Epoch });
        }
    }

    protected override void OnPriorSetUnchanged() => SendRequests();

    // An OSD whose info was discarded is simply queried again, like any that has not replied.
    protected override bool IsInfoStale(PeerId osd) => false;

    private IEnumerable<PeerId> GetPendingPeers() => Prior.Probe.Where(o => o != Pg.Whoami && !Pg.Peers.Contains(o));

    private void AdvanceIfAllReported()
    {
        if (!GetPendingPeers().Any())
        {
            Pg.TransitionTo(new VerifyLostCopies(Pg, Prior));
        }
    }
}
