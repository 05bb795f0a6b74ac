using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Splits an object into pushes: first its data, one chunk at a time, then its omap, one batch at a time.
/// </summary>
internal static class PushBuilder
{
    /// <summary>Reads the data for one chunk and builds the push.</summary>
    /// <param name="ahead">The part of those changes that was read ahead.</param>
    /// <param name="callback">Receives the push, or null and the reason why it cannot be built.</param>
    public static void Build(
        PgContext pg,
        ObjectId id,
        Eversion version,
        Eversion since,
        ReadAhead? ahead,
        TransferCursor from,
        Action<Push?, string> callback
    )
    {
        if (
            !pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat)
            || stat.Version != version
            || !pg.Missing.IsCopyComplete(id, version)
        )
        {
            callback(null, $"version {version} of {id} is not on this OSD");
            return;
        }

        if (from == TransferCursor.Start && DeltaPushBuilder.TryBuild(pg, id, stat, since, ahead, callback))
        {
            return;
        }

        // Only the pushes for clones can spread changes over several chunks, which many changed omap keys need.
        if (
            stat.HasSnapshotHistory
            || from.Snapshot != 0
            || (from == TransferCursor.Start && pg.Log.GetChangesBetween(id, since, version).OmapKeys is not null)
        )
        {
            ClonePushBuilder.Build(pg, id, since, from, callback);
            return;
        }

        int length = from.DataDone
            ? 0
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

    private static Push CreatePush(
        PgContext pg,
        ObjectId id,
        ObjectStat stat,
        TransferCursor from,
        ReadOnlyMemory<byte> data
    )
    {
        ulong end = from.DataOffset + (ulong)data.Length;
        bool dataDone = from.DataDone || end >= stat.Size;
        IReadOnlyList<KeyValuePair<string, byte[]>> xattrs =
            from == TransferCursor.Start ? pg.Catalog.GetXattrs(pg.Id, id) : [];
        OmapBatch? omap = dataDone
            ? OmapBatch.Read(pg, id, null, xattrs, new TransferCursor(end, true, from.OmapAfter))
            : null;
        TransferCursor? next = omap is null ? new TransferCursor(end, false, null) : omap.Next;
        DataPart[] parts = data.IsEmpty ? [] : [new DataPart(from.DataOffset, data)];
        return new Push(
            id,
            stat.Version,
            stat.ModifiedUnixMs,
            stat.Size,
            from,
            next,
            parts,
            xattrs,
            omap?.Entries ?? []
        )
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            Extents = PushExtentMapper.FindDataExtents(pg, id, parts),
        };
    }
}
