using Cairn.Maps;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>A replica, or a copy being filled, that takes writes and recovery from the primary.</summary>
internal sealed class ReplicaActive(PgCore pg, Epoch started) : Stray(pg)
{
    private bool _isDurable;

    public override void Enter()
    {
    }

    public override void OnActMap()
    {
    }

    public override void OnTick()
    {
        Pg.RemoteReservation.OnTick();
        Pg.Replica.OnTick();
    }

    /// <summary>Handles a repeated activation. The primary resends it if our acknowledgement was lost.</summary>
    public override void OnActivate(OsdId from, PgActivate message)
    {
        if (from != Pg.Interval.Primary)
        {
            return;
        }

        if (message.Started != started)
        {
            // The primary restarted peering within the interval. Nothing was written since, so its log is still the same as ours.
            base.OnActivate(from, message);
        }
        else if (_isDurable)
        {
            Acknowledge();
        }
    }

    public void OnDurable()
    {
        _isDurable = true;
        Acknowledge();
    }

    public override void OnHistoryUpdate(OsdId from, PgHistoryUpdate message)
    {
        if (from == Pg.Interval.Primary)
        {
            Pg.TakeHistory(message.History);
        }
    }

    private void Acknowledge()
    {
        if (Pg.Room == StoreRoom.Full)
        {
            Pg.Replica.OnRoom(); // The primary must know before it sends any write.
        }

        Pg.Send(Pg.Interval.Primary, new PgActivateAck(started) { Pg = Pg.Id, Epoch = Pg.Map.Epoch });
    }
}
