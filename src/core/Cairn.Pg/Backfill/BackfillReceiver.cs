using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Backfill;

/// <summary>
/// The target's side of backfill. Lists its objects for the primary, removes those that it should not have, and records
/// its progress.
/// </summary>
internal sealed class BackfillReceiver(PgContext pg)
{
    public void OnScan(PeerId from, BackfillScan message)
    {
        if (!IsFromPrimary(from))
        {
            return;
        }

        var objects = pg.Catalog.ListObjects(pg.Id, message.After, message.Max);
        IReadOnlyList<ObjectVersion> versions =
        [
            .. objects.Select(static o => new ObjectVersion(o.Id, o.Stat.Version)),
        ];
        bool isAtEnd = objects.Count < message.Max;
        pg.Send(from, new BackfillDigest(message.After, versions, isAtEnd) { Pg = pg.Id, Epoch = pg.Map.Epoch });
    }

    public void OnRemove(PeerId from, BackfillRemove message)
    {
        if (!IsFromPrimary(from))
        {
            return;
        }

        var transaction = new StoreTransaction();
        foreach (ObjectId id in message.Objects)
        {
            transaction.Add(new RemoveObject(id));
        }

        pg.Durability.Persist(transaction, () =>
            pg.Send(from, new BackfillRemoveReply(message.Sequence) { Pg = pg.Id, Epoch = pg.Map.Epoch })
        );
    }

    /// <summary>
    /// Stores how far the primary has copied objects to this OSD (<c>last_backfill</c>), and replies when that is
    /// durable. Once everything is copied, this OSD also adopts the primary's totals of objects and bytes.
    /// </summary>
    public void OnProgress(PeerId from, BackfillProgress message)
    {
        if (!IsFromPrimary(from))
        {
            return;
        }

        // A repeated or late report must not move the position back, but it is still answered.
        if (message.LastBackfill.CompareTo(pg.LastBackfill) > 0)
        {
            pg.LastBackfill = message.LastBackfill;
            if (message.LastBackfill.IsComplete)
            {
                pg.ObjectCount = message.ObjectCount;
                pg.Bytes = message.Bytes;
            }
        }

        // Save adds the PG's metadata, including the position and the totals, to the empty transaction.
        pg.Save(new StoreTransaction(), () =>
            pg.Send(from, new BackfillProgressReply(message.LastBackfill) { Pg = pg.Id, Epoch = pg.Map.Epoch })
        );
    }

    private bool IsFromPrimary(PeerId from) => pg.State is ReplicaActive && from == pg.Interval.Primary;
}
