using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Recovery;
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
    /// Describes the recovery chunk that starts at a cursor: its metadata and ranges, but not its data, which is
    /// decoded later. If the target has the version <paramref name="since"/> and little has changed, a single chunk (a
    /// delta) covers only the changes.
    /// </summary>
    /// <returns>Null if this shard does not have the version.</returns>
    public Push? Outline(ObjectId id, Eversion version, Eversion since, TransferCursor from)
    {
        // An object's states are its snapshot clones, which are sent oldest first, and then its current head.
        var states = ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Reverse().ToArray();
        if (states.Length == 0)
        {
            return null;
        }

        ObjectStat head = states[^1].Stat;
        int index = FindStateIndex(states, from);
        bool hasRequestedState = index >= 0 && head.Version == version && !pg.Missing.Contains(id);
        if (!hasRequestedState)
        {
            return null;
        }

        // A delta is the only chunk of its transfer, so it is an option only at the start.
        DataRange[]? delta = from == TransferCursor.Start ? FindDelta(id, head, since) : null;
        if (delta is null)
        {
            return OutlineChunk(id, states, index, from);
        }

        Push outline = CreateEmptyOutline(id, head, state: states[^1], from, next: null);
        return outline with { Since = since, Extents = delta, Xattrs = pg.Catalog.GetXattrs(pg.Id, id) };
    }

    /// <summary>Returns the index of the clone or head that a cursor points into, or -1 if it does not exist.</summary>
    private static int FindStateIndex((ObjectId Id, ObjectStat Stat)[] states, TransferCursor cursor)
    {
        bool isAtOldestState = cursor.Snapshot == 0;
        return isAtOldestState ? 0 : Array.FindIndex(states, s => s.Id.Snapshot == cursor.Snapshot);
    }

    /// <summary>
    /// Describes the next recovery chunk of the state (a snapshot clone or the head) at an index, without its data. A
    /// state is sent in this order: xattrs with the first chunk, the data, and then the omap, which starts in the chunk
    /// that ends the data.
    /// </summary>
    private Push OutlineChunk(ObjectId id, (ObjectId Id, ObjectStat Stat)[] states, int index, TransferCursor from)
    {
        ObjectStat head = states[^1].Stat;
        ObjectId stateId = states[index].Id;

        ulong dataEnd = FindEndOfShardData(states, index);
        ulong chunkEnd = FindEndOfChunk(from.DataOffset, dataEnd);
        DataRange[] extents = chunkEnd > from.DataOffset ? [new DataRange(from.DataOffset, chunkEnd)] : [];

        // A push with snapshot history overwrites the previous clone. An empty list would clear its xattrs or omap,
        // whereas null leaves them unchanged.
        Entries? nothingToSend = head.HasSnapshotHistory ? null : [];
        bool isFirstChunk = from.DataOffset == 0 && !from.DataDone;
        Entries? xattrs = isFirstChunk ? pg.Catalog.GetXattrs(pg.Id, stateId) : nothingToSend;

        // The next chunk continues this state's data, or else its omap, or else starts the next state. After the last
        // state, there is none.
        TransferCursor afterData = new(chunkEnd, DataDone: chunkEnd == dataEnd, from.OmapAfter)
        {
            Snapshot = head.HasSnapshotHistory ? stateId.Snapshot : 0,
        };
        TransferCursor? next = afterData;
        Entries? omap = nothingToSend;
        if (afterData.DataDone)
        {
            OmapBatch batch = OmapBatch.Read(pg, stateId, changedKeys: null, xattrs, afterData);
            omap = batch.Entries;
            next = batch.Next;
        }

        next ??= FindStartOfNextState(states, index);
        Push outline = CreateEmptyOutline(id, head, states[index], from, next);
        return outline with { Extents = extents, Xattrs = xattrs, Omap = omap };
    }

    /// <summary>Returns the cursor of the clone or head after the one at an index, or null after the last.</summary>
    private static TransferCursor? FindStartOfNextState((ObjectId Id, ObjectStat Stat)[] states, int index)
    {
        if (index + 1 >= states.Length)
        {
            return null;
        }

        return TransferCursor.Start with
        {
            Snapshot = states[index + 1].Id.Snapshot,
        };
    }

    /// <summary>Returns where a chunk's data ends: at its size limit, or at the end of the data.</summary>
    private ulong FindEndOfChunk(ulong chunkStart, ulong dataEnd)
    {
        ulong maxChunkBytes = (ulong)Math.Max(1, pg.Options.RecoveryChunkBytes / 2);
        return Math.Min(dataEnd, chunkStart + maxChunkBytes);
    }

    /// <summary>Returns the offset up to which a shard of the clone or head at an index must be rebuilt.</summary>
    private ulong FindEndOfShardData((ObjectId Id, ObjectStat Stat)[] states, int index)
    {
        ulong size = states[index].Stat.Size;

        // A clone is built on the previous one, whose shards may be longer. No shard is longer than the first.
        ulong previousSize = index > 0 ? states[index - 1].Stat.Size : 0;
        ulong longestShard = backend.Layout.GetShardBytes(shard: 0, Math.Max(size, previousSize));
        return Math.Min(size, longestShard);
    }

    /// <summary>Creates a push that describes a clone or head, but has no extents, xattrs or omap yet.</summary>
    private Push CreateEmptyOutline(
        ObjectId id,
        ObjectStat head,
        (ObjectId Id, ObjectStat Stat) state,
        TransferCursor from,
        TransferCursor? next
    )
    {
        PushedClone? cloneInfo = null;
        if (head.HasSnapshotHistory)
        {
            cloneInfo = ClonePushBuilder.GetCloneInfo(pg, state, state.Id.Snapshot, isLast: next is null);
        }

        ObjectStat stat = state.Stat;
        return new Push(
            id,
            head.Version,
            stat.ModifiedUnixMs,
            stat.Size,
            from,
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
    /// Finds the ranges that have changed since a version. The log records the ranges that a write has changed on any
    /// shard.
    /// </summary>
    /// <returns>Null if the changes are unknown, include the omap, or are too large for one push.</returns>
    private DataRange[]? FindDelta(ObjectId id, ObjectStat head, Eversion since)
    {
        bool needsEverything = since == Eversion.Zero || ClonePushBuilder.HasClonesSince(pg, id, head, since);
        ObjectChanges changes = needsEverything ? ObjectChanges.All : pg.Log.GetChangesBetween(id, since, head.Version);

        // Unknown changes count as changes to everything, including the omap, so they are ruled out here too.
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

        // The delta must fit in one chunk, and must not be larger than the entire shard.
        long shardBytes = (long)backend.Layout.GetShardBytes(shard: 0, head.Size);
        long maxBytes = Math.Min(pg.Options.RecoveryChunkBytes / 2, shardBytes);
        long changedBytes = ranges.Sum(static r => (long)r.Length);
        return changedBytes > maxBytes ? null : ranges;
    }
}
