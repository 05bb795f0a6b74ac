using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Splits an object into pushes: first its data, one chunk at a time, then its omap, one batch at a time.
/// </summary>
internal static class PushBuilder
{
    /// <summary>
    /// Builds a push, the message that carries one chunk of an object to an OSD that lacks it. If possible, it has only
    /// the changes (<see cref="DeltaPushBuilder"/>). Snapshot clones are added by <see cref="ClonePushBuilder"/>.
    /// </summary>
    /// <param name="since">The version that the receiver has; zero if it has none.</param>
    /// <param name="ahead">The part of the changes since that version that was read ahead.</param>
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
        bool hasVersion = pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) && stat.Version == version;
        if (!hasVersion || !pg.Missing.IsCopyComplete(id, version))
        {
            callback(null, $"version {version} of {id} is not on this OSD");
            return;
        }

        // At the start of a transfer, a single push with only the changes may be enough.
        if (from == TransferCursor.Start)
        {
            bool isSentAsDelta = DeltaPushBuilder.TryBuild(pg, id, stat, since, ahead, callback);
            if (isSentAsDelta)
            {
                return;
            }
        }

        if (NeedsClonePush(pg, id, stat, since, from))
        {
            ClonePushBuilder.Build(pg, id, since, from, callback);
            return;
        }

        BuildPlainChunk(pg, id, stat, from, callback);
    }

    /// <summary>Returns why a read did not yield the requested number of bytes, or null if it did.</summary>
    public static string? GetReadError(DataRead read, ObjectId id, int length)
    {
        if (read.Error is not null)
        {
            return read.Error;
        }

        return read.Data?.Length == length ? null : $"short read of {id}";
    }

    private static bool NeedsClonePush(PgContext pg, ObjectId id, ObjectStat stat, Eversion since, TransferCursor from)
    {
        if (stat.HasSnapshotHistory || from.Snapshot != 0)
        {
            return true;
        }

        // Only the pushes for clones can spread changes over several chunks, which many changed omap keys need.
        return from == TransferCursor.Start && pg.Log.GetChangesBetween(id, since, stat.Version).OmapKeys is not null;
    }

    /// <summary>Builds one chunk of an object that has no clones and is sent in its entirety.</summary>
    private static void BuildPlainChunk(
        PgContext pg,
        ObjectId id,
        ObjectStat stat,
        TransferCursor from,
        Action<Push?, string> callback
    )
    {
        bool hasMoreData = !from.DataDone && from.DataOffset < stat.Size;
        ulong remainingBytes = hasMoreData ? stat.Size - from.DataOffset : 0;
        int length = (int)Math.Min((ulong)pg.Options.RecoveryChunkBytes, remainingBytes);
        if (length == 0)
        {
            // No data is left, so the chunk carries only metadata and needs no read.
            callback(CreatePush(pg, id, stat, from, data: default), "");
            return;
        }

        pg.Reads.Read(id, from.DataOffset, length, ReadPurpose.Recovery, read =>
        {
            string? error = GetReadError(read, id, length);
            if (error is not null)
            {
                callback(null, error);
                return;
            }

            ReadOnlyMemory<byte> data = read.Data.GetValueOrDefault();
            callback(CreatePush(pg, id, stat, from, data), "");
        });
    }

    /// <summary>
    /// Creates the push for a chunk whose data has been read, with the cursor of the next chunk, or null after the
    /// last. A transfer sends the data first and then the omap (key-value entries). Only its first chunk carries the
    /// xattrs.
    /// </summary>
    private static Push CreatePush(
        PgContext pg,
        ObjectId id,
        ObjectStat stat,
        TransferCursor from,
        ReadOnlyMemory<byte> data
    )
    {
        IReadOnlyList<KeyValuePair<string, byte[]>> xattrs =
            from == TransferCursor.Start ? pg.Catalog.GetXattrs(pg.Id, id) : [];

        // The omap begins in the chunk in which the data ends.
        ulong end = from.DataOffset + (ulong)data.Length;
        bool isDataDone = from.DataDone || end >= stat.Size;
        IReadOnlyList<KeyValuePair<string, byte[]>> omap = [];
        TransferCursor? next;
        if (isDataDone)
        {
            // The xattrs are passed because they count toward the size limit of the omap batch.
            var omapStart = new TransferCursor(end, DataDone: true, from.OmapAfter);
            OmapBatch batch = OmapBatch.Read(pg, id, changedKeys: null, xattrs, omapStart);
            omap = batch.Entries;
            next = batch.Next;
        }
        else
        {
            next = new TransferCursor(end, DataDone: false, OmapAfter: null);
        }

        DataPart[] parts = data.IsEmpty ? [] : [new DataPart(from.DataOffset, data)];
        return new Push(id, stat.Version, stat.ModifiedUnixMs, stat.Size, from, next, parts, xattrs, omap)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            Extents = PushExtentMapper.FindDataExtents(pg, id, parts),
        };
    }
}
