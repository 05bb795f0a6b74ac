using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Takes the pieces of an object, in place. Until the last one is there the object is not trusted: it is in the missing set, or beyond what
/// the copy is filled to, and has no version.
/// </summary>
internal sealed class PushReceiver(PgContext pg)
{
    private readonly Dictionary<ObjectId, (Eversion Version, TransferCursor Next)> _partial = [];

    public void EndInterval() => _partial.Clear();

    /// <summary>Handles a piece that the primary has sent to this replica.</summary>
    public void OnPush(OsdId from, Push push)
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
            // The piece was resent. Answer once its data is durable.
            pg.Durability.Persist(new StoreTransaction(), () => pg.Send(from, reply));
        }
    }

    /// <returns>False if this is not the expected piece.</returns>
    public bool TryApply(Push push, Action whenDurable)
    {
        if (push.Newest > pg.Log.Head)
        {
            return false; // An earlier write was lost and will be resent. If it never is, its version must not be recorded as needed.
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
            Begin(push, transaction);
        }
        else if (!HasExactly(push.Object, push.Since, push.Version))
        {
            return false;
        }
        else if (push.Next is not null)
        {
            Distrust(push, transaction);
            transaction.Add(new SetVersion(push.Object, Eversion.Zero, 0)); // From now on it is a mix of two versions.
        }

        AddData(push, transaction);
        if (push.State is { } state)
        {
            EndState(push, state, transaction);
        }

        if (push.Next is { } next)
        {
            _partial[push.Object] = (push.Version, next);
        }
        else
        {
            _partial.Remove(push.Object);
            transaction.Add(new SetVersion(push.Object, push.Version, push.ModifiedUnixMs));
            if (pg.Missing.TryGet(push.Object, out MissingItem item) && item.Need == push.Version)
            {
                pg.Missing.Remove(push.Object);
                PgStorage.AddMissing(transaction, pg.Missing, push.Object);
            }
            else if (push.Newest != Eversion.Zero)
            {
                Miss(push, push.Version, transaction); // From here on the rest is little.
            }
        }

        pg.Durability.Persist(transaction, whenDurable);
        return true;
    }

    private static void AddData(Push push, StoreTransaction transaction)
    {
        bool isOver = push.Since != Eversion.Zero || push.State is not null; // The push overwrites an older version.
        if (isOver && push.Xattrs is not null)
        {
            transaction.Add(new ClearXattrs(push.Object));
        }

        if (isOver && push.Omap is not null && push.From.OmapAfter is null)
        {
            transaction.Add(new ClearOmap(push.Object));
        }

        foreach (DataPart part in push.Data)
        {
            PushedExtents.Add(transaction, push, part, isOver);
        }

        if (isOver)
        {
            transaction.Add(new TruncateData(push.Object, push.Size)); // This goes last: some parts may predate a truncation.
        }

        foreach (var (name, value) in push.Xattrs ?? [])
        {
            transaction.Add(new SetXattr(push.Object, name, value));
        }

        foreach (var (key, value) in push.Omap ?? [])
        {
            transaction.Add(new SetOmap(push.Object, key, value));
        }
    }

    /// <summary>Completes a state if this is its last piece. An older state is cloned, and the next state builds on it.</summary>
    private void EndState(Push push, PushedState state, StoreTransaction transaction)
    {
        if (push.Next is { } next && next.State == state.Snapshot)
        {
            return;
        }

        transaction.Add(new SetShown(push.Object, state.Since, state.IsGone));
        if (state.Snapshot != ObjectId.Head)
        {
            transaction.Add(new SetVersion(push.Object, state.Version, push.ModifiedUnixMs));
            transaction.Add(new CloneObject(push.Object, push.Object.At(state.Snapshot)));
            transaction.Add(new SetVersion(push.Object, Eversion.Zero, 0)); // The head has no version until the last piece arrives.
            return;
        }

        foreach ((ObjectId kept, _) in ObjectStates.List(pg.Catalog, pg.Id, push.Object).Skip(1))
        {
            if (!state.Kept.Contains(kept.Snapshot))
            {
                transaction.Add(new RemoveObject(kept));
            }
        }
    }

    private bool IsApplied(Push push) =>
        push.Next is { } next
            ? _partial.TryGetValue(push.Object, out var expected) && expected == (push.Version, next)
            : pg.Missing.Contains(push.Object) == (push.Newest != Eversion.Zero && pg.LastBackfill.Covers(push.Object))
                && pg.Catalog.TryStat(pg.Id, push.Object, out ObjectStat stat) && stat.Version == push.Version;

    private void Begin(Push push, StoreTransaction transaction)
    {
        if (push.Next is not null)
        {
            Distrust(push, transaction); // The local copy may be whole (if the reply to the last piece was lost) or corrupt.
        }

        transaction.Add(new RemoveObject(push.Object)).Add(new TouchObject(push.Object));
        if (push.Size > 0)
        {
            transaction.Add(new TruncateData(push.Object, push.Size));
        }
    }

    /// <summary>
    /// Whether what is here is the version that a push builds on, and the log knows of nothing newer than the push brings. Beyond what the
    /// copy is filled to, the log says nothing of objects.
    /// </summary>
    private bool HasExactly(ObjectId id, Eversion version, Eversion wanted) =>
        pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) && stat.Version == version
        && (pg.Missing.TryGet(id, out MissingItem item) ? item.Have == version && item.Need >= wanted : !pg.LastBackfill.Covers(id));

    /// <summary>Records that the local version is being overwritten, so that nothing can fall back on it.</summary>
    private void Distrust(Push push, StoreTransaction transaction) => Miss(push, Eversion.Zero, transaction);

    private void Miss(Push push, Eversion have, StoreTransaction transaction)
    {
        if (pg.LastBackfill.Covers(push.Object))
        {
            Eversion need = pg.Missing.TryGet(push.Object, out MissingItem item) ? item.Need
                : push.Newest != Eversion.Zero ? push.Newest
                : push.Version;
            pg.Missing.Set(new MissingItem(push.Object, need, have));
            PgStorage.AddMissing(transaction, pg.Missing, push.Object);
        }
    }
}
