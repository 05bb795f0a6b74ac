using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Storage;
using HeadOrClone = (Cairn.Objects.ObjectId Id, Cairn.Objects.ObjectStat Stat);

namespace Cairn.Pg.Recovery;

/// <summary>
/// Splits an object that has clones into pushes (see <see cref="PushedClone"/>). For a replica that has some version of
/// the object, it starts with the first clone created since that version. A <i>state</i> is a clone or the head.
/// </summary>
internal static class ClonePushBuilder
{
    /// <summary>
    /// Up to this many clones are sent together with the head, while writes to the object are blocked. If
    /// <see cref="SoleCopyRisk"/> applies, all of them are.
    /// </summary>
    private const int MaxInlineClones = 2;

    /// <summary>
    /// Whether a clone has been created since a version. A replica at exactly a clone's version does not have the
    /// clone, because it is created by the next write.
    /// </summary>
    public static bool HasClonesSince(PgContext pg, ObjectId id, in ObjectStat head, Eversion since) =>
        head.OlderClone != 0
        && pg.Catalog.TryStat(pg.Id, id.AtSnapshot(head.OlderClone), out ObjectStat newest)
        && newest.Version >= since;

    /// <summary>Returns the snapshot fields for a chunk of a head or clone.</summary>
    /// <param name="snapshotId">The snapshot id under which the receiver stores the clone.</param>
    /// <param name="isLast">Whether this is the last chunk of the entire transfer.</param>
    public static PushedClone GetCloneInfo(PgContext pg, HeadOrClone state, ulong snapshotId, bool isLast)
    {
        IReadOnlyList<ulong> clones = [];
        if (isLast)
        {
            IEnumerable<HeadOrClone> olderClones = ListCloneChain(pg, state.Id).Skip(1);
            clones = [.. olderClones.Select(static clone => clone.Id.Snapshot)];
        }

        return new PushedClone(snapshotId, state.Stat.Version, state.Stat.Since, state.Stat.IsWhiteout, clones);
    }

    /// <summary>
    /// Returns the newest clone, if a replica is missing too many clones to block writes until it has them all. Clones
    /// are immutable, so they can be pushed while the object is being written; the replica then needs only a small
    /// delta.
    /// </summary>
    /// <param name="since">The version that the replica has; zero if it has none.</param>
    /// <returns>Null if the replica is missing few clones or none.</returns>
    public static HeadOrClone? FindCloneToPushAhead(PgContext pg, ObjectId id, Eversion since)
    {
        IEnumerable<HeadOrClone> allClones = ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Skip(1);
        HeadOrClone[] newestClones = [.. allClones.Take(MaxInlineClones + 1)];
        if (newestClones.Length <= MaxInlineClones)
        {
            return null;
        }

        bool needsAllOfThem = newestClones[^1].Stat.Version > since || !AreChangesLogged(pg, id, since);
        return needsAllOfThem ? newestClones[0] : null;
    }

    /// <summary>
    /// Whether the log records what changed since a version. If not, all clones are sent again (see
    /// <see cref="Build"/>).
    /// </summary>
    private static bool AreChangesLogged(PgContext pg, ObjectId id, Eversion since)
    {
        IEnumerable<HeadOrClone> newestFirst = ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id);
        HeadOrClone firstToSend = newestFirst.TakeWhile(state => state.Stat.Version >= since).LastOrDefault();
        if (firstToSend.Stat.Version == Eversion.Zero)
        {
            return false;
        }

