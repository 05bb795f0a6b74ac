using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Applies the chunks of an object, each in one store transaction. Only the last one gives the object its version and
/// updates the missing set, so after a crash between them the object is recovered again.
/// </summary>
/// <remarks>
/// Most transfers are applied in place. If they have several chunks, the first one invalidates the local copy: it is in
/// the missing set or beyond last_backfill, and has no version. If the primary asks for the local copy to be kept (see
/// <see cref="SoleCopyRisk"/> and <see cref="DamageRecord"/>), the chunks go to a temporary object instead, which
/// replaces it after the last one. The missing set does not change before then, so a scrub repair that a crash
/// interrupts must be requested again.
/// </remarks>
internal sealed class PushReceiver(PgContext pg, TempCopies tempCopies)
{
    /// <summary>The objects that are partly received, each with the chunk that must come next.</summary>
    private readonly Dictionary<ObjectId, ChunkId> _expectedChunks = [];

    /// <summary>
    /// The objects whose transfer was discarded. The local copy may have the version that was being sent, if it was
    /// being repaired, so a last chunk that arrives afterward must not be taken for a repeated one.
    /// </summary>
    private readonly HashSet<ObjectId> _discarded = [];

    public void EndInterval()
    {
        _expectedChunks.Clear();
        _discarded.Clear();
        tempCopies.DiscardAll();
    }

    /// <summary>Removes the temporary copies of abandoned transfers, which a clean PG will never continue.</summary>
    public void OnClean()
    {
        foreach (ObjectId id in _expectedChunks.Keys.Where(tempCopies.Contains).ToArray())
        {
            _expectedChunks.Remove(id);
            _discarded.Add(id);
        }

        tempCopies.DiscardAll();
    }

    /// <summary>Handles a chunk that the primary has pushed to this replica.</summary>
    public void OnPush(PeerId from, Push push)
    {
        if (pg.State is not ReplicaActive || from != pg.Interval.Primary)
        {
            return;
        }

        Receive(push, reply => pg.Send(from, reply));
    }

    public void OnPushCancel(PeerId from, PushCancel cancel)
    {
        if (pg.State is ReplicaActive && from == pg.Interval.Primary)
        {
            DiscardTempCopy(cancel.Object);
        }
    }

    /// <summary>Frees the space of an abandoned transfer, if that has a temporary copy.</summary>
    public void DiscardTempCopy(ObjectId id)
    {
        if (!tempCopies.Contains(id))
        {
            return;
        }

        _expectedChunks.Remove(id);
        _discarded.Add(id);

        var transaction = new StoreTransaction();
        tempCopies.Discard(id, transaction);
        pg.Durability.Persist(transaction, callback: null);
    }

    /// <summary>Applies a pushed chunk, and acknowledges it once it is durable. An unexpected one gets no reply.</summary>
    public void Receive(Push push, Action<PushReply> acknowledge)
    {
        var reply = new PushReply(push.Object, push.Version, push.From) { Pg = pg.Id, Epoch = pg.Map.Epoch };
        if (TryApply(push, () => acknowledge(reply)))
        {
            return;
        }

        if (IsRepeatedChunk(push))
        {
            // The primary has resent the chunk. The reply must still wait until the chunk's data is durable.
            pg.Durability.Persist(new StoreTransaction(), () => acknowledge(reply));
        }
    }

    /// <summary>
    /// Writes a chunk to the store in one transaction. The first chunk also prepares the local copy, and the last one
    /// completes it.
    /// </summary>
    /// <returns>
    /// False if this is not the expected chunk. Nothing is written then, and the callback is not called.
    /// </returns>
    public bool TryApply(Push push, Action onDurable)
    {
        if (!CanApply(push))
        {
            return false;
        }

        var transaction = new StoreTransaction();
        if (push.From == TransferCursor.Start)
        {
            BeginObject(push, transaction);
        }

        bool changesLocalCopy = push.Next is null || !tempCopies.Contains(push.Object);
        if (changesLocalCopy)
        {
            pg.Backend.OnPushReceived(push.Object);
        }

        WriteChunk(push, transaction);

        if (push.Next is null)
        {
            _expectedChunks.Remove(push.Object);
            CompleteObject(push, transaction);
        }
        else
        {
            // The transfer continues, and only the chunk that this one announces is accepted next.
            _expectedChunks[push.Object] = new ChunkId(push.Version, push.Next);
        }

        pg.Durability.Persist(transaction, onDurable);
        return true;
    }

