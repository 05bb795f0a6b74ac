using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>
/// A past interval may have accepted writes, but none of its members is up, or none that is certain to have all
/// objects. Continuing without the others could lose acknowledged writes.
/// </summary>
internal sealed class Down(PgCore pg, PriorSet prior) : PrimaryPeeringState(pg, prior)
{
    public override IEnumerable<PeerId> BlockedBy => Prior.BlockedBy;

    public override void Enter() =>
        Pg.LogEvent(
            PgEventLevel.Warning,
            $"is down: waiting for {string.Join(", ", Prior.BlockedBy)}, which may have writes that no other OSD has"
        );

    public override void OnNotify(PeerId from, PgNotify message)
    {
        Pg.ProcessNotify(from, message);
        if (!Pg.BuildPriorSet().IsSameAs(Prior))
        {
            Pg.TransitionTo(new GetInfo(Pg));
        }
    }

    protected override bool IsInfoStale(PeerId osd) => false;
}
