using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Extents;

namespace Cairn.Store.Transactions;

/// <summary>
/// Looks up the records that an operation will need, as a query of the <see cref="Index.IndexReader"/>. A transaction
/// cannot release the lock while it is applied, so anything that is forgotten here is read from the disk under the
/// lock.
/// </summary>
internal static class TransactionPrefetcher
{
    private const int MaxSteps = 8;
    private const int MaxKeysPerStep = 8;
    private const ulong MaxReadBytes = 4 << 20;

    /// <summary>Loads the records that a transaction will need into the cache, by looking them up.</summary>
    /// <returns>
    /// Always true. The result exists only because this runs as a query of the index, which must return one.
    /// </returns>
    public static bool Prefetch(StoreCatalog catalog, PgId pg, StoreTransaction transaction)
    {
        Collection? collection = catalog.Find(pg);
        if (collection is null)
        {
            return true;
        }

        PrefetchOps(catalog, collection, transaction);
        return true;
    }

    /// <summary>Loads the object and log records for each operation of a transaction into the cache.</summary>
    private static void PrefetchOps(StoreCatalog catalog, Collection collection, StoreTransaction transaction)
    {
        foreach (StoreOp op in transaction)
        {
            switch (op)
            {
                case PerObjectStoreOp objectOp:
                    PrefetchObjectOp(catalog, collection, objectOp);
                    break;
                case SetLog set:
                    catalog.Log.Prefetch(collection, set.Version);
                    break;
                case TrimLog trim:
                    catalog.Log.Prefetch(collection, trim.Through);
                    break;
                case RemoveLog remove:
                    catalog.Log.Prefetch(collection, remove.Version);
                    break;
            }
        }
    }

    /// <summary>
    /// Looks up what a client's operation needs, only so that it is cached when the operation runs. The operation has
    /// not been validated yet, so only a bounded part of it is considered.
    /// </summary>
    /// <returns>
    /// Always true. The result exists only because this runs as a query of the index, which must return one.
    /// </returns>
    public static bool Prefetch(StoreCatalog catalog, PgId pg, ObjectId id, IReadOnlyList<ObjectOp> steps)
    {
        Collection? collection = catalog.Find(pg);
        if (collection is null)
        {
            return true;
        }

        Onode? onode = catalog.Find(collection, id);
        if (onode is null)
        {
            return true;
        }

        int stepCount = Math.Min(steps.Count, MaxSteps);
        for (int i = 0; i < stepCount; i++)
        {
            PrefetchStep(catalog, onode, steps[i]);
        }

        return true;
    }

    /// <summary>Looks up the chunks of a range, and those of the clone that would inherit their data.</summary>
    public static void PrefetchWrite(StoreCatalog catalog, Onode onode, ulong offset, ulong length)
    {
        PrefetchChunks(catalog, onode, offset, length);

        Onode? older = FindOlderClone(catalog, onode);
        if (older is not null)
        {
            PrefetchChunks(catalog, older, offset, length);
        }
    }

    /// <summary>Looks up the chunks that have the data of a range.</summary>
    public static void PrefetchRead(StoreCatalog catalog, Onode onode, ulong offset, ulong length)
    {
        ulong end = offset + Math.Min(length, GetBytesAfter(onode, offset));
        ulong position = offset;
        while (position < end)
        {
            catalog.ResolveChunk(onode, position, end);

            ulong bytesToNextChunk = ExtentLayout.ChunkBytes - (position % ExtentLayout.ChunkBytes);
            position += bytesToNextChunk;
        }
    }

    /// <summary>Looks up what <see cref="StoreCatalog.RemoveOnode"/> needs.</summary>
    public static void PrefetchContent(StoreCatalog catalog, Onode? onode)
    {
        if (onode is not null)
        {
            PrefetchChunks(catalog, onode, offset: 0, length: ulong.MaxValue);
            PrefetchSharing(catalog, onode);
        }
    }

    /// <summary>
    /// Loads the records for one step of a client's operation into the cache. The results of the lookups are not
    /// needed.
    /// </summary>
    private static void PrefetchStep(StoreCatalog catalog, Onode onode, ObjectOp step)
    {
        switch (step)
        {
            case ReadOp read:
                PrefetchRead(catalog, onode, read.Offset, Math.Min(read.Length, MaxReadBytes));
                break;
            case WriteOp write:
                PrefetchWrite(catalog, onode, write.Offset, (ulong)write.Data.Length);
                break;
            case WriteFullOp:
                // The whole object is replaced, but the prefetch is limited to the same length as for a read.
                PrefetchWrite(catalog, onode, offset: 0, MaxReadBytes);
                break;
            case OmapGetKeysOp get when !onode.IsClone:
                // GetCurrent looks up the values of the head, which are not necessarily those that a clone sees.
                foreach (string key in get.Keys.Take(MaxKeysPerStep))
                {
                    catalog.Omap.GetCurrent(onode, key);
                }

                break;
            case OmapCompareOp compare when !onode.IsClone:
                catalog.Omap.GetCurrent(onode, compare.Key);
                break;
        }
    }