        return !pg.Log.GetChangesBetween(id, since, firstToSend.Stat.Version).IsAll;
    }

    /// <summary>
    /// Reads one chunk of an object that has snapshot clones, and builds the recovery message (push) for it. The
    /// object's states are sent in order: the clones, oldest first, and then the head (the current content).
    /// </summary>
    /// <param name="since">The version that the receiver has; zero if it has none.</param>
    /// <param name="from">The state in which the chunk starts, and the position in it.</param>
    /// <param name="callback">Receives the push, or null and the reason why it cannot be built.</param>
    /// <param name="newest">The last state to send. If it is a clone, the receiver stores it as its head.</param>
    public static void Build(
        PgContext pg,
        ObjectId id,
        Eversion since,
        TransferCursor from,
        Action<Push?, string> callback,
        ulong newest = ObjectId.Head
    )
    {
        IEnumerable<HeadOrClone> newestFirst = ListCloneChain(pg, id.AtSnapshot(newest));
        HeadOrClone[] states = [.. newestFirst.Reverse()];

        // If this OSD is itself still recovering the object, its stored copy may be partial, and must then not be sent.
        if (states.Length == 0 || !pg.Missing.IsCopyComplete(id, states[^1].Stat.Version))
        {
            callback(null, $"clone {newest:x} of {id} is not on this OSD");
            return;
        }

        if (IsStartOfTransfer(from))
        {
            // A new transfer is first planned as if the receiver had nothing, and then skips the states that it does
            // have.
            var everything = new TransferPosition(id, Since: Eversion.Zero, newest, states, Index: 0, from);
            TransferPosition start = SkipWhatReceiverHas(pg, everything, since);
            ReadChunk(pg, start, callback);
            return;
        }

        int index = FindCurrentState(states, from);
        if (index < 0)
        {
            callback(null, $"clone {from.Snapshot:x} of {id} no longer exists");
            return;
        }

        ReadChunk(pg, new TransferPosition(id, since, newest, states, index, from), callback);
    }

    /// <summary>A cursor names its clone or head only after the first chunk. Until then its snapshot is 0.</summary>
    private static bool IsStartOfTransfer(TransferCursor from) => from.Snapshot == 0;

    /// <summary>
    /// Moves the start of a transfer to the oldest state that the receiver does not have as a clone. If the changes
    /// since the receiver's version are unknown, everything is still sent.
    /// </summary>
    private static TransferPosition SkipWhatReceiverHas(PgContext pg, TransferPosition everything, Eversion since)
    {
        if (since == Eversion.Zero)
        {
            return everything;
        }

        // The receiver's version may come from a write that was rolled back, and then be newer than all states.
        int index = Array.FindIndex(everything.States, state => state.Stat.Version >= since);
        if (index < 0)
        {
            return everything;
        }

        TransferPosition start = everything with { Since = since, Index = index };
        bool areChangesUnknown = pg.Log.GetChangesBetween(start.Object, since, start.Current.Stat.Version).IsAll;
        return areChangesUnknown ? everything : start;
    }

    /// <summary>Reads the changed data of the chunk at a position, and passes its push to the callback.</summary>
    private static void ReadChunk(PgContext pg, TransferPosition position, Action<Push?, string> callback)
    {
        TransferCursor from = position.From;
        ObjectChanges changes = GetChanges(pg, position);
        (DataRange[] ranges, ulong dataEnd) = GetNextChunkRanges(pg, changes, position.Current.Stat.Size, from);
        DeltaPushBuilder.ReadRanges(pg, position.Current.Id, ranges, (data, error) =>
        {
            Push? push = data is null ? null : CreatePush(pg, position, changes, data, dataEnd);
            callback(push, error);
        });
    }

    /// <summary>
    /// Lists a head or clone and all older clones, newest first. The list is empty if it does not exist.
    /// </summary>
    private static IEnumerable<HeadOrClone> ListCloneChain(PgContext pg, ObjectId state) =>
        ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, state.HeadId).SkipWhile(s => !s.Id.Equals(state));

    /// <summary>Returns the index of the clone or head that a cursor is in, or -1 if there is none.</summary>
    private static int FindCurrentState(HeadOrClone[] states, TransferCursor from)
    {
        if (from.Snapshot == ObjectId.Head)
        {
            return states.Length - 1;
        }

        return Array.FindIndex(states, state => state.Id.Snapshot == from.Snapshot);
    }

    /// <summary>
    /// Returns the parts of a clone or head that must be sent. By then the receiver has the previous clone, or the
    /// version that it started with.
    /// </summary>
    private static ObjectChanges GetChanges(PgContext pg, TransferPosition position)
    {
        ObjectStat current = position.Current.Stat;
        if (position.PreviousSent is HeadOrClone previous)
        {
            return GetChangesSinceClone(pg, position.Object, previous, current);
        }

        if (position.Since != Eversion.Zero)
        {
            return pg.Log.GetChangesBetween(position.Object, position.Since, current.Version);
        }

        return ObjectChanges.All;
    }

    /// <summary>The store records which data differs from a clone, and the log may know which omap keys do.</summary>
    private static ObjectChanges GetChangesSinceClone(PgContext pg, ObjectId id, HeadOrClone clone, ObjectStat current)
    {
        IEnumerable<StoredRange> differences = ObjectCloneQuery.ListChangesSinceClone(
            pg.Catalog,
            pg.Id,
            clone,
            current
        );
        ObjectChanges logged = pg.Log.GetChangesBetween(id, clone.Stat.Version, current.Version);

        IReadOnlyList<DataRange> ranges = [.. differences.Select(static r => new DataRange(r.Offset, r.End))];
        IReadOnlyList<string>? omapKeys = logged.HasOmap ? logged.OmapKeys : [];
        return new ObjectChanges(ranges, hasXattrs: true, hasOmap: true).WithOmapKeys(omapKeys);
    }

    /// <summary>Takes as many changed ranges as fit in one chunk, starting at a cursor.</summary>
    /// <returns>
    /// The ranges, and the offset where the next chunk begins, or the size if this is the last chunk.
    /// </returns>
    private static (DataRange[] Ranges, ulong End) GetNextChunkRanges(
        PgContext pg,
        ObjectChanges changes,
        ulong size,
        TransferCursor from
    )
    {
        if (from.DataDone)
        {
            return ([], from.DataOffset);
        }

        List<DataRange> ranges = [];
        ulong remainingBytes = (ulong)pg.Options.RecoveryChunkBytes;
        foreach (DataRange changed in changes.Data)
        {
            // Earlier chunks have sent the data before the cursor, and there is none beyond the size.
            ulong start = Math.Max(changed.From, from.DataOffset);
            ulong end = Math.Min(changed.To, size);
            if (start >= end)
            {
                continue;
            }

            // A chunk is limited both in ranges and in bytes. If it is full, the next chunk begins with this range.
            bool isChunkFull = ranges.Count == DeltaPushBuilder.MaxParts || remainingBytes == 0;
            if (isChunkFull)
            {
                return ([.. ranges], start);
            }

            // If only a part of the range fits, the next chunk begins with the rest.
            var taken = new DataRange(start, Math.Min(end, start + remainingBytes));
            ranges.Add(taken);
            remainingBytes -= taken.Length;
            if (taken.To < end)
            {
                return ([.. ranges], taken.To);
            }
        }

        return ([.. ranges], size);
    }

    /// <summary>
    /// Builds the push for a chunk whose data has been read. The first chunk of a clone or head also carries its
    /// xattrs, and its omap (key-value entries) starts in the chunk that ends the data. Both are sent only if changed.
    /// </summary>
    /// <param name="dataEnd">The offset up to which the data has been sent, including this chunk.</param>
    private static Push CreatePush(
        PgContext pg,
        TransferPosition position,
        ObjectChanges changes,
        IReadOnlyList<DataPart> data,
        ulong dataEnd
    )
    {
        ObjectId id = position.Current.Id;
        var xattrs = position.IsFirstChunk && changes.HasXattrs ? pg.Catalog.GetXattrs(pg.Id, id) : null;

        TransferCursor afterData = position.GetCursorAfterData(dataEnd);
        OmapBatch? omap = null;
        if (afterData.DataDone && changes.HasOmap)
        {
            // The receiver has the previous clone by now, so only the differences from its omap are needed. The xattrs
            // are passed because they count toward the batch's size limit.
            ObjectId? previousClone = position.PreviousSent?.Id;
            omap = OmapBatch.Read(pg, id, changes.OmapKeys, xattrs, afterData, previousClone);
        }

        TransferCursor? next = GetNextCursor(position, afterData, omap);
        Push push = CreateDataPush(pg, position, data, next);
        return push with { Xattrs = xattrs, Omap = omap?.Entries, RemovedOmapKeys = omap?.RemovedKeys };
    }

    /// <summary>Creates a push that describes a clone or head and carries data, but has no xattrs or omap.</summary>
    /// <param name="next">Where the next chunk starts, or null if this one ends the transfer.</param>
    private static Push CreateDataPush(
        PgContext pg,
        TransferPosition position,
        IReadOnlyList<DataPart> data,
        TransferCursor? next
    )
    {
        HeadOrClone state = position.Current;

        // The receiver moves from version Since (zero if everything is sent) to FinalVersion. Extents lists the parts
        // of the data that are not holes. Newest is zero unless only clones are sent, and is then the head's version.
        return new Push(
            position.Object,
            position.FinalVersion,
            state.Stat.ModifiedUnixMs,
            state.Stat.Size,
            position.From,
            next,
            data,
            Xattrs: null,
            Omap: null
        )
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            Since = position.Since,
            CloneInfo = GetCloneInfo(pg, state, position.CurrentSnapshotId, isLast: next is null),
            Extents = PushExtentMapper.FindDataExtents(pg, state.Id, data),
            Newest = GetUnsentHeadVersion(pg, position),
        };
    }

    /// <summary>
    /// Returns where the next chunk begins: in the data, or else in the omap, or else at the next clone or the head.
    /// </summary>
    /// <returns>Null after the last chunk of the head.</returns>
    private static TransferCursor? GetNextCursor(TransferPosition position, TransferCursor afterData, OmapBatch? omap)
    {
        if (!afterData.DataDone)
        {
            return afterData;
        }

        return omap?.Next ?? position.GetStartOfNextState();
    }

    /// <summary>Returns the head's version if only clones are being sent, and otherwise zero.</summary>
    private static Eversion GetUnsentHeadVersion(PgContext pg, TransferPosition position)
    {
        if (position.Newest == ObjectId.Head)
        {
            return Eversion.Zero;
        }

        return pg.Catalog.TryStat(pg.Id, position.Object, out ObjectStat head) ? head.Version : Eversion.Zero;
    }

    /// <summary>The place of one chunk in the transfer of an object with its clones.</summary>
    /// <param name="Object">The object's head.</param>
    /// <param name="Since">The version that the receiver started with; zero if it had none.</param>
    /// <param name="Newest">The snapshot id that the last of the states has on this OSD.</param>
    /// <param name="States">The clones, oldest first, followed by the state that becomes the receiver's head.</param>
    /// <param name="Index">The index of the state that the chunk belongs to.</param>
    /// <param name="From">Where the chunk starts.</param>
    private readonly record struct TransferPosition(
        ObjectId Object,
        Eversion Since,
        ulong Newest,
        HeadOrClone[] States,
        int Index,
        TransferCursor From
    )
    {
        public HeadOrClone Current => States[Index];

        /// <summary>Whether the chunk is the first of its state.</summary>
        public bool IsFirstChunk => !From.DataDone && From.DataOffset == 0;

        /// <summary>The snapshot id under which the receiver stores the current state.</summary>
        public ulong CurrentSnapshotId => GetSnapshotId(Index);

        /// <summary>The version that the receiver has after the transfer.</summary>
        public Eversion FinalVersion => States[^1].Stat.Version;

        /// <summary>
        /// The clone that was sent before the current state, or null if the transfer started with this state. No clone
        /// is trimmed during a transfer.
        /// </summary>
        public HeadOrClone? PreviousSent
        {
            get
            {
                bool wasSent = Index > 0 && States[Index - 1].Stat.Version >= Since;
                return wasSent ? States[Index - 1] : null;
            }
        }

        /// <summary>Returns the cursor with the data sent up to an offset, and the omap as far as before.</summary>
        public TransferCursor GetCursorAfterData(ulong dataEnd) =>
            new(dataEnd, DataDone: dataEnd == Current.Stat.Size, From.OmapAfter)
            {
                Snapshot = CurrentSnapshotId,
                OmapKeysDone = From.OmapKeysDone,
            };

        /// <summary>
        /// Returns the cursor at the start of the next state, or null if the current one is the last.
        /// </summary>
        public TransferCursor? GetStartOfNextState()
        {
            if (Index == States.Length - 1)
            {
                return null;
            }

            return TransferCursor.Start with
            {
                Snapshot = GetSnapshotId(Index + 1),
            };
        }

        private ulong GetSnapshotId(int index) =>
            index == States.Length - 1 ? ObjectId.Head : States[index].Id.Snapshot;
    }
}