    /// <summary>
    /// Whether a chunk fits the local state. A later chunk must be the one that is expected next. A first chunk must
    /// start an entire object, or a delta (only the changes) from the version that this OSD has.
    /// </summary>
    private bool CanApply(Push push)
    {
        if (IsAheadOfLocalLog(push) || IsDeltaForTempCopy(push))
        {
            return false;
        }

        bool isLaterChunk = push.From != TransferCursor.Start;
        if (isLaterChunk)
        {
            return IsExpectedNext(push.Object, new ChunkId(push.Version, push.From));
        }

        bool isEntireObject = push.Since == Eversion.Zero;
        return isEntireObject || HasBaseVersion(push);
    }

    /// <summary>
    /// Whether a push has only an object's snapshot clones, which are sent ahead of its head (the current contents).
    /// Only such a push names the object's newest version, which remains to be recovered.
    /// </summary>
    private static bool HasOnlyClones(Push push) => push.Newest != Eversion.Zero;

    /// <summary>
    /// Whether a push of only the clones names a version that this OSD has not logged, because that write's message was
    /// lost. The push would record the version as needed, although the write may never be resent.
    /// </summary>
    private bool IsAheadOfLocalLog(Push push) => push.Newest > pg.Log.Head;

    /// <summary>
    /// Whether a delta would go to a temporary copy, which starts empty and so has nothing to apply it to. A correct
    /// primary never sends one.
    /// </summary>
    private static bool IsDeltaForTempCopy(Push push) => push.KeepsOlderCopy && push.IsIncompleteDelta;

    private bool IsExpectedNext(ObjectId id, ChunkId chunk) =>
        _expectedChunks.TryGetValue(id, out ChunkId expected) && expected == chunk;

    /// <summary>
    /// Whether the local copy is at the version that a push builds on, and the push is not newer than the version that
    /// the log requires.
    /// </summary>
    private bool HasBaseVersion(Push push)
    {
        if (!pg.Catalog.TryStat(pg.Id, push.Object, out ObjectStat stat) || stat.Version != push.Since)
        {
            return false;
        }

        if (pg.Missing.TryGet(push.Object, out MissingItem item))
        {
            return item.Have == push.Since && item.Need >= push.Version;
        }

        // Beyond last_backfill, the log has no information about objects.
        return !pg.LastBackfill.Covers(push.Object);
    }

    /// <summary>Whether this chunk is a repetition of the one that was applied last for its object.</summary>
    private bool IsRepeatedChunk(Push push)
    {
        // Nothing remains of the chunks of a transfer that was discarded.
        if (_discarded.Contains(push.Object))
        {
            return false;
        }

        if (push.Next is null)
        {
            return IsTransferComplete(push);
        }

        // The chunk has been applied if its successor is the one that is expected now.
        return IsExpectedNext(push.Object, new ChunkId(push.Version, push.Next));
    }

    /// <summary>Whether the object is in the state that the last chunk of a transfer leaves behind.</summary>
    private bool IsTransferComplete(Push lastChunk)
    {
        // After only its clones, an object is still missing. The missing set omits what backfill has not reached.
        bool shouldBeMissing = HasOnlyClones(lastChunk) && pg.LastBackfill.Covers(lastChunk.Object);
        bool isMissing = pg.Missing.Contains(lastChunk.Object);
        if (isMissing != shouldBeMissing)
        {
            return false;
        }

        return pg.Catalog.TryStat(pg.Id, lastChunk.Object, out ObjectStat stat) && stat.Version == lastChunk.Version;
    }

