using Cairn.Pg.Intervals;

namespace Cairn.Pg.Peering;

/// <summary>
/// Waits until the map records that this OSD was alive in this interval (up_thru) before accepting writes. Otherwise,
/// if all members failed now, later peering would not know that this interval must be probed.
/// </summary>
internal sealed class WaitUpThru(PgCore pg, PriorSet prior, ActingChoice choice) : PrimaryPeeringState(pg, prior)
{
    public override void Enter() => SendRequests();

    protected override void SendPendingRequests() => Pg.RequestUpThru();

    protected override void OnPriorSetUnchanged()
    {
        if (Pg.HasUpThru)
        {
            Pg.TransitionTo(new Activating(Pg, Prior, choice));
        }
    }
}
