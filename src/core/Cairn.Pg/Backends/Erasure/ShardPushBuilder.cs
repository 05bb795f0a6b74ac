using Cairn.Erasure;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Recovery;
using Entries = System.Collections.Generic.IReadOnlyList<System.Collections.Generic.KeyValuePair<string, byte[]>>;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Rebuilds one shard of an object, chunk by chunk. Any shard that has the object outlines a chunk: its metadata, and
/// in <see cref="Push.Extents"/> the ranges that it covers. The primary then decodes those ranges for the shard that is
/// missing.
/// </summary>
internal sealed class ShardPushBuilder(ErasureBackend backend, PgContext pg)
{
    /// <summary>
    /// Outlines the chunk that starts at a cursor. If the target has the version <paramref name="since"/> and little
    /// has changed, a single chunk covers only the changes.
    /// </summary>
    /// <returns>Null if this shard does not have the version.</returns>
    public Push? Outline(ObjectId id, Eversion version, Eversion since, TransferCursor from)
    {
        // The clones are transferred oldest first, and the head last.
        var states = ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Reverse().ToArray();
        if (states.Length == 0)
        {
            return null;
        }

        ObjectStat head = states[^1].Stat;
        int index = from.Snapshot == 0 ? 0 : Array.FindIndex(states, s => s.Id.Snapshot == from.Snapshot);
        if (index < 0 || head.Version != version || pg.Missing.Contains(id))
        {
            return null;
        }

        DataRange[]? delta = from == TransferCursor.Start ? FindDelta(id, head, since) : null;
        if (delta is null)
        {
            return OutlineChunk(id, states, index, from);
        }

        Push outline = CreateEmptyOutline(id, head, states[^1], from, next: null);
        return outline with { Since = since, Extents = delta, Xattrs = pg.Catalog.GetXattrs(pg.Id, id) };
    }

    /// <summary>
    /// Finds out whether all of an object could be rebuilt on a copy without that copy's help. It writes nothing.
    /// </summary>
    public void CheckRebuild(ObjectId id, Eversion version, PeerId copy, TransferCursor from, Action<bool> callback)
    {
        Push? outline = Outline(id, version, Eversion.Zero, from);
        if (outline is null)
        {
            callback(false);
            return;
        }

        Fill(outline, copy.Shard.Value, without: copy, (push, _) =>
        {
            if (push?.Next is null)
            {
                callback(push is not null);
                return;
            }

            CheckRebuild(id, version, copy, push.Next, callback);
        });
    }

    /// <summary>Decodes one shard's data for an outlined chunk, and does not read <paramref name="without"/>.</summary>
    /// <remarks>The outline has no data, so it can be kept while the shards are read.</remarks>
    [Borrows(Until.InputEnds)]
    public void Fill(Push outline, int shard, PeerId? without, Action<Push?, string> callback)
    {
        ObjectId state = outline.Object.AtSnapshot(outline.CloneInfo?.Snapshot ?? ObjectId.Head);
        List<ByteRange> ranges = [.. outline.Extents.Select(static r => new ByteRange(r.From, r.To))];
        bool buildsOnPreviousClone = outline.CloneInfo is not null && outline.Since == Eversion.Zero;
        if (!buildsOnPreviousClone || ranges.Count != 1)
        {
            Decode(ranges);
            return;
        }

        // Only what differs from the previous clone is written, so that the new shard's clones share their data too.
        ExtentQuery query = new(state.Snapshot, ExtentKind.ChangedBefore);
        Gather([], [query], OnChangesListed);

        void OnChangesListed(GatherResult result)
        {
            if (result.Error is not null)
            {
                callback(null, result.Error);
                return;
            }

            // A parity shard changes wherever any data shard does.
            List<ByteRange>[] changesByShard = result.Extents[0];
            bool isParity = shard >= backend.DataShards;
            IEnumerable<ByteRange> changes = isParity
                ? changesByShard.SelectMany(static r => r)
                : changesByShard[shard];

            ByteRange chunk = ranges[0];
            List<ByteRange> changed = ByteRange.Merge(changes.Select(chunk.Intersect));
            Decode(changed.Count <= DeltaPushBuilder.MaxParts ? changed : ranges);
        }

        void Decode(List<ByteRange> parts)
        {
            if (parts.Count == 0)
            {
                callback(outline with { Extents = [] }, "");
                return;
            }

            Gather(parts.ConvertAll(r => new ShardRange(shard, r)), [], result => OnDecoded(parts, result));
        }

        void OnDecoded(List<ByteRange> parts, GatherResult result)
        {
            if (result.Error is not null)
            {
                callback(null, result.Error);
                return;
            }

            callback(AddData(outline, parts, result.Data), "");
        }

        void Gather(
            IReadOnlyList<ShardRange> wanted,
            IReadOnlyList<ExtentQuery> queries,
            Action<GatherResult> onGathered
        )
        {
            GatherRequest request = new(state, outline.Version, wanted, queries, IsRecovery: true)
            {
                Without = without,
            };
            backend.Reader.Gather(request, onGathered);
        }
    }

