using Cairn.Objects;
using Cairn.Pg.Buffers;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Builds a push of an object's changes since the version that the receiver has. It is applied atomically, so it must
/// fit in one message.
/// </summary>
internal static class DeltaPushBuilder
{
    /// <summary>Each part is a separate write in the receiver's store.</summary>
    public const int MaxParts = 2048;

    /// <summary>
    /// Parts that are closer than this are read together, because an extra read costs more than some extra bytes.
    /// </summary>
    private const ulong MaxGap = 128 << 10;

    /// <summary>
    /// Starts reading what changed since a version, without blocking writes to the object. The data is meant for a
    /// later delta, a recovery message that carries only the changes.
    /// </summary>
    /// <param name="callback">Receives the data, or null if it cannot be read.</param>
    /// <returns>False if the changes are unknown or too large. The callback is then never called.</returns>
    public static bool TryReadAhead(PgContext pg, ObjectId id, Eversion since, Action<ReadAhead?> callback)
    {
        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
        {
            return false;
        }

        // A delta needs a version to build on, and cannot carry new clones.
        if (since == Eversion.Zero || ClonePushBuilder.HasClonesSince(pg, id, stat, since))
        {
            return false;
        }

        // Everything beyond sizeAtReadAhead counts as changed. Nothing was read ahead yet, so Unbounded turns that off.
        DataRange[]? ranges = FindChangedRanges(pg, id, stat, since, sizeAtReadAhead: DataRange.Unbounded);
        if (ranges is null)
        {
            return false;
        }

        ReadRanges(pg, id, ranges, (data, _) =>
        {
            // The data is only borrowed, and must last until the push is built.
            ReadAhead? ahead = data is null ? null : new ReadAhead(stat.Version, stat.Size, Owned.Copy(data));
            callback(ahead);
        });
        return true;
    }

    /// <summary>
    /// Starts building a delta: a single recovery message (push) with all changes to an object since the version that
    /// the receiver has.
    /// </summary>
    /// <param name="ahead">The part of the changed data that has already been read, if any.</param>
    /// <param name="callback">Receives the push, or null and the reason why the data cannot be read.</param>
    /// <returns>False if a delta is not possible. The callback is then never called.</returns>
    public static bool TryBuild(
        PgContext pg,
        ObjectId id,
        ObjectStat stat,
        Eversion since,
        ReadAhead? ahead,
        Action<Push?, string> callback
    )
    {
        // A delta cannot carry new snapshot clones.
        if (ClonePushBuilder.HasClonesSince(pg, id, stat, since))
        {
            return false;
        }

        ObjectChanges changes = pg.Log.GetChangesBetween(id, since, stat.Version);
        bool areChangesUnknown = changes.IsAll;
        if (areChangesUnknown)
        {
            return false;
        }

        // These are the changed ranges that were not read ahead, or null if they are unknown or too large for one push.
        DataRange[]? unreadRanges = FindUnreadRanges(pg, id, stat, since, ahead);
        if (unreadRanges is null)
        {
            return false;
        }

        // The xattrs and the omap are sent only if they have changed, and must fit in this one push together.
        var xattrs = changes.HasXattrs ? pg.Catalog.GetXattrs(pg.Id, id) : null;
        OmapBatch? omap = changes.HasOmap
            ? OmapBatch.Read(pg, id, changes.OmapKeys, xattrs, TransferCursor.Start)
            : null;
        bool needsSeveralBatches = omap?.Next is not null;
        if (needsSeveralBatches)
        {
            return false;
        }

        var delta = new Delta(id, stat, since, ahead, xattrs, omap);
        ReadDataAndCreatePush(pg, delta, unreadRanges, callback);
        return true;
    }

    /// <summary>Finds the changed data that is still unread: all of it, or what changed after a read-ahead.</summary>
    /// <returns>Null if the changes are unknown or too large for one push.</returns>
    private static DataRange[]? FindUnreadRanges(
        PgContext pg,
        ObjectId id,
        ObjectStat stat,
        Eversion since,
        ReadAhead? ahead
    )
    {
        if (ahead is null)
        {
            return FindChangedRanges(pg, id, stat, since, sizeAtReadAhead: DataRange.Unbounded);
        }

        return FindChangedRanges(pg, id, stat, ahead.Version, ahead.Size);
    }

