using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Recovery;
using HeadOrClone = (Cairn.Objects.ObjectId Id, Cairn.Objects.ObjectStat Stat);
using Entries = System.Collections.Generic.IReadOnlyList<System.Collections.Generic.KeyValuePair<string, byte[]>>;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Divides an object into the chunks in which one of its shards is rebuilt. Any shard that has the object can outline a
/// chunk: its metadata, and in <see cref="Push.Extents"/> the ranges that it covers. The primary then decodes those
/// ranges for the shard that is missing, in a <see cref="ChunkRebuild"/>.
/// </summary>
internal sealed class ShardPushBuilder(ErasureBackend backend, PgContext pg)
{
    /// <summary>
    /// Describes one chunk of an object's transfer to a shard that is being recovered: its metadata and ranges, but not
    /// its data, which is decoded later.
    /// </summary>
    /// <param name="version">The version to transfer.</param>
    /// <param name="since">The version that the receiver already has; zero if it has none.</param>
    /// <param name="from">Where the chunk starts.</param>
    /// <returns>Null if this shard does not have the version to transfer.</returns>
    public Push? Outline(ObjectId id, Eversion version, Eversion since, TransferCursor from)
    {
        ChunkPosition? position = FindPosition(id, version, from);
        if (position is null)
        {
            return null;
        }

        // A delta is the only chunk of its transfer, so it is an option only at the start.
        Push? delta = from == TransferCursor.Start ? OutlineDelta(position, since) : null;
        return delta ?? OutlineChunk(position);
    }

    /// <returns>Null if this shard lacks the version, or the clone that the cursor points into.</returns>
    private ChunkPosition? FindPosition(ObjectId id, Eversion version, TransferCursor from)
    {
        HeadOrClone[] states = ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Reverse().ToArray();
        if (states.Length == 0)
        {
            return null;
        }

        ObjectStat head = states[^1].Stat;
        int index = FindStateIndex(states, from);
        bool hasRequestedState = index >= 0 && head.Version == version && !pg.Missing.Contains(id);
        return hasRequestedState ? new ChunkPosition(id, states, index, from) : null;
    }

    /// <summary>Returns the index of the clone or head that a cursor points into, or -1 if it does not exist.</summary>
    private static int FindStateIndex(HeadOrClone[] states, TransferCursor cursor)
    {
        bool isAtOldestState = cursor.Snapshot == 0;
        return isAtOldestState ? 0 : Array.FindIndex(states, s => s.Id.Snapshot == cursor.Snapshot);
    }

    /// <summary>Describes a single chunk with only the changes to the head since the receiver's version.</summary>
    /// <returns>Null if such a chunk is not enough, for example because the receiver also lacks a clone.</returns>
    private Push? OutlineDelta(ChunkPosition position, Eversion since)
    {
        DataRange[]? changed = FindDelta(position.Object, position.Head.Stat, since);
        if (changed is null)
        {
            return null;
        }

        Push outline = CreateEmptyOutline(position, position.Head, next: null);
        return outline with { Since = since, Extents = changed, Xattrs = pg.Catalog.GetXattrs(pg.Id, position.Object) };
    }

    /// <summary>
    /// Builds the next recovery message (push) for a snapshot clone or the current object, without the shard's data.
    /// The first chunk of each carries its xattrs. Its omap (key-value entries) starts in the chunk that ends its data.
    /// </summary>
    private Push OutlineChunk(ChunkPosition position)
    {
        HeadOrClone state = position.Current;

        // NoEntries is null or an empty list, whichever makes the receiver keep the entries that it already has.
        Entries? xattrs = position.IsFirstChunk ? pg.Catalog.GetXattrs(pg.Id, state.Id) : position.NoEntries;

        TransferCursor afterData = FindCursorAfterData(position);
        ulong start = position.From.DataOffset;
        ulong end = afterData.DataOffset;
        DataRange[] extents = end > start ? [new DataRange(start, end)] : [];
        if (!afterData.DataDone)
        {
            Push dataChunk = CreateEmptyOutline(position, state, next: afterData);
            return dataChunk with { Extents = extents, Xattrs = xattrs, Omap = position.NoEntries };
        }

        // The omap gets the room that the xattrs leave. After its last batch, the next clone or the head begins, unless
        // the transfer is complete.
        OmapBatch omap = OmapBatch.Read(pg, state.Id, changedKeys: null, xattrs, afterData);
        TransferCursor? next = omap.Next ?? position.GetStartOfNextState();
        Push omapChunk = CreateEmptyOutline(position, state, next);
        return omapChunk with { Extents = extents, Xattrs = xattrs, Omap = omap.Entries };
    }

