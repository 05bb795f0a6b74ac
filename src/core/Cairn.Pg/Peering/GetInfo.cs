using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>
/// Collects an info from every OSD that may have accepted writes in a past interval, and from everyone of the present one.
/// </summary>
internal sealed class GetInfo(PgCore pg) : PrimaryPeering(pg, pg.BuildPriorSet())
{
    public override IEnumerable<OsdId> BlockedBy => Unheard();

    public override void Enter()
    {
        if (Prior.IsBlocked)
        {
            Pg.Become(new Down(Pg, Prior));
            return;
        }

        if (!Pg.HasUpThru)
        {
            Pg.RequestUpThru(); // Ask early, so that it has usually arrived by the time it is needed.
        }

        Ask();
        GoOnWhenAllAreHeard();
    }

    public override void OnNotify(OsdId from, PgNotify message)
    {
        Pg.Hear(from, message);

        // The message may reveal a later activation, which makes older intervals irrelevant, or a longer past, which adds intervals.
        PriorSet prior = Pg.BuildPriorSet();
        if (prior.IsBlocked)
        {
            Pg.Become(new Down(Pg, prior));
            return;
        }

        if (!prior.IsSameAs(Prior))
        {
            Prior = prior;
            Ask();
        }

        GoOnWhenAllAreHeard();
    }

    protected override void AskUnanswered()
    {
        foreach (OsdId osd in Unheard())
        {
            Pg.Send(osd, new PgQuery(QueryKind.Info, default) { Pg = Pg.Id, Epoch = Pg.Map.Epoch });
        }
    }

    protected override void OnMapWithoutChange() => Ask();

    // An OSD that was forgotten is simply queried again, like any that has not answered.
    protected override bool HasForgotten(OsdId osd) => false;

    private IEnumerable<OsdId> Unheard() => Prior.Probe.Where(o => o != Pg.Whoami && !Pg.Peers.Contains(o));

    private void GoOnWhenAllAreHeard()
    {
        if (!Unheard().Any())
        {
            Pg.Become(new GetLog(Pg, Prior));
        }
    }
}
