using Cairn.Maps;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>Serves clients if enough members act, and brings every copy up to date meanwhile.</summary>
internal sealed class Active(PgCore pg) : PeeringState(pg)
{
    public override void Enter()
    {
        Pg.Lease.WaitOut();
        Pg.Progress.Start();
        Pg.Clients.OnServing();
    }

    public override void OnActMap() => Pg.Progress.OnActMap();

    public override void OnTick()
    {
        Pg.Lease.WaitOut();
        Pg.Progress.OnTick();
    }

    public override void OnNotify(OsdId from, PgNotify message)
    {
        if (Pg.Interval.IsMember(from))
        {
            return; // The member sent this before it went active.
        }

        Pg.Hear(from, message);
        Pg.Progress.OnStray(from);
    }

    public override void OnLogReply(OsdId from, PgLogReply message) => Pg.Progress.OnLogReply(from, message);
}
