using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>
/// No replica that has replied is complete and recent enough. The PG waits for another one to appear.
/// </summary>
internal sealed class Incomplete(PgCore pg, PriorSet prior) : PrimaryPeeringState(pg, prior)
{
    public override void Enter() =>
        Pg.LogEvent(PgEventLevel.Warning, "is incomplete: no responding OSD has a complete, up-to-date replica");

    public override void OnNotify(PeerId from, PgNotify message)
    {
        Pg.ProcessNotify(from, message);
        Pg.TransitionTo(new GetInfo(Pg));
    }
}