    /// <summary>Prepares the local copy for the first chunk of a transfer.</summary>
    private void BeginObject(Push push, StoreTransaction transaction)
    {
        // An earlier transfer of the object may have been abandoned.
        tempCopies.Discard(push.Object, transaction);
        _discarded.Remove(push.Object);

        // If the old copy must stay intact until the last chunk arrives, the chunks are collected in a temporary copy.
        if (NeedsTempCopy(push))
        {
            tempCopies.Begin(push.Object, transaction);
            CreateEmptyObject(push.Object.TempId, push.Size, transaction);
            return;
        }

        // Since is the version on which a delta (only the changes) is based, and zero if the push is not a delta.
        bool isEntireObject = push.Since == Eversion.Zero;
        if (isEntireObject)
        {
            RecreateObject(push, transaction);
            return;
        }

        // A delta of several chunks leaves the copy a mix of two versions until its last chunk arrives.
        if (push.Next is not null)
        {
            InvalidateLocalCopy(push, transaction);
            ClearVersion(push.Object, transaction);
        }
    }

    /// <summary>Whether a transfer would otherwise destroy a local copy that must be kept.</summary>
    private bool NeedsTempCopy(Push first)
    {
        // A single chunk replaces the local copy atomically.
        if (!first.KeepsOlderCopy || first.Next is null)
        {
            return false;
        }

        return pg.Catalog.TryStat(pg.Id, first.Object, out _);
    }

    private void RecreateObject(Push push, StoreTransaction transaction)
    {
        if (push.Next is not null)
        {
            // The local copy may be complete (if the reply to the last chunk was lost) or corrupt.
            InvalidateLocalCopy(push, transaction);
        }

        transaction.Add(new RemoveObject(push.Object));
        CreateEmptyObject(push.Object, push.Size, transaction);
    }

    private static void CreateEmptyObject(ObjectId id, ulong size, StoreTransaction transaction)
    {
        transaction.Add(new TouchObject(id));
        if (size > 0)
        {
            transaction.Add(new TruncateData(id, size));
        }
    }

    /// <summary>Writes a chunk to the temporary copy if the transfer has one, and otherwise to the object.</summary>
    private void WriteChunk(Push push, StoreTransaction transaction)
    {
        Push chunk = tempCopies.Contains(push.Object) ? push with { Object = push.Object.TempId } : push;
        AddContents(chunk, transaction);
        if (chunk.CloneInfo is not null)
        {
            CompleteHeadOrCloneIfLastChunk(chunk, chunk.CloneInfo, transaction);
        }
    }