    /// <summary>
    /// Loads the records for one operation on an object into the cache. The results of the lookups are not needed.
    /// </summary>
    private static void PrefetchObjectOp(StoreCatalog catalog, Collection collection, PerObjectStoreOp op)
    {
        Onode? onode = catalog.Find(collection, op.Object);
        if (op is RenameObject rename)
        {
            // The source may not exist yet, because an earlier operation of the transaction creates it.
            PrefetchContent(catalog, onode);
            PrefetchClones(catalog, onode);
            PrefetchRemoval(catalog, catalog.Find(collection, rename.Target));
            return;
        }

        if (onode is null)
        {
            return;
        }

        switch (op)
        {
            case WriteData write:
                PrefetchWrite(catalog, onode, write.Offset, (ulong)write.Data.Length);
                break;
            case MoveData move:
                PrefetchWrite(catalog, onode, move.Offset, move.Length);
                break;
            case MarkDataLost lost:
                PrefetchWrite(catalog, onode, lost.Offset, lost.Length);
                break;
            case ZeroData zero:
                PrefetchWrite(catalog, onode, zero.Offset, zero.Length);
                break;
            case TruncateData truncate:
                PrefetchWrite(catalog, onode, truncate.Size, GetBytesAfter(onode, truncate.Size));
                break;
            case SetOmap set:
                catalog.Omap.Prefetch(onode, set.Key);
                break;
            case RemoveOmap remove:
                catalog.Omap.Prefetch(onode, remove.Key);
                break;
            case ClearOmap:
                PrefetchSharing(catalog, onode);
                break;
            case CloneObject clone:
                PrefetchSharing(catalog, onode);

                // This lookup only brings the object's previous clone into the cache.
                FindOlderClone(catalog, onode);

                // An object that already has the ID of the clone is removed first.
                Onode? replaced = catalog.Find(onode.Collection, clone.Target);
                PrefetchRemoval(catalog, replaced);
                break;
            case RemoveObject:
                PrefetchRemoval(catalog, onode);
                break;
        }
    }

    /// <summary>Looks up the onodes of all older clones of an object.</summary>
    private static void PrefetchClones(StoreCatalog catalog, Onode? onode)
    {
        while (onode is not null)
        {
            onode = FindOlderClone(catalog, onode);
        }
    }

    private static void PrefetchRemoval(StoreCatalog catalog, Onode? onode)
    {
        // A clone with a newer neighbor is removed alone, which affects the neighbors on both sides.
        if (onode is not null && onode.NewerSnapshot != 0)
        {
            catalog.FindAdjacent(onode, onode.NewerSnapshot);
            PrefetchWrite(catalog, onode, offset: 0, length: ulong.MaxValue);
            PrefetchSharing(catalog, onode);
            return;
        }

        // Any other object may be removed together with all of its older clones.
        while (onode is not null)
        {
            PrefetchContent(catalog, onode);
            onode = FindOlderClone(catalog, onode);
        }
    }

    /// <summary>Looks up the size of the object's omap, and how it is shared with the object's clones.</summary>
    private static void PrefetchSharing(StoreCatalog catalog, Onode onode)
    {
        if (onode.OmapId != 0)
        {
            catalog.Omap.FindSharing(onode.OmapId);
            catalog.OmapSizes.Find(onode.OmapId);
        }
    }

    /// <summary>Loads the chunks that overlap a range of an object into the cache.</summary>
    private static void PrefetchChunks(StoreCatalog catalog, Onode onode, ulong offset, ulong length)
    {
        if (length == 0)
        {
            return;
        }

        // The range may extend beyond the largest offset, so it is clamped to avoid an overflow.
        ulong lastByte = offset + Math.Min(length - 1, ulong.MaxValue - offset);
        uint first = GetClampedChunkNumber(offset);
        uint last = GetClampedChunkNumber(lastByte);

        // FindChunk caches the chunk, so its result is not needed. A range within one chunk needs no enumerator.
        if (first == last)
        {
            catalog.FindChunk(onode, first);
            return;
        }

        foreach (uint number in onode.EnumerateChunks(first, last))
        {
            catalog.FindChunk(onode, number);
        }
    }

    private static Onode? FindOlderClone(StoreCatalog catalog, Onode onode) =>
        onode.OlderSnapshot == 0 ? null : catalog.FindAdjacent(onode, onode.OlderSnapshot);

    /// <summary>
    /// Returns the number of bytes from an offset to the end of the object, or 0 if it is beyond the end.
    /// </summary>
    private static ulong GetBytesAfter(Onode onode, ulong offset) => onode.Size - Math.Min(offset, onode.Size);

    private static uint GetClampedChunkNumber(ulong position) =>
        (uint)Math.Min(position / ExtentLayout.ChunkBytes, uint.MaxValue);
}
