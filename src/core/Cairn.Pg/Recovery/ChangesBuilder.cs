using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Makes a push of what changed of an object since the version that its receiver has. It is applied at once, so it must be one message.
/// </summary>
internal static class ChangesBuilder
{
    /// <summary>Each part is a separate write in the receiver's store.</summary>
    public const int PartsMax = 2048;

    /// <summary>Parts that are closer than this are read together, because an extra read costs more than some extra bytes.</summary>
    private const ulong GapMax = 128 << 10;

    /// <summary>Reads what changed since a version, without blocking writes to the object.</summary>
    /// <param name="then">Gets the data, or null if it can't be read.</param>
    /// <returns>False if the changes are unknown or too large.</returns>
    public static bool TryReadAhead(PgContext pg, ObjectId id, Eversion since, Action<ReadAhead?> then)
    {
        bool isThere = pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat);
        if (!isThere || since == Eversion.Zero || StatesBuilder.HasKeptSince(pg, id, stat, since)
            || FindParts(pg, id, stat, since, readTo: DataRange.NoEnd) is not { } parts)
        {
            return false;
        }

        Read(pg, id, parts, isKept: true, (data, _) => then(data is null ? null : new ReadAhead(stat.Version, stat.Size, data)));
        return true;
    }

    /// <param name="since">The version that the receiver has; zero if it has none.</param>
    /// <param name="ahead">The data that was read ahead. Only later changes are read now, and the receiver applies them on top.</param>
    /// <param name="then">Gets the push, or null and why the data can't be read.</param>
    /// <returns>False if the changes are unknown or too large.</returns>
    public static bool TryBuild(PgContext pg, ObjectId id, ObjectStat stat, Eversion since, ReadAhead? ahead, Action<Push?, string> then)
    {
        ObjectChanges changes = since == Eversion.Zero || StatesBuilder.HasKeptSince(pg, id, stat, since)
            ? ObjectChanges.All
            : pg.Log.ChangesBetween(id, since, stat.Version);
        if (changes.IsAll || FindParts(pg, id, stat, ahead?.Version ?? since, ahead?.Size ?? DataRange.NoEnd) is not { } parts)
        {
            return false;
        }

        var xattrs = changes.HasXattrs ? pg.Catalog.GetXattrs(pg.Id, id) : null;
        List<KeyValuePair<string, byte[]>>? omap = changes.HasOmap ? [] : null;
        if (omap is not null && !PushBuilder.TakeFitting(OmapEntries.Read(pg, id, after: null), xattrs ?? [], omap))
        {
            return false;
        }

        Read(pg, id, parts, isKept: false, (data, error) => then(data is null ? null : Make([.. ahead?.Data ?? [], .. data]), error));
        return true;

        Push Make(IReadOnlyList<DataPart> data) =>
            new(id, stat.Version, stat.ModifiedUnixMs, stat.Size, TransferCursor.Start, null, data, xattrs, omap)
            {
                Pg = pg.Id,
                Epoch = pg.Map.Epoch,
                Since = since,
                State = StatesBuilder.StateOf(pg, (id, stat), ObjectId.Head, isLast: true),
                Extents = PushedExtents.Find(pg, id, data),
            };
    }

    /// <param name="readTo">
    /// The object's size when the earlier changes were read. If it has grown since, everything past that point may differ from the
    /// receiver's data, even where nothing was written.
    /// </param>
    /// <returns>The ranges that changed since a version, or null if they are unknown or too large.</returns>
    private static DataRange[]? FindParts(PgContext pg, ObjectId id, ObjectStat stat, Eversion since, ulong readTo)
    {
        ObjectChanges changes = pg.Log.ChangesBetween(id, since, stat.Version);
        var union = new ChangeUnion();
        union.Add(changes);
        union.Add(new DataRange(readTo, DataRange.NoEnd));
        DataRange[] parts =
            [.. union.ToChanges().Data.Where(r => r.From < stat.Size).Select(r => r with { To = Math.Min(r.To, stat.Size) })];
        bool isTooMuch = parts.Length > PartsMax || parts.Sum(static p => (long)p.Length) > pg.Options.RecoveryChunkBytes;
        return changes.IsAll || isTooMuch ? null : parts;
    }

    /// <param name="isKept">Whether the data is needed for longer than the read buffer is borrowed.</param>
    /// <param name="id">Any state of an object.</param>
    public static void Read(PgContext pg, ObjectId id, DataRange[] parts, bool isKept, Action<IReadOnlyList<DataPart>?, string> then)
    {
        List<(DataRange Span, int First, int End)> reads = Join(parts, (ulong)pg.Options.RecoveryChunkBytes);
        var data = new DataPart[parts.Length];
        if (reads.Count == 0)
        {
            then(data, "");
            return;
        }

        string? error = null;
        int left = reads.Count;
        bool isCopied = isKept || left > 1; // Otherwise the first read's buffer would be held until the last read ends.
        foreach ((DataRange span, int first, int end) in reads)
        {
            ReadPurpose purpose = isCopied ? ReadPurpose.RecoveryParts : ReadPurpose.Recovery;
            pg.Reads.Read(id, span.From, (int)span.Length, purpose, read =>
            {
                if (read.Error is not null || read.Data is not { } bytes || (ulong)bytes.Length != span.Length)
                {
                    error ??= read.Error ?? $"{id} is shorter than it should be";
                }
                else
                {
                    for (int i = first; i < end; i++)
                    {
                        ReadOnlyMemory<byte> part = bytes.Slice((int)(parts[i].From - span.From), (int)parts[i].Length);
                        data[i] = new DataPart(parts[i].From, isCopied ? part.ToArray() : part);
                    }
                }

                if (--left == 0)
                {
                    then(error is null ? data : null, error ?? "");
                }
            });
        }
    }

    private static List<(DataRange Span, int First, int End)> Join(DataRange[] parts, ulong bytesMax)
    {
        var reads = new List<(DataRange Span, int First, int End)>();
        for (int i = 0; i < parts.Length; i++)
        {
            if (reads.Count > 0 && reads[^1] is var last && parts[i].From - last.Span.To <= GapMax
                && parts[i].To - last.Span.From <= bytesMax)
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
