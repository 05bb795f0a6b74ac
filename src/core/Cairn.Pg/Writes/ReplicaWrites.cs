using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Writes;

/// <summary>A replica's side of writes: log and apply in the primary's order, acknowledge when durable.</summary>
internal sealed class ReplicaWrites(PgContext pg)
{
    /// <summary>
    /// How often a change of fullness is repeated to the primary. The link may break just then, and no other message may follow.
    /// </summary>
    private const int RoomRepeats = 5;

    private Eversion _durable;
    private int _roomRepeats;
    private long _toldAtMs;

    public void OnRepOp(OsdId from, RepOp message)
    {
        if (pg.State is not ReplicaActive || from != pg.Interval.Primary)
        {
            return;
        }

        if (message.Entry.Version <= pg.Log.Head)
        {
            if (message.Entry.Version <= _durable)
            {
                Reply(); // The write was resent because our reply was lost. If it is not durable yet, the reply follows later.
            }

            return;
        }

        if (message.Previous != pg.Log.Head)
        {
            return; // One before it was lost: the primary sends all again, in order.
        }

        LogEntry entry = message.Entry;
        bool comesLater = message.Have is not null || !pg.LastBackfill.Covers(entry.Object);
        Invariant.Require(!message.LogOnly || comesLater, $"pg {pg.Id} is sent all changes of the objects that it has");
        var transaction = new StoreTransaction();
        if (entry.Kind != LogEntryKind.LostRevert)
        {
            transaction.Append(message.Transaction); // A revert names what the primary has, which need not be what is here.
        }

        if (pg.LastBackfill.IsComplete)
        {
            pg.ObjectCount = message.ObjectCount;
            pg.Bytes = message.Bytes;
        }

        Eversion? forgotten = pg.Log.TrimTo(message.TrimTo, pg.Options.DupsTracked);
        pg.Log.Append(entry);
        FollowMissing(entry, message, transaction);
        Replication.AddMeta(pg, transaction, entry, forgotten);
        pg.Durability.PersistWrite(transaction, entry.Version);
    }

    public void EndInterval()
    {
        _durable = default;
        _roomRepeats = 0;
    }

    public void OnDurable(Eversion version)
    {
        _durable = version;
        Reply();
    }

    /// <summary>Tells the primary at once that the store's fullness has changed, even if there is no write to acknowledge.</summary>
    public void OnRoom()
    {
        _roomRepeats = RoomRepeats;
        _toldAtMs = pg.NowMs;
        Reply();
    }

    public void OnTick()
    {
        if (_roomRepeats > 0 && pg.NowMs - _toldAtMs >= pg.Options.ResendMs)
        {
            _roomRepeats--;
            _toldAtMs = pg.NowMs;
            Reply();
        }
    }

    /// <summary>
    /// Updates the missing set for a write. A change to a missing object arrives later with its recovery, unless an admin gives up on it.
    /// </summary>
    private void FollowMissing(LogEntry entry, RepOp message, StoreTransaction transaction)
    {
        if (!entry.ChangesObject)
        {
            return;
        }

        if (message.Have is not null && pg.Missing.TryGet(entry.Object, out MissingItem known))
        {
            message = message with { Have = known.Have }; // Recovery may have got further than the primary knows.
        }

        if (message.Have is { } have)
        {
            pg.Missing.Set(new MissingItem(entry.Object, entry.Version, have));
            PgStorage.AddMissing(transaction, pg.Missing, entry.Object);
        }
        else if (entry.Kind == LogEntryKind.LostRevert && !message.LogOnly)
        {
            pg.Missing.Follow(entry);
            PgStorage.AddMissing(transaction, pg.Missing, entry.Object);
        }
        else if (pg.Missing.Remove(entry.Object))
        {
            Invariant.Require(entry.IsDelete, "a missing object is not written, only deleted");
            PgStorage.AddMissing(transaction, pg.Missing, entry.Object);
        }
    }

    private void Reply()
    {
        if (pg.State is ReplicaActive)
        {
            pg.Send(pg.Interval.Primary, new RepOpReply(_durable, pg.Room == StoreRoom.Full) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }
}
