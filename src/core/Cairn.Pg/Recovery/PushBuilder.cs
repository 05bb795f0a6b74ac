using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Messages;
using Cairn.Pg.Ops;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Recovery;

/// <summary>Cuts an object into pieces: its data a chunk at a time, then its omap a batch at a time.</summary>
internal static class PushBuilder
{
    /// <summary>As many as batches that double have at some time.</summary>
    private const int OmapEntriesMax = 511;

    /// <summary>Reads the data for one piece and builds the push.</summary>
    /// <param name="since">The version that the receiver has, so that later changes are enough; zero if it has none.</param>
    /// <param name="ahead">The part of those changes that was read ahead.</param>
    /// <param name="then">Gets the piece, or null and why it can't be made.</param>
    public static void Build(
        PgContext pg, ObjectId id, Eversion version, Eversion since, ReadAhead? ahead, TransferCursor from, Action<Push?, string> then)
    {
        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) || stat.Version != version || pg.Missing.Contains(id))
        {
            then(null, $"{id} is not here in version {version}");
            return;
        }

        if (from == TransferCursor.Start && ChangesBuilder.TryBuild(pg, id, stat, since, ahead, then))
        {
            return;
        }

        if (stat.HasPast)
        {
            StatesBuilder.Build(pg, id, since, from, then);
            return;
        }

        int length = from.DataDone ? 0
            : (int)Math.Min((ulong)pg.Options.RecoveryChunkBytes, stat.Size - Math.Min(stat.Size, from.DataOffset));
        if (length == 0)
        {
            then(Finish(pg, id, stat, from, default), "");
            return;
        }

        pg.Reads.Read(id, from.DataOffset, length, ReadPurpose.Recovery, read =>
        {
            if (read.Error is not null || read.Data is not { } data || data.Length != length)
            {
                then(null, read.Error ?? $"{id} is shorter than it should be");
            }
            else
            {
                then(Finish(pg, id, stat, from, data), "");
            }
        });
    }

    private static Push Finish(PgContext pg, ObjectId id, ObjectStat stat, TransferCursor from, ReadOnlyMemory<byte> data)
    {
        ulong end = from.DataOffset + (ulong)data.Length;
        bool dataDone = from.DataDone || end >= stat.Size;
        IReadOnlyList<KeyValuePair<string, byte[]>> xattrs = from == TransferCursor.Start ? pg.Catalog.GetXattrs(pg.Id, id) : [];
        var omap = new List<KeyValuePair<string, byte[]>>();
        bool omapDone = dataDone && TakeFitting(OmapEntries.Read(pg, id, from.OmapAfter), xattrs, omap);
        TransferCursor? next = !dataDone ? new TransferCursor(end, false, null)
            : !omapDone ? new TransferCursor(end, true, omap.Count > 0 ? omap[^1].Key : from.OmapAfter)
            : null;
        DataPart[] parts = data.IsEmpty ? [] : [new DataPart(from.DataOffset, data)];
        return new Push(id, stat.Version, stat.ModifiedUnixMs, stat.Size, from, next, parts, xattrs, omap)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            Extents = PushedExtents.Find(pg, id, parts),
        };
    }

    /// <summary>
    /// As many entries as a store takes in one transaction with the xattrs. Without xattrs at least one, lest it never ends.
    /// </summary>
    /// <returns>Whether all entries were taken.</returns>
    public static bool TakeFitting(
        IEnumerable<KeyValuePair<string, byte[]>> omap, IReadOnlyList<KeyValuePair<string, byte[]>> xattrs,
        List<KeyValuePair<string, byte[]>> taken)
    {
        long bytes = xattrs.Sum(BytesOf);
        foreach (KeyValuePair<string, byte[]> entry in omap)
        {
            bytes += BytesOf(entry);
            bool isFirst = taken.Count == 0 && xattrs.Count == 0;
            if (bytes > ObjectLimits.AttributeBytesMax && !isFirst)
            {
                return false;
            }

            taken.Add(entry);
            if (taken.Count == OmapEntriesMax)
            {
                return false;
            }
        }

        return true;
    }

    private static long BytesOf(KeyValuePair<string, byte[]> entry) => StepValidation.AttributeBytes(entry.Key, entry.Value.Length);
}
