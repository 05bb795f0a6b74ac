using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Applies the chunks of an object in place. Until the last one arrives, the object is not trusted: it is in the
/// missing set or beyond last_backfill, and has no version.
/// </summary>
internal sealed class PushReceiver(PgContext pg)
{
    private readonly Dictionary<ObjectId, (Eversion Version, TransferCursor Next)> _partial = [];

    public void EndInterval() => _partial.Clear();

    /// <summary>Handles a chunk that the primary has pushed to this replica.</summary>
    public void OnPush(PeerId from, Push push)
    {
        if (pg.State is not ReplicaActive || from != pg.Interval.Primary)
        {
            return;
        }

        var reply = new PushReply(push.Object, push.Version, push.From) { Pg = pg.Id, Epoch = pg.Map.Epoch };
        if (TryApply(push, () => pg.Send(from, reply)))
        {
            return;
        }

        if (IsApplied(push))
        {
            // The chunk was resent. Reply once its data is durable.
            pg.Durability.Persist(new StoreTransaction(), () => pg.Send(from, reply));
        }
    }

    /// <returns>False if this is not the expected chunk.</returns>
    public bool TryApply(Push push, Action onDurable)
    {
        if (push.Newest > pg.Log.Head)
        {
            // An earlier write was lost and will be resent. If it never is, its version must not be recorded as needed.
            return false;
        }

        var transaction = new StoreTransaction();
        if (push.From != TransferCursor.Start)
        {
            if (!_partial.TryGetValue(push.Object, out var expected) || expected != (push.Version, push.From))
            {
                return false;
            }
        }
        else if (push.Since == Eversion.Zero)
        {
            RecreateObject(push, transaction);
        }
        else if (!HasBaseVersion(push.Object, push.Since, push.Version))
        {
            return false;
        }
        else if (push.Next is not null)
        {
            InvalidateLocalCopy(push, transaction);
            transaction.Add(new SetVersion(push.Object, Eversion.Zero, 0)); // From now on it is a mix of two versions.
        }

        pg.Backend.OnPushReceived(push.Object);
        AddData(push, transaction);
        if (push.CloneInfo is { } clone)
        {
            CompleteClone(push, clone, transaction);
        }

        if (push.Next is { } next)
        {
            _partial[push.Object] = (push.Version, next);
        }
        else
        {
            _partial.Remove(push.Object);
            transaction.Add(new SetVersion(push.Object, push.Version, push.ModifiedUnixMs));
            bool isMissing = pg.Missing.TryGet(push.Object, out MissingItem item);
            if (isMissing && item.Need == push.Version)
            {
                pg.Missing.Remove(push.Object);
                PgStorage.AddMissingUpdate(transaction, pg.Missing, push.Object);
            }
            else if (push.Newest != Eversion.Zero)
            {
                MarkMissing(push, push.Version, transaction); // Only a small delta remains to be recovered.
            }
            else if (isMissing && push.Version < item.Need)
            {
                // The copy is complete but old. It was pulled for a revert, or its push was delayed.
                MarkMissing(push, push.Version, transaction);
            }
        }

        pg.Durability.Persist(transaction, onDurable);
        return true;
    }

    private static void AddData(Push push, StoreTransaction transaction)
    {
        // The push overwrites an older version.
        bool isOverwrite = push.Since != Eversion.Zero || push.CloneInfo is not null;
        if (isOverwrite && push.Xattrs is not null)
        {
            transaction.Add(new ClearXattrs(push.Object));
        }

        if (isOverwrite && push is { Omap: not null, RemovedOmapKeys: null } && push.From.OmapAfter is null)
        {
            transaction.Add(new ClearOmap(push.Object));
        }

        foreach (DataPart part in push.Data)
        {
            PushExtentMapper.AddWrites(transaction, push, part, isOverwrite);
        }

        if (isOverwrite)
        {
            // This goes last: some parts may predate a truncation.
            transaction.Add(new TruncateData(push.Object, push.Size));
        }

        foreach (var (name, value) in push.Xattrs ?? [])
        {
            transaction.Add(new SetXattr(push.Object, name, value));
        }

        foreach (var (key, value) in push.Omap ?? [])
        {
            transaction.Add(new SetOmap(push.Object, key, value));
        }

        foreach (string key in push.RemovedOmapKeys ?? [])
        {
            transaction.Add(new RemoveOmap(push.Object, key));
        }
    }

    /// <summary>
    /// Completes a clone or the head if this is its last chunk. A clone is created from the data so far, and the next
    /// one builds on it.
    /// </summary>
    private void CompleteClone(Push push, PushedClone clone, StoreTransaction transaction)
    {
        if (push.Next is { } next && next.Snapshot == clone.Snapshot)
        {
            return;
        }

        transaction.Add(new SetSnapshotInfo(push.Object, clone.Since, clone.IsWhiteout));
        if (clone.Snapshot != ObjectId.Head)
        {
            transaction.Add(new SetVersion(push.Object, clone.Version, push.ModifiedUnixMs));
            transaction.Add(new CloneObject(push.Object, push.Object.AtSnapshot(clone.Snapshot)));

            // The head has no version until the last chunk arrives.
            transaction.Add(new SetVersion(push.Object, Eversion.Zero, 0));
            return;
        }

        foreach ((ObjectId existing, _) in ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, push.Object).Skip(1))
        {
            if (!clone.Clones.Contains(existing.Snapshot))
            {
                transaction.Add(new RemoveObject(existing));
            }
        }
    }

    private bool IsApplied(Push push) =>
        push.Next is { } next
            ? _partial.TryGetValue(push.Object, out var expected) && expected == (push.Version, next)
            : pg.Missing.Contains(push.Object) == (push.Newest != Eversion.Zero && pg.LastBackfill.Covers(push.Object))
                && pg.Catalog.TryStat(pg.Id, push.Object, out ObjectStat stat)
                && stat.Version == push.Version;

    private void RecreateObject(Push push, StoreTransaction transaction)
    {
        if (push.Next is not null)
        {
            // The local copy may be complete (if the reply to the last chunk was lost) or corrupt.
            InvalidateLocalCopy(push, transaction);
        }

        transaction.Add(new RemoveObject(push.Object)).Add(new TouchObject(push.Object));
        if (push.Size > 0)
        {
            transaction.Add(new TruncateData(push.Object, push.Size));
        }
    }

    /// <summary>
    /// Whether the local copy is at the version that a push builds on, and the push is not newer than the version that
    /// the log requires. Beyond last_backfill, the log has no information about objects.
    /// </summary>
    private bool HasBaseVersion(ObjectId id, Eversion version, Eversion wanted) =>
        pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat)
        && stat.Version == version
        && (
            pg.Missing.TryGet(id, out MissingItem item)
                ? item.Have == version && item.Need >= wanted
                : !pg.LastBackfill.Covers(id)
        );

    /// <summary>Records that the local version is being overwritten, so that nothing can fall back on it.</summary>
    private void InvalidateLocalCopy(Push push, StoreTransaction transaction) =>
        MarkMissing(push, Eversion.Zero, transaction);

    private void MarkMissing(Push push, Eversion have, StoreTransaction transaction)
    {
        if (pg.LastBackfill.Covers(push.Object))
        {
            Eversion need =
                pg.Missing.TryGet(push.Object, out MissingItem item) ? item.Need
                : push.Newest != Eversion.Zero ? push.Newest
                : push.Version;
            pg.Missing.Set(new MissingItem(push.Object, need, have));
            PgStorage.AddMissingUpdate(transaction, pg.Missing, push.Object);
        }
    }
}