    private static void ReadDataAndCreatePush(
        PgContext pg,
        Delta delta,
        DataRange[] unreadRanges,
        Action<Push?, string> callback
    )
    {
        ReadRanges(pg, delta.Object, unreadRanges, (data, error) =>
        {
            Push? push = data is null ? null : CreatePush(pg, delta, data);
            callback(push, error);
        });
    }

    /// <summary>
    /// Creates the recovery message (push) for a delta, which holds only an object's changes. Some of its data may have
    /// been read ahead while writes continued, and <c>laterParts</c> is the rest.
    /// </summary>
    private static Push CreatePush(PgContext pg, Delta delta, IReadOnlyList<DataPart> laterParts)
    {
        // The receiver writes the parts in order, so the later ones overwrite those that were read ahead.
        IReadOnlyList<DataPart> earlierParts = delta.Ahead?.Data.Value ?? [];
        IReadOnlyList<DataPart> parts = [.. earlierParts, .. laterParts];

        ObjectStat stat = delta.Stat;

        // A delta sends no snapshot clones, so its snapshot info describes the head (the current object) as the last
        // state.
        PushedClone? cloneInfo = stat.HasSnapshotHistory
            ? ClonePushBuilder.GetCloneInfo(pg, (delta.Object, stat), ObjectId.Head, isLast: true)
            : null;

        return new Push(
            delta.Object,
            stat.Version,
            stat.ModifiedUnixMs,
            stat.Size,
            From: TransferCursor.Start,
            Next: null,
            parts,
            delta.Xattrs,
            delta.Omap?.Entries
        )
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            Since = delta.Since,
            RemovedOmapKeys = delta.Omap?.RemovedKeys,
            CloneInfo = cloneInfo,
            Extents = PushExtentMapper.FindDataExtents(pg, delta.Object, parts),
        };
    }

    /// <param name="sizeAtReadAhead">
    /// The object's size when the earlier changes were read. If it has grown since, everything past that point may
    /// differ from the receiver's data, even where nothing was written. It is unbounded if nothing was read ahead.
    /// </param>
    /// <returns>The ranges that changed since a version, or null if they are unknown or too large.</returns>
    private static DataRange[]? FindChangedRanges(
        PgContext pg,
        ObjectId id,
        ObjectStat stat,
        Eversion since,
        ulong sizeAtReadAhead
    )
    {
        ObjectChanges changes = pg.Log.GetChangesBetween(id, since, stat.Version);
        var union = new ObjectChangesBuilder();
        union.Add(changes);
        union.Add(new DataRange(sizeAtReadAhead, DataRange.Unbounded));

        DataRange[] ranges = ClipToSize(union.Build().Data, stat.Size);
        bool isTooLarge =
            ranges.Length > MaxParts || ranges.Sum(static r => (long)r.Length) > pg.Options.RecoveryChunkBytes;
        return changes.IsAll || isTooLarge ? null : ranges;
    }

    private static DataRange[] ClipToSize(IReadOnlyList<DataRange> ranges, ulong size) =>
        [.. ranges.Where(r => r.From < size).Select(r => r with { To = Math.Min(r.To, size) })];

    /// <summary>Reads sorted ranges of an object's data, and yields one part for each range.</summary>
    /// <param name="id">The object's head or one of its clones.</param>
    /// <param name="callback">
    /// Receives the data, valid only during the PG's current event, and an empty error; or null and the first error.
    /// </param>
    public static void ReadRanges(
        PgContext pg,
        ObjectId id,
        DataRange[] ranges,
        Action<IReadOnlyList<DataPart>?, string> callback
    )
    {
        // Neighboring ranges are read together, and cut apart again when their read returns.
        List<CoalescedRead> reads = CoalesceReads(ranges, (ulong)pg.Options.RecoveryChunkBytes);
        if (reads.Count == 0)
        {
            callback([], "");
            return;
        }

        // The collector calls the callback once, after the last of the reads has returned.
        var collector = new PartCollector(id, ranges, reads.Count, callback);
        foreach (CoalescedRead read in reads)
        {
            pg.Reads.Read(id, read.Span.From, (int)read.Span.Length, ReadPurpose.Recovery, result =>
                collector.OnRead(read, result)
            );
        }
    }

    /// <summary>
    /// Cuts the ranges that a read covers out of its bytes, and stores each at its index in the parts.
    /// </summary>
    private static void SplitIntoParts(
        CoalescedRead read,
        ReadOnlyMemory<byte> bytes,
        DataRange[] ranges,
        DataPart[] parts,
        bool mustCopy
    )
    {
        for (int i = read.FirstIndex; i < read.EndIndex; i++)
        {
            DataRange range = ranges[i];
            int offsetInRead = (int)(range.From - read.Span.From);
            ReadOnlyMemory<byte> slice = bytes.Slice(offsetInRead, (int)range.Length);
            parts[i] = new DataPart(range.From, mustCopy ? slice.ToArray() : slice);
        }
    }

    private static List<CoalescedRead> CoalesceReads(DataRange[] ranges, ulong maxBytes)
    {
        List<CoalescedRead> reads = [];
        for (int i = 0; i < ranges.Length; i++)
        {
            DataRange range = ranges[i];
            if (reads.Count > 0 && CanExtend(reads[^1].Span, range, maxBytes))
            {
                CoalescedRead last = reads[^1];
                var extended = new DataRange(last.Span.From, range.To);
                reads[^1] = new CoalescedRead(extended, last.FirstIndex, EndIndex: i + 1);
            }
            else
            {
                reads.Add(new CoalescedRead(range, FirstIndex: i, EndIndex: i + 1));
            }
        }

        return reads;
    }

    private static bool CanExtend(DataRange span, DataRange next, ulong maxBytes)
    {
        ulong gap = next.From - span.To;
        ulong extendedLength = next.To - span.From;
        return gap <= MaxGap && extendedLength <= maxBytes;
    }

    /// <summary>Collects the results of concurrent reads, and calls the callback after the last one.</summary>
    [Borrows(Until.InputEnds)]
    private sealed class PartCollector(
        ObjectId id,
        DataRange[] ranges,
        int readCount,
        Action<IReadOnlyList<DataPart>?, string> callback
    )
    {
        private readonly DataPart[] _parts = new DataPart[ranges.Length];
        private int _pendingReads = readCount;
        private string? _firstError;

        public void OnRead(CoalescedRead read, DataRead result)
        {
            _pendingReads--;
            bool isLastRead = _pendingReads == 0;

            string? error = PushBuilder.GetReadError(result, id, (int)read.Span.Length);
            _firstError ??= error;
            if (error is null)
            {
                // Only the buffer of the last read is still valid when the callback runs.
                SplitIntoParts(read, result.Data.GetValueOrDefault(), ranges, _parts, mustCopy: !isLastRead);
            }

            if (isLastRead)
            {
                callback(_firstError is null ? _parts : null, _firstError ?? "");
            }
        }
    }

    /// <summary>Everything that a delta contains, except the data that is still being read.</summary>
    /// <param name="Object">The object's head.</param>
    /// <param name="Stat">The head's version and size, which the receiver has afterward.</param>
    /// <param name="Since">The version that the receiver has.</param>
    /// <param name="Ahead">The data that was read ahead, if any.</param>
    /// <param name="Xattrs">All xattrs, or null if they are unchanged.</param>
    /// <param name="Omap">The only batch of the omap, or null if it is unchanged.</param>
    private readonly record struct Delta(
        ObjectId Object,
        ObjectStat Stat,
        Eversion Since,
        ReadAhead? Ahead,
        IReadOnlyList<KeyValuePair<string, byte[]>>? Xattrs,
        OmapBatch? Omap
    );

    /// <summary>One read from the store that covers several neighboring ranges.</summary>
    /// <param name="Span">The bytes that are read, including the gaps between the ranges.</param>
    /// <param name="FirstIndex">The index of the first range.</param>
    /// <param name="EndIndex">The index after the last range.</param>
    private readonly record struct CoalescedRead(DataRange Span, int FirstIndex, int EndIndex);
}
