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
    /// <returns>Null if this shard does not have the version.</returns>
    public Push? Outline(ObjectId id, Eversion version, Eversion since, TransferCursor from)
    {
        (ObjectId Id, ObjectStat Stat)[] states =
        [
            .. ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Reverse(),
        ];
        int at = from.Snapshot == 0 ? 0 : Array.FindIndex(states, s => s.Id.Snapshot == from.Snapshot);
        if (states.Length == 0 || at < 0 || states[^1].Stat.Version != version || pg.Missing.Contains(id))
        {
            return null;
        }

        ObjectStat head = states[^1].Stat;
        if (from == TransferCursor.Start && FindDelta(id, head, since) is { } delta)
        {
            return Create(states[^1], delta, null, pg.Catalog.GetXattrs(pg.Id, id), null) with { Since = since };
        }

        // A clone is built on the previous one, whose shards may be longer.
        ulong size = states[at].Stat.Size,
            longest = Math.Max(size, at > 0 ? states[at - 1].Stat.Size : 0);
        ulong length = Math.Min(size, backend.Layout.GetShardBytes(0, longest));
        ulong end = Math.Min(length, from.DataOffset + (ulong)Math.Max(1, pg.Options.RecoveryChunkBytes / 2));
        Entries? unchanged = head.HasSnapshotHistory ? null : [];
        Entries? xattrs = from is { DataOffset: 0, DataDone: false }
            ? pg.Catalog.GetXattrs(pg.Id, states[at].Id)
            : unchanged;
        TransferCursor reached = new(end, end == length, from.OmapAfter)
        {
            Snapshot = head.HasSnapshotHistory ? states[at].Id.Snapshot : 0,
        };
        OmapBatch? omap = reached.DataDone ? OmapBatch.Read(pg, states[at].Id, null, xattrs, reached) : null;
        TransferCursor? following =
            at + 1 < states.Length ? TransferCursor.Start with { Snapshot = states[at + 1].Id.Snapshot } : null;
        return Create(
            states[at],
            end > from.DataOffset ? [new DataRange(from.DataOffset, end)] : [],
            omap is null ? reached : omap.Next ?? following,
            xattrs,
            omap?.Entries ?? unchanged
        );

        Push Create(
            (ObjectId Id, ObjectStat Stat) state,
            DataRange[] ranges,
            TransferCursor? next,
            Entries? xattrs,
            Entries? omap
        ) =>
            new(id, version, state.Stat.ModifiedUnixMs, state.Stat.Size, from, next, [], xattrs, omap)
            {
                Pg = pg.Id,
                Epoch = pg.Map.Epoch,
                Extents = ranges,
                CloneInfo = head.HasSnapshotHistory
                    ? ClonePushBuilder.GetCloneInfo(pg, state, state.Id.Snapshot, isLast: next is null)
                    : null,
            };
    }

    /// <summary>
    /// Finds out whether all of an object could be rebuilt on a copy without that copy's help. It writes nothing.
    /// </summary>
    public void CheckRebuild(ObjectId id, Eversion version, PeerId copy, TransferCursor from, Action<bool> callback)
    {
        if (Outline(id, version, Eversion.Zero, from) is not { } outline)
        {
            callback(false);
            return;
        }

        Fill(outline, copy.Shard.Value, without: copy, (push, _) =>
        {
            if (push?.Next is { } next)
            {
                CheckRebuild(id, version, copy, next, callback);
            }
            else
            {
                callback(push is not null);
            }
        });
    }

    /// <param name="outline">It has no data, so it can be kept while the shards are read.</param>
    /// <param name="without">A copy that must not be read.</param>
    [Borrows(Until.InputEnds)]
    public void Fill(Push outline, int shard, PeerId? without, Action<Push?, string> callback)
    {
        ObjectId state = outline.Object.AtSnapshot(outline.CloneInfo?.Snapshot ?? ObjectId.Head);
        List<ByteRange> ranges = [.. outline.Extents.Select(static r => new ByteRange(r.From, r.To))];
        if (outline.CloneInfo is null || outline.Since != Eversion.Zero || ranges is not [var chunk])
        {
            Decode(ranges);
            return;
        }

        // Only what differs from the previous clone is written, so that the new shard's clones share their data too.
        ExtentQuery query = new(state.Snapshot, ExtentKind.ChangedBefore);
        backend.Reader.Gather(
            new GatherRequest(state, outline.Version, [], [query], IsRecovery: true) { Without = without },
            result =>
            {
                if (result.Error is not null)
                {
                    callback(null, result.Error);
                    return;
                }

                IEnumerable<ByteRange> own =
                    shard < backend.DataShards ? result.Extents[0][shard] : result.Extents[0].SelectMany(static r => r);
                List<ByteRange> changed = ByteRange.Merge(own.Select(chunk.Intersect));
                Decode(changed.Count <= DeltaPushBuilder.MaxParts ? changed : ranges);
            }
        );

        void Decode(List<ByteRange> parts)
        {
            if (parts.Count == 0)
            {
                callback(outline with { Extents = [] }, "");
                return;
            }

            GatherRequest request = new(
                state,
                outline.Version,
                parts.ConvertAll(r => new ShardRange(shard, r)),
                [],
                IsRecovery: true
            );
            backend.Reader.Gather(request with { Without = without }, result =>
            {
                DataPart[] data = [.. parts.Zip(result.Data, static (range, bytes) => new DataPart(range.From, bytes))];

                // Decoding cannot distinguish holes from zeroes, so all blocks of zeroes become holes.
                DataRange[] extents =
                [
                    .. parts
                        .Zip(result.Data)
                        .SelectMany(static p => new RangeWrite(p.First, p.Second).FindDataBlocks())
                        .Select(static r => new DataRange(r.From, r.To)),
                ];
                callback(
                    result.Error is null ? outline with { Data = data, Extents = extents } : null,
                    result.Error ?? ""
                );
            });
        }
    }

    /// <summary>The log records the ranges that a write has changed on any shard.</summary>
    /// <returns>
    /// The ranges that changed since a version, or null if they are unknown or too large for one push.
    /// </returns>
    private DataRange[]? FindDelta(ObjectId id, ObjectStat head, Eversion since)
    {
        ObjectChanges changes =
            since == Eversion.Zero || ClonePushBuilder.HasClonesSince(pg, id, head, since)
                ? ObjectChanges.All
                : pg.Log.GetChangesBetween(id, since, head.Version);
        DataRange[] ranges =
        [
            .. changes.Data.Where(r => r.From < head.Size).Select(r => r with { To = Math.Min(r.To, head.Size) }),
        ];
        long limit = Math.Min(pg.Options.RecoveryChunkBytes / 2, (long)backend.Layout.GetShardBytes(0, head.Size));
        return
            changes.HasOmap
            || ranges.Length > DeltaPushBuilder.MaxParts
            || ranges.Sum(static r => (long)r.Length) > limit
            ? null
            : ranges;
    }
}