    /// <summary>Returns the cursor after a chunk's data, which ends at its size limit or with the data.</summary>
    private TransferCursor FindCursorAfterData(ChunkPosition position)
    {
        ulong dataEnd = FindEndOfShardData(position.States, position.Index);
        ulong maxChunkBytes = (ulong)Math.Max(1, pg.Options.RecoveryChunkBytes / 2);
        ulong chunkEnd = Math.Min(dataEnd, position.From.DataOffset + maxChunkBytes);
        return new TransferCursor(chunkEnd, DataDone: chunkEnd == dataEnd, position.From.OmapAfter)
        {
            Snapshot = position.HasSnapshotHistory ? position.Current.Id.Snapshot : 0,
        };
    }

    /// <summary>Returns the offset up to which a shard of the clone or head at an index must be rebuilt.</summary>
    private ulong FindEndOfShardData(HeadOrClone[] states, int index)
    {
        ulong size = states[index].Stat.Size;

        // A clone is built on the previous one, whose shards may be longer. No shard is longer than the first.
        ulong previousSize = index > 0 ? states[index - 1].Stat.Size : 0;
        ulong longestShard = backend.Layout.GetShardBytes(shard: 0, Math.Max(size, previousSize));
        return Math.Min(size, longestShard);
    }

    /// <summary>Creates a push that describes a clone or head, but has no extents, xattrs or omap yet.</summary>
    private Push CreateEmptyOutline(ChunkPosition position, HeadOrClone state, TransferCursor? next)
    {
        PushedClone? cloneInfo = null;
        if (position.HasSnapshotHistory)
        {
            cloneInfo = ClonePushBuilder.GetCloneInfo(pg, state, state.Id.Snapshot, isLast: next is null);
        }

        ObjectStat stat = state.Stat;
        return new Push(
            position.Object,
            position.Head.Stat.Version,
            stat.ModifiedUnixMs,
            stat.Size,
            position.From,
            next,
            Data: [],
            Xattrs: null,
            Omap: null
        )
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            CloneInfo = cloneInfo,
        };
    }

    /// <summary>
    /// Finds the ranges of a shard that have changed since a version. The log records offsets within the shards, and
    /// covers what a write has changed on any of them.
    /// </summary>
    /// <returns>Null if the changes are unknown, include the omap, or are too large for one push.</returns>
    private DataRange[]? FindDelta(ObjectId id, ObjectStat head, Eversion since)
    {
        bool needsEverything = since == Eversion.Zero || ClonePushBuilder.HasClonesSince(pg, id, head, since);
        ObjectChanges changes = needsEverything ? ObjectChanges.All : pg.Log.GetChangesBetween(id, since, head.Version);

        // Unknown changes are represented by ObjectChanges.All, whose HasOmap is true, so this rules them out too.
        if (changes.HasOmap)
        {
            return null;
        }

        // The object may have been truncated after a write, so the ranges are clipped to its present size.
        DataRange[] ranges = changes
            .Data.Where(r => r.From < head.Size)
            .Select(r => r with { To = Math.Min(r.To, head.Size) })
            .ToArray();
        if (ranges.Length > DeltaPushBuilder.MaxParts)
        {
            return null;
        }

        // The delta must fit in one chunk, which for shards is half the configured size, and must not exceed the shard.
        long shardBytes = (long)backend.Layout.GetShardBytes(shard: 0, head.Size);
        long maxBytes = Math.Min(pg.Options.RecoveryChunkBytes / 2, shardBytes);
        long changedBytes = ranges.Sum(static r => (long)r.Length);
        return changedBytes > maxBytes ? null : ranges;
    }

    /// <summary>The place of one chunk in the transfer of an object.</summary>
    /// <param name="States">The object's clones, oldest first, and then its head. They are sent in this order.</param>
    /// <param name="Index">The index of the state that the chunk belongs to.</param>
    /// <param name="From">Where the chunk starts.</param>
    private sealed record ChunkPosition(ObjectId Object, HeadOrClone[] States, int Index, TransferCursor From)
    {
        public HeadOrClone Current => States[Index];

        public HeadOrClone Head => States[^1];

        public bool HasSnapshotHistory => Head.Stat.HasSnapshotHistory;

        /// <summary>Whether the chunk is the first of its state.</summary>
        public bool IsFirstChunk => From.DataOffset == 0 && !From.DataDone;

        /// <summary>
        /// The xattrs or omap of a chunk that carries none. With snapshot history, the receiver writes over what it
        /// has, and would clear its entries for an empty list, whereas null leaves them unchanged.
        /// </summary>
        public Entries? NoEntries => HasSnapshotHistory ? null : [];

        /// <summary>Returns the cursor at the start of the next state, or null after the head.</summary>
        public TransferCursor? GetStartOfNextState()
        {
            if (Index + 1 >= States.Length)
            {
                return null;
            }

            return TransferCursor.Start with
            {
                Snapshot = States[Index + 1].Id.Snapshot,
            };
        }
    }
}
