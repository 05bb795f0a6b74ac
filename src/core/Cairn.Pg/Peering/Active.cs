using Cairn.Maps;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>Serves clients if the acting set is large enough, and recovers all replicas in the background.</summary>
internal sealed class Active(PgCore pg) : PeeringState(pg)
{
    public override void Enter()
    {
        Pg.Lease.ScheduleExpiryWakeup();
        Pg.RecoveryCoordinator.Start();
        Pg.Clients.StartWaitingOps();
    }

    public override void OnActMap() => Pg.RecoveryCoordinator.OnActMap();

    public override void OnTick()
    {
        Pg.Lease.ScheduleExpiryWakeup();
        Pg.LostObjects.OnTick();
        Pg.RecoveryCoordinator.OnTick();
    }

    public override void OnNotify(PeerId from, PgNotify message)
    {
        if (Pg.Interval.IsMember(from))
        {
            // A member sends notifies only until it is activated, so this one is outdated.
            return;
        }

        Pg.ProcessNotify(from, message);
        Pg.RecoveryCoordinator.OnStrayNotify(from);
    }

    public override void OnLogReply(PeerId from, PgLogReply message) =>
        Pg.RecoveryCoordinator.OnLogReply(from, message);
}
