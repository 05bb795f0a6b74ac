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
    private const ulong MaxReadBytes = 4 << 20;

    /// <returns>True, because a query needs a result.</returns>
    public static bool Prefetch(StoreCatalog catalog, PgId pg, StoreTransaction transaction)
    {
        if (catalog.Find(pg) is not { } collection)
        {
            return true;
        }

        bool isCloned = false;
        foreach (StoreOp op in transaction)
        {
            isCloned |= op is CloneObject;
            if (op is PerObjectStoreOp objectOp && catalog.Find(collection, objectOp.Object) is { } onode)
            {
                Prefetch(catalog, onode, objectOp, isCloned);
            }
            else if (((op as SetLog)?.Version ?? (op as TrimLog)?.Through ?? (op as RemoveLog)?.Version) is { } version)
            {
                catalog.Log.Prefetch(collection, version);
            }
        }

        return true;
    }

    /// <summary>
    /// Looks up what a client's operation needs. It has not been validated yet, so only a bounded part is considered.
    /// </summary>
    public static bool Prefetch(StoreCatalog catalog, PgId pg, ObjectId id, IReadOnlyList<ObjectOp> steps)
    {
        Onode? onode = catalog.Find(pg) is { } collection ? catalog.Find(collection, id) : null;
        for (int i = 0; onode is not null && i < Math.Min(steps.Count, MaxSteps); i++)
        {
            switch (steps[i])
            {
                case ReadOp read:
                    PrefetchRead(catalog, onode, read.Offset, Math.Min(read.Length, MaxReadBytes));
                    break;
                case WriteOp write:
                    PrefetchWrite(catalog, onode, write.Offset, (ulong)write.Data.Length);
                    break;
                case WriteFullOp:
                    PrefetchWrite(catalog, onode, 0, MaxReadBytes);
                    break;
                case OmapGetKeysOp get when !onode.IsClone:
                    get.Keys.Take(MaxSteps).ToList().ForEach(key => catalog.Omap.GetCurrent(onode, key));
                    break;
                case OmapCompareOp compare when !onode.IsClone:
                    catalog.Omap.GetCurrent(onode, compare.Key);
                    break;
            }
        }

        return true;
    }

    /// <summary>Looks up the chunks of a range, and those of the clone that would inherit their data.</summary>
    public static void PrefetchWrite(StoreCatalog catalog, Onode onode, ulong offset, ulong length)
    {
        PrefetchChunks(catalog, onode, offset, length);
        if (onode.OlderSnapshot != 0 && catalog.FindAdjacent(onode, onode.OlderSnapshot) is { } older)
        {
            PrefetchChunks(catalog, older, offset, length);
        }
    }

    /// <summary>Looks up the chunks that have the data of a range.</summary>
    public static void PrefetchRead(StoreCatalog catalog, Onode onode, ulong offset, ulong length)
    {
        ulong end = offset + Math.Min(length, onode.Size - Math.Min(offset, onode.Size));
        for (ulong at = offset; at < end; at += ExtentLayout.ChunkBytes - (at % ExtentLayout.ChunkBytes))
        {
            catalog.ResolveChunk(onode, at, end);
        }
    }

    /// <summary>Looks up what <see cref="StoreCatalog.RemoveOnode"/> needs.</summary>
    public static void PrefetchContent(StoreCatalog catalog, Onode? onode)
    {
        if (onode is not null)
        {
            PrefetchChunks(catalog, onode, 0, ulong.MaxValue);
            PrefetchSharing(catalog, onode);
        }
    }

    private static void Prefetch(StoreCatalog catalog, Onode onode, PerObjectStoreOp op, bool isCloned)
    {
        switch (op)
        {
            case WriteData write:
                PrefetchWrite(catalog, onode, write.Offset, (ulong)write.Data.Length);
                break;
            case MoveData move:
                PrefetchWrite(catalog, onode, move.Offset, move.Length);
                break;
            case ZeroData zero:
                PrefetchWrite(catalog, onode, zero.Offset, zero.Length);
                break;
            case TruncateData truncate:
                PrefetchWrite(catalog, onode, truncate.Size, onode.Size - Math.Min(truncate.Size, onode.Size));
                break;
            case SetOmap or RemoveOmap:
                catalog.Omap.Prefetch(onode, (op as SetOmap)?.Key ?? ((RemoveOmap)op).Key, isCloned);
                break;
            case ClearOmap:
                PrefetchSharing(catalog, onode);
                break;
            case CloneObject clone:
                PrefetchSharing(catalog, onode);
                PrefetchWrite(catalog, onode, 0, 0);
                PrefetchRemoval(catalog, catalog.Find(onode.Collection, clone.Target));
                break;
            case RemoveObject:
                PrefetchRemoval(catalog, onode);
                break;
        }
    }

    private static void PrefetchRemoval(StoreCatalog catalog, Onode? onode)
    {
        if (onode is { NewerSnapshot: not 0 })
        {
            catalog.FindAdjacent(onode, onode.NewerSnapshot);
            PrefetchWrite(catalog, onode, 0, ulong.MaxValue);
            PrefetchSharing(catalog, onode);
            return;
        }

        for (
            ;
            onode is not null;
            onode = onode.OlderSnapshot == 0 ? null : catalog.FindAdjacent(onode, onode.OlderSnapshot)
        )
        {
            PrefetchContent(catalog, onode);
        }
    }

    private static void PrefetchSharing(StoreCatalog catalog, Onode onode) =>
        _ = onode.OmapId == 0 ? null : catalog.Omap.FindSharing(onode.OmapId);

    private static void PrefetchChunks(StoreCatalog catalog, Onode onode, ulong offset, ulong length)
    {
        if (length == 0)
        {
            return;
        }

        static uint GetNumber(ulong at) => (uint)Math.Min(at / ExtentLayout.ChunkBytes, uint.MaxValue);
        (uint first, uint last) = (
            GetNumber(offset),
            GetNumber(offset + Math.Min(length - 1, ulong.MaxValue - offset))
        );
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
}
