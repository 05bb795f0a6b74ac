using Cairn.Objects;
using Cairn.Pg.Buffers;
using Cairn.Pg.Effects;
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

    /// <summary>Reads what changed since a version, without blocking writes to the object.</summary>
    /// <param name="callback">Receives the data, or null if it cannot be read.</param>
    /// <returns>False if the changes are unknown or too large.</returns>
    public static bool TryReadAhead(PgContext pg, ObjectId id, Eversion since, Action<ReadAhead?> callback)
    {
        bool exists = pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat);
        if (
            !exists
            || since == Eversion.Zero
            || ClonePushBuilder.HasClonesSince(pg, id, stat, since)
            || FindChangedRanges(pg, id, stat, since, readTo: DataRange.Unbounded) is not { } parts
        )
        {
            return false;
        }

        ReadRanges(pg, id, parts, (data, _) =>
            callback(data is null ? null : new ReadAhead(stat.Version, stat.Size, Owned.Copy(data)))
        );
        return true;
    }

    /// <param name="ahead">
    /// The data that was read ahead. Only later changes are read now, and the receiver applies them on top.
    /// </param>
    /// <param name="callback">Receives the push, or null and the reason why the data cannot be read.</param>
    /// <returns>False if the changes are unknown or too large.</returns>
    public static bool TryBuild(
        PgContext pg,
        ObjectId id,
        ObjectStat stat,
        Eversion since,
        ReadAhead? ahead,
        Action<Push?, string> callback
    )
    {
        ObjectChanges changes = ClonePushBuilder.HasClonesSince(pg, id, stat, since)
            ? ObjectChanges.All
            : pg.Log.GetChangesBetween(id, since, stat.Version);
        if (
            changes.IsAll
            || FindChangedRanges(pg, id, stat, ahead?.Version ?? since, ahead?.Size ?? DataRange.Unbounded)
                is not { } parts
        )
        {
            return false;
        }

        var xattrs = changes.HasXattrs ? pg.Catalog.GetXattrs(pg.Id, id) : null;
        OmapBatch? omap = changes.HasOmap
            ? OmapBatch.Read(pg, id, changes.OmapKeys, xattrs, TransferCursor.Start)
            : null;
        if (omap?.Next is not null)
        {
            return false;
        }

        ReadRanges(pg, id, parts, (data, error) =>
            callback(data is null ? null : CreatePush([.. ahead?.Data.Value ?? [], .. data]), error)
        );
        return true;

        Push CreatePush(IReadOnlyList<DataPart> data) =>
            new(
                id,
                stat.Version,
                stat.ModifiedUnixMs,
                stat.Size,
                TransferCursor.Start,
                null,
                data,
                xattrs,
                omap?.Entries
            )
            {
                Pg = pg.Id,
                Epoch = pg.Map.Epoch,
                Since = since,
                RemovedOmapKeys = omap?.RemovedKeys,
                CloneInfo = stat.HasSnapshotHistory
                    ? ClonePushBuilder.GetCloneInfo(pg, (id, stat), ObjectId.Head, isLast: true)
                    : null,
                Extents = PushExtentMapper.FindDataExtents(pg, id, data),
            };
    }

    /// <param name="readTo">
    /// The object's size when the earlier changes were read. If it has grown since, everything past that point may
    /// differ from the receiver's data, even where nothing was written.
    /// </param>
    /// <returns>The ranges that changed since a version, or null if they are unknown or too large.</returns>
    private static DataRange[]? FindChangedRanges(
        PgContext pg,
        ObjectId id,
        ObjectStat stat,
        Eversion since,
        ulong readTo
    )
    {
        ObjectChanges changes = pg.Log.GetChangesBetween(id, since, stat.Version);
        var union = new ObjectChangesBuilder();
        union.Add(changes);
        union.Add(new DataRange(readTo, DataRange.Unbounded));
        DataRange[] parts =
        [
            .. union.Build().Data.Where(r => r.From < stat.Size).Select(r => r with { To = Math.Min(r.To, stat.Size) }),
        ];
        bool isTooMuch =
            parts.Length > MaxParts || parts.Sum(static p => (long)p.Length) > pg.Options.RecoveryChunkBytes;
        return changes.IsAll || isTooMuch ? null : parts;
    }

    /// <param name="id">The object's head or one of its clones.</param>
    /// <param name="callback">Receives the data, which is borrowed until the input ends.</param>
    [Borrows(Until.InputEnds)]
    public static void ReadRanges(
        PgContext pg,
        ObjectId id,
        DataRange[] parts,
        Action<IReadOnlyList<DataPart>?, string> callback
    )
    {
        List<(DataRange Span, int First, int End)> reads = CoalesceReads(parts, (ulong)pg.Options.RecoveryChunkBytes);
        var data = new DataPart[parts.Length];
        if (reads.Count == 0)
        {
            callback(data, "");
            return;
        }

        string? error = null;
        int left = reads.Count;
        foreach ((DataRange span, int first, int end) in reads)
        {
            pg.Reads.Read(id, span.From, (int)span.Length, ReadPurpose.Recovery, read =>
            {
                if (read.Error is not null || read.Data is not { } bytes || (ulong)bytes.Length != span.Length)
                {
                    error ??= read.Error ?? $"short read of {id}";
                }
                else
                {
                    bool isCopied = left > 1; // Only the last read is still borrowed when the callback runs.
                    for (int i = first; i < end; i++)
                    {
                        ReadOnlyMemory<byte> part = bytes.Slice((int)(parts[i].From - span.From), (int)parts[i].Length);
                        data[i] = new DataPart(parts[i].From, isCopied ? part.ToArray() : part);
                    }
                }

                if (--left == 0)
                {
                    callback(error is null ? data : null, error ?? "");
                }
            });
        }
    }

    private static List<(DataRange Span, int First, int End)> CoalesceReads(DataRange[] parts, ulong maxBytes)
    {
        var reads = new List<(DataRange Span, int First, int End)>();
        for (int i = 0; i < parts.Length; i++)
        {
            if (
                reads.Count > 0
                && reads[^1] is var last
                && parts[i].From - last.Span.To <= MaxGap
                && parts[i].To - last.Span.From <= maxBytes
            )
            {
                reads[^1] = (last.Span with { To = parts[i].To }, last.First, i + 1);
            }
            else
            {
                reads.Add((parts[i], i, i + 1));
            }
        }

        return reads;
    }
}
