using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Messages;
using Cairn.Pg.Ops;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Recovery;

/// <summary>Splits an object into pushes: first its data, one chunk at a time, then its omap, one batch at a time.</summary>
internal static class PushBuilder
{
    /// <summary>One less than a power of two, so that it is the exact total of the doubling batches in which the omap is read.</summary>
    private const int MaxOmapEntries = 511;

    /// <summary>Reads the data for one chunk and builds the push.</summary>
    /// <param name="since">The version that the receiver has, so that later changes are enough; zero if it has none.</param>
    /// <param name="ahead">The part of those changes that was read ahead.</param>
    /// <param name="callback">Receives the push, or null and the reason why it cannot be built.</param>
    public static void Build(
        PgContext pg, ObjectId id, Eversion version, Eversion since, ReadAhead? ahead, TransferCursor from, Action<Push?, string> callback)
    {
        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) || stat.Version != version || pg.Missing.Contains(id))
        {
            callback(null, $"version {version} of {id} is not on this OSD");
            return;
        }

        if (from == TransferCursor.Start && DeltaPushBuilder.TryBuild(pg, id, stat, since, ahead, callback))
        {
            return;
        }

        if (stat.HasSnapshotHistory)
        {
            ClonePushBuilder.Build(pg, id, since, from, callback);
            return;
        }

        int length = from.DataDone ? 0
            : (int)Math.Min((ulong)pg.Options.RecoveryChunkBytes, stat.Size - Math.Min(stat.Size, from.DataOffset));
        if (length == 0)
        {
            callback(CreatePush(pg, id, stat, from, default), "");
            return;
        }

        pg.Reads.Read(id, from.DataOffset, length, ReadPurpose.Recovery, read =>
        {
            if (read.Error is not null || read.Data is not { } data || data.Length != length)
            {
                callback(null, read.Error ?? $"short read of {id}");
            }
            else
            {
                callback(CreatePush(pg, id, stat, from, data), "");
            }
        });
    }

    private static Push CreatePush(PgContext pg, ObjectId id, ObjectStat stat, TransferCursor from, ReadOnlyMemory<byte> data)
    {
        ulong end = from.DataOffset + (ulong)data.Length;
        bool dataDone = from.DataDone || end >= stat.Size;
        IReadOnlyList<KeyValuePair<string, byte[]>> xattrs = from == TransferCursor.Start ? pg.Catalog.GetXattrs(pg.Id, id) : [];
        var omap = new List<KeyValuePair<string, byte[]>>();
        bool omapDone = dataDone && FillOmapBatch(OmapReader.Read(pg, id, from.OmapAfter), xattrs, omap);
        TransferCursor? next = !dataDone ? new TransferCursor(end, false, null)
            : !omapDone ? new TransferCursor(end, true, omap.Count > 0 ? omap[^1].Key : from.OmapAfter)
            : null;
        DataPart[] parts = data.IsEmpty ? [] : [new DataPart(from.DataOffset, data)];
        return new Push(id, stat.Version, stat.ModifiedUnixMs, stat.Size, from, next, parts, xattrs, omap)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            Extents = PushExtentMapper.FindDataExtents(pg, id, parts),
        };
    }

    /// <summary>
    /// Takes as many omap entries as fit in one store transaction together with the xattrs. Without xattrs it takes at least one, to
    /// guarantee progress.
    /// </summary>
    /// <returns>Whether all entries were taken.</returns>
    public static bool FillOmapBatch(
        IEnumerable<KeyValuePair<string, byte[]>> omap, IReadOnlyList<KeyValuePair<string, byte[]>> xattrs,
        List<KeyValuePair<string, byte[]>> taken)
    {
        long bytes = xattrs.Sum(GetEntryBytes);
        foreach (KeyValuePair<string, byte[]> entry in omap)
        {
            bytes += GetEntryBytes(entry);
            bool isFirst = taken.Count == 0 && xattrs.Count == 0;
            if (bytes > ObjectLimits.MaxAttributeBytes && !isFirst)
            {
                return false;
            }

            taken.Add(entry);
            if (taken.Count == MaxOmapEntries)
            {
                return false;
            }
        }

        return true;
    }

    private static long GetEntryBytes(KeyValuePair<string, byte[]> entry) => StepValidator.GetAttributeBytes(entry.Key, entry.Value.Length);
}