    private static Push AddData(Push outline, List<ByteRange> parts, ReadOnlyMemory<byte>[] decoded)
    {
        var data = new DataPart[parts.Count];
        List<DataRange> extents = [];
        for (int i = 0; i < parts.Count; i++)
        {
            data[i] = new DataPart(parts[i].From, decoded[i]);

            // Decoding cannot distinguish holes from zeroes, so all blocks of zeroes become holes.
            RangeWrite part = new(parts[i], decoded[i]);
            foreach (ByteRange blocks in part.FindDataBlocks())
            {
                extents.Add(new DataRange(blocks.From, blocks.To));
            }
        }

        return outline with
        {
            Data = data,
            Extents = extents.ToArray(),
        };
    }

    /// <summary>
    /// Outlines the next chunk of the clone or head at an index. Its xattrs go with the first chunk, and its omap
    /// starts in the chunk that ends the data.
    /// </summary>
    private Push OutlineChunk(ObjectId id, (ObjectId Id, ObjectStat Stat)[] states, int index, TransferCursor from)
    {
        ObjectStat head = states[^1].Stat;
        (ObjectId stateId, ObjectStat stat) = states[index];

        // A clone is built on the previous one, whose shards may be longer.
        ulong previousSize = index > 0 ? states[index - 1].Stat.Size : 0;
        ulong longestShard = backend.Layout.GetShardBytes(0, Math.Max(stat.Size, previousSize));
        ulong dataEnd = Math.Min(stat.Size, longestShard);
        ulong maxChunkBytes = (ulong)Math.Max(1, pg.Options.RecoveryChunkBytes / 2);
        ulong chunkEnd = Math.Min(dataEnd, from.DataOffset + maxChunkBytes);
        DataRange[] extents = chunkEnd > from.DataOffset ? [new DataRange(from.DataOffset, chunkEnd)] : [];

        Entries? unchanged = head.HasSnapshotHistory ? null : [];
        bool isFirstChunk = from.DataOffset == 0 && !from.DataDone;
        Entries? xattrs = isFirstChunk ? pg.Catalog.GetXattrs(pg.Id, stateId) : unchanged;

        TransferCursor afterData = new(chunkEnd, DataDone: chunkEnd == dataEnd, from.OmapAfter)
        {
            Snapshot = head.HasSnapshotHistory ? stateId.Snapshot : 0,
        };
        TransferCursor? next = afterData;
        Entries? omap = unchanged;
        if (afterData.DataDone)
        {
            OmapBatch batch = OmapBatch.Read(pg, stateId, null, xattrs, afterData);
            omap = batch.Entries;
            next = batch.Next;
        }

        if (next is null && index + 1 < states.Length)
        {
            next = TransferCursor.Start with { Snapshot = states[index + 1].Id.Snapshot };
        }

        Push outline = CreateEmptyOutline(id, head, states[index], from, next);
        return outline with { Extents = extents, Xattrs = xattrs, Omap = omap };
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
        if (changes.HasOmap)
        {
            return null;
        }

        DataRange[] ranges = changes
            .Data.Where(r => r.From < head.Size)
            .Select(r => r with { To = Math.Min(r.To, head.Size) })
            .ToArray();
        if (ranges.Length > DeltaPushBuilder.MaxParts)
        {
            return null;
        }

        long shardBytes = (long)backend.Layout.GetShardBytes(0, head.Size);
        long maxBytes = Math.Min(pg.Options.RecoveryChunkBytes / 2, shardBytes);
        long changedBytes = ranges.Sum(static r => (long)r.Length);
        return changedBytes > maxBytes ? null : ranges;
    }
}
