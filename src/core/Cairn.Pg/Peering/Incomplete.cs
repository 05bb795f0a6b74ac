using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>No copy that has answered is complete and recent enough. The PG waits for another to turn up.</summary>
internal sealed class Incomplete(PgCore pg, PriorSet prior) : PrimaryPeering(pg, prior)
{
    public override void Enter() => Pg.Tell(Effects.PgEventLevel.Warning, "has no complete copy among those heard");

    public override void OnNotify(OsdId from, PgNotify message)
    {
        Pg.Hear(from, message);
        Pg.Become(new GetInfo(Pg));
    }
}
