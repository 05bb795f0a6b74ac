using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Peering;

/// <summary>
/// No replica that has replied is complete and recent enough. The PG waits for another one to appear, or for the map to
/// record that an administrator has accepted the loss.
/// </summary>
internal sealed class Incomplete(PgCore pg, PriorSet prior, LossKind loss) : PrimaryPeeringState(pg, prior)
{
    /// <summary>What the PG would lose. It is nothing if a new PG merely has too few OSDs.</summary>
    public LossKind Loss => loss;

    public override IEnumerable<PeerId> BlockedBy => loss == LossKind.None ? [] : LossDetector.ListAwaitedHolders(Pg);

    public override void Enter() =>
        Pg.LogEvent(PgEventLevel.Warning, "is incomplete: no responding OSD has a complete, up-to-date replica");

    public override void OnNotify(PeerId from, PgNotify message)
    {
        Pg.ProcessNotify(from, message);
        Pg.TransitionTo(new GetInfo(Pg));
    }

    protected override void OnPriorSetUnchanged()
    {
        if (LossDetector.Detect(Pg, Pg.ChooseActing()) != loss)
        {
            RestartPeering();
            return;
        }

        // The monitors accept a loss only on the basis of a report that is newer than the start of every OSD.
        Pg.MarkStatsDirty();
    }
}
