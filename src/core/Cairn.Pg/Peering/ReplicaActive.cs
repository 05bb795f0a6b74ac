using Cairn.Maps;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>A replica or backfill target that accepts writes and recovery pushes from the primary.</summary>
/// <param name="started">The epoch of the activation that this replica has accepted.</param>
internal sealed class ReplicaActive(PgCore pg, Epoch started) : Stray(pg)
{
    private bool _isDurable;

    public override void Enter() { }

    public override void OnActMap() { }

    public override void OnTick()
    {
        Pg.RemoteReservation.OnTick();
        Pg.ReplicaWrites.OnTick();
    }

    /// <summary>Handles a repeated activation. The primary resends it if our acknowledgement was lost.</summary>
    public override void OnActivate(PeerId from, PgActivate message)
    {
        if (from != Pg.Interval.Primary)
        {
            return;
        }

        if (message.Started != started)
        {
            // The primary restarted peering within the interval. Nothing was written since, so its log is still the
            // same as ours.
            base.OnActivate(from, message);
        }
        else if (_isDurable)
        {
            SendActivateAck();
        }
    }

    /// <summary>Called when the activation is durable on this replica.</summary>
    public void OnDurable()
    {
        _isDurable = true;
        SendActivateAck();
    }

    public override void OnHistoryUpdate(PeerId from, PgHistoryUpdate message)
    {
        if (from == Pg.Interval.Primary)
        {
            Pg.MergePrimaryHistory(message.History);
        }
    }

    private void SendActivateAck()
    {
        if (Pg.Fullness == StoreFullness.Full)
        {
            // The primary must know that this replica is full before it sends any write.
            Pg.ReplicaWrites.OnFullnessChanged();
        }

        Pg.Send(Pg.Interval.Primary, new PgActivateAck(started) { Pg = Pg.Id, Epoch = Pg.Map.Epoch });
    }
}