    /// <summary>
    /// Adds the writes for a push (one chunk of an object that another OSD has sent) to a transaction: its data, its
    /// extended attributes (xattrs), and its key-value entries (omap). If the chunk is written over older contents, the
    /// attributes that it replaces are cleared first, and the object is set to its new size.
    /// </summary>
    private static void AddContents(Push push, StoreTransaction transaction)
    {
        // There can be older contents in two cases. If Since is set, the push has only the changes since that version.
        // If CloneInfo is set, the object arrives one snapshot at a time, each written over the one before it.
        bool overwritesOlderContents = push.Since != Eversion.Zero || push.CloneInfo is not null;
        if (overwritesOlderContents)
        {
            ClearReplacedAttributes(push, transaction);
        }

        foreach (DataPart part in push.Data)
        {
            PushExtentMapper.AddWrites(transaction, push, part, overwritesOlderContents);
        }

        foreach (DataRange lost in push.Lost)
        {
            transaction.Add(new MarkDataLost(push.Object, lost.From, lost.Length));
        }

        if (overwritesOlderContents)
        {
            // The sender may have read some parts before the object shrank. Setting the size last cuts off their
            // excess.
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

    /// <summary>Clears the older version's xattrs and omap, if this chunk begins to replace them entirely.</summary>
    private static void ClearReplacedAttributes(Push push, StoreTransaction transaction)
    {
        if (push.Xattrs is not null)
        {
            transaction.Add(new ClearXattrs(push.Object));
        }

        bool replacesOmap = push.Omap is not null && push.RemovedOmapKeys is null;
        bool isFirstBatch = push.From.OmapAfter is null;
        if (replacesOmap && isFirstBatch)
        {
            transaction.Add(new ClearOmap(push.Object));
        }
    }

    /// <summary>
    /// Completes one state of an object if this is its last chunk. The states are sent in order: the snapshot clones
    /// from oldest to newest, and then the head (the current contents). All of them are written to the local head.
    /// </summary>
    private void CompleteHeadOrCloneIfLastChunk(Push push, PushedClone state, StoreTransaction transaction)
    {
        bool hasMoreChunks = push.Next is not null && push.Next.Snapshot == state.Snapshot;
        if (hasMoreChunks)
        {
            return;
        }

        transaction.Add(new SetSnapshotInfo(push.Object, state.Since, state.IsWhiteout));
        if (state.Snapshot == ObjectId.Head)
        {
            RemoveClonesThatSenderLacks(push.Object, state, transaction);
        }
        else
        {
            SaveHeadAsClone(push, state, transaction);
        }
    }

    /// <summary>Creates a clone from the local head, to which the clone's contents have just been written.</summary>
    private static void SaveHeadAsClone(Push push, PushedClone clone, StoreTransaction transaction)
    {
        // A clone inherits the head's version, so the head has the clone's version just while it is cloned.
        transaction.Add(new SetVersion(push.Object, clone.Version, push.ModifiedUnixMs));
        transaction.Add(new CloneObject(push.Object, push.Object.AtSnapshot(clone.Snapshot)));
        ClearVersion(push.Object, transaction);
    }

    /// <summary>Removes the local clones that the sender has trimmed (deleted with their snapshots).</summary>
    private void RemoveClonesThatSenderLacks(ObjectId id, PushedClone head, StoreTransaction transaction)
    {
        var localClones = ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Skip(1);
        foreach ((ObjectId clone, _) in localClones)
        {
            if (!head.Clones.Contains(clone.Snapshot))
            {
                transaction.Add(new RemoveObject(clone));
            }
        }
    }

    /// <summary>Leaves an object without a version while its transfer is incomplete.</summary>
    private static void ClearVersion(ObjectId id, StoreTransaction transaction) =>
        transaction.Add(new SetVersion(id, Eversion.Zero, 0));

    /// <summary>Gives the object its version after the last chunk, and updates the missing set.</summary>
    private void CompleteObject(Push push, StoreTransaction transaction)
    {
        if (tempCopies.Contains(push.Object))
        {
            tempCopies.Commit(push.Object, transaction);
        }

        transaction.Add(new SetVersion(push.Object, push.Version, push.ModifiedUnixMs));
        RecordReceivedVersion(push, transaction);
    }

    /// <summary>
    /// Updates the missing set, which lists the objects that this OSD must recover, each with the version that it needs
    /// and the one that it has. An object that is not listed and was received with its head needs no update.
    /// </summary>
    private void RecordReceivedVersion(Push push, StoreTransaction transaction)
    {
        bool isMissing = pg.Missing.TryGet(push.Object, out MissingItem item);
        bool isNeededVersion = isMissing && item.Need == push.Version;
        if (isNeededVersion)
        {
            pg.Missing.Remove(push.Object);
            PgStorage.AddMissingUpdate(transaction, pg.Missing, push.Object);
            return;
        }

        // An older version arrives if its push was delayed, or if it was pulled to revert a lost object.
        bool isOlderThanNeeded = isMissing && push.Version < item.Need;
        if (isOlderThanNeeded || HasOnlyClones(push))
        {
            // The object is still missing, but the next transfer can build on this version.
            MarkMissing(push, have: push.Version, transaction);
        }
    }

    /// <summary>Records that the local version is being overwritten, so that nothing can fall back on it.</summary>
    private void InvalidateLocalCopy(Push push, StoreTransaction transaction) =>
        MarkMissing(push, have: Eversion.Zero, transaction);

    /// <summary>Puts the object in the missing set, unless it is beyond last_backfill.</summary>
    private void MarkMissing(Push push, Eversion have, StoreTransaction transaction)
    {
        if (!pg.LastBackfill.Covers(push.Object))
        {
            return;
        }

        pg.Missing.Set(new MissingItem(push.Object, GetNeededVersion(push), have));
        PgStorage.AddMissingUpdate(transaction, pg.Missing, push.Object);
    }

    private Eversion GetNeededVersion(Push push)
    {
        if (pg.Missing.TryGet(push.Object, out MissingItem item))
        {
            return item.Need;
        }

        return HasOnlyClones(push) ? push.Newest : push.Version;
    }

    /// <summary>Identifies a chunk of an object by the version that is transferred and the chunk's position.</summary>
    private readonly record struct ChunkId(Eversion Version, TransferCursor From);
}
