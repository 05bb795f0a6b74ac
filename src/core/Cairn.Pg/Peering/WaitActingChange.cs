using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Peering;

/// <summary>
/// The primary has requested a different acting set (<c>pg_temp</c>) from the monitor. The map that grants it starts a
/// new interval.
/// </summary>
internal sealed class WaitActingChange(PgCore pg, PriorSet prior, ImmutableArray<PeerId> wanted)
    : PrimaryPeeringState(pg, prior)
{
    public override void Enter() => SendRequests();

    protected override void SendPendingRequests() => Pg.RequestPgTemp(wanted);

    protected override void OnPriorSetUnchanged()
    {
        bool isAnyWantedOsdDown = wanted.Any(o => o.IsValid && !Pg.Map.IsUp(o.Osd));
        if (isAnyWantedOsdDown)
        {
            Pg.TransitionTo(new GetInfo(Pg));
        }
    }
}
