using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Extents;
using Cairn.Store.Index;

namespace Cairn.Store.Transactions;

/// <summary>
/// Applies a transaction to the catalog. Submission and WAL replay use the same code, so both produce the same state.
/// Nothing here may fail for a reason that <see cref="TransactionValidator"/> can detect in advance. The caller holds
/// the store's lock.
/// </summary>
internal sealed class TransactionApplier(StoreCatalog catalog, IndexStore index)
{
    /// <summary>
    /// How many times its own size a small overwrite allows defragmentation to rewrite. This bounds the additional wear
    /// of an SSD.
    /// </summary>
    private const int DefragmentationFactor = 32;

    /// <param name="placements">The location of the data of each non-empty write, in order.</param>
    public void Apply(PgId pg, StoreTransaction transaction, IReadOnlyList<WriteDataLocation> placements)
    {
        int write = 0;
        Collection? found = catalog.Find(pg);
        foreach (StoreOp op in transaction)
        {
            if (op is CreateCollection)
            {
                found ??= catalog.Collections.Create(pg);
                continue;
            }

            Collection collection = found ?? throw new InvariantException($"pg {pg} has no collection");
            switch (op)
            {
                case RemoveCollection:
                    catalog.Collections.Remove(collection);
                    found = null;
                    break;
                case SplitCollection split:
                    Split(collection, split);
                    break;
                case SetMeta set:
                    catalog.Collections.SetMeta(collection, set.Key, set.Value.Span);
                    break;
                case RemoveMeta remove:
                    catalog.Collections.RemoveMeta(collection, remove.Key);
                    break;
                case RemoveMetaRange range:
                    catalog.Collections.RemoveMetaRange(collection, range.From, range.To);
                    break;
                case SetLog set:
                    catalog.Log.Set(collection, set.Version, set.Value.Span);
                    break;
                case RemoveLog remove:
                    catalog.Log.Remove(collection, remove.Version);
                    break;
                case TrimLog trim:
                    catalog.Log.TrimTo(collection, trim.Through);
                    break;
                case ClearLog:
                    catalog.Log.RemoveAll(collection);
                    break;
                case WriteData data:
                    Write(collection, data, data.Data.IsEmpty ? WriteDataLocation.Empty : placements[write++]);
                    break;
                case PerObjectStoreOp objectOp:
                    Apply(collection, objectOp);
                    break;
                default:
                    throw new InvariantException($"unsupported store operation {op.GetType().Name}");
            }
        }

        catalog.TrimCache();
    }

    private void Apply(Collection collection, PerObjectStoreOp op)
    {
        Onode? onode = catalog.Find(collection, op.Object);
        switch (op)
        {
            case RemoveObject:
                if (onode is not null)
                {
                    catalog.Clones.Remove(onode);
                }

                break;
            case CloneObject clone:
                Clone(collection, onode, clone.Target);
                break;
            case RemoveXattr or ClearXattrs or RemoveOmap or ClearOmap:
                if (onode is not null)
                {
                    RemoveXattrsOrOmap(onode, op);
                }

                break;
            default:
                ApplyModification(onode ?? catalog.CreateOnode(collection, op.Object), op);
                break;
        }
    }

    private void ApplyModification(Onode onode, PerObjectStoreOp op)
    {
        switch (op)
        {
            case TouchObject:
                return;
            case SetOmap set:
                catalog.Omap.Set(onode, set.Key, set.Value.Span);
                return;
        }

        catalog.MarkDirty(onode);
        switch (op)
        {
            case ZeroData zero:
                PunchHole(onode, zero.Offset, zero.Offset + zero.Length);
                onode.Size = zero.Length == 0 ? onode.Size : Math.Max(onode.Size, zero.Offset + zero.Length);
                break;
            case MoveData move:
                Move(onode, move);
                break;
            case TruncateData truncate:
                if (truncate.Size < onode.Size)
                {
                    PunchHole(onode, truncate.Size, onode.Size);
                }

                onode.Size = truncate.Size;
                break;
            case SetVersion set:
                onode.Version = set.Version;
                onode.ModifiedUnixMs = set.ModifiedUnixMs;
                break;
            case SetSnapshotInfo set:
                (onode.Since, onode.IsWhiteout) = (set.Since, set.IsWhiteout);
                break;
            case SetXattr set:
                onode.SetXattr(set.Name, set.Value.ToArray());
                catalog.OnXattrsChanged(onode);
                break;
            default:
                throw new InvariantException($"unsupported store operation {op.GetType().Name}");
        }
    }

    private void RemoveXattrsOrOmap(Onode onode, PerObjectStoreOp op)
    {
        switch (op)
        {
            case RemoveXattr remove:
                catalog.MarkDirty(onode);
                onode.RemoveXattr(remove.Name);
                catalog.OnXattrsChanged(onode);
                break;
            case ClearXattrs:
                catalog.MarkDirty(onode);
                onode.ClearXattrs();
                catalog.OnXattrsChanged(onode);
                break;
            case RemoveOmap remove:
                catalog.Omap.Remove(onode, remove.Key);
                break;
            case ClearOmap:
                catalog.Omap.Release(onode);
                break;
        }
    }

    private void Write(Collection collection, WriteData write, WriteDataLocation placement)
    {
        Onode onode = catalog.Find(collection, write.Object) ?? catalog.CreateOnode(collection, write.Object);
        if (placement.Staged is { } blob)
        {
            catalog.DefragmentationCredit +=
                onode.Size > ExtentLayout.ChunkBytes && write.Offset < onode.Size
                    ? (long)DefragmentationFactor * blob.BlockBytes
                    : 0;
            int done = 0;
            while (done < blob.Length)
            {
                ulong at = write.Offset + (ulong)done;
                int inChunk = (int)(at % ExtentLayout.ChunkBytes);
                int length = Math.Min(blob.Length - done, ExtentLayout.ChunkBytes - inChunk);
                blob.Chunk = PutExtent(
                    onode,
                    (uint)(at / ExtentLayout.ChunkBytes),
                    Extent.CreateStaged(inChunk, length, blob.Id, done)
                );
                done += length;
            }
        }

        foreach (AllocatedExtent piece in placement.Pieces)
        {
            PutExtent(onode, piece.Chunk, piece.Extent);
        }

        if (!write.Data.IsEmpty)
        {
            ulong size = Math.Max(onode.Size, write.Offset + (ulong)write.Data.Length);
            if (size != onode.Size)
            {
                catalog.MarkDirty(onode);
                onode.Size = size;
            }
        }
    }

    private void Move(Onode onode, MoveData move)
    {
        ulong end = move.Offset + move.Length;
        PunchHole(onode, move.Offset, end);
        if (move.Length > 0 && catalog.Find(onode.Collection, move.Source) is { } source)
        {
            foreach (
                uint number in source.EnumerateChunks(
                    (uint)(move.Offset / ExtentLayout.ChunkBytes),
                    (uint)((end - 1) / ExtentLayout.ChunkBytes)
                )
            )
            {
                ulong start = (ulong)number * ExtentLayout.ChunkBytes;
                (int from, int to) = (
                    (int)(Math.Max(move.Offset, start) - start),
                    (int)Math.Min(end - start, ExtentLayout.ChunkBytes)
                );
                foreach (ref readonly Extent extent in catalog.FindChunk(source, number)!.Extents)
                {
                    if (extent.Offset < to && extent.End > from)
                    {
                        PutExtent(onode, number, extent.Slice(Math.Max(extent.Offset, from), Math.Min(extent.End, to)));
                    }
                }
            }

            PunchHole(source, move.Offset, end);
        }

        onode.Size = move.Length == 0 ? onode.Size : Math.Max(onode.Size, end);
    }

    private Chunk PutExtent(Onode onode, uint chunk, in Extent extent)
    {
        if (onode.OlderSnapshot != 0)
        {
            catalog.Clones.PreserveRangeForClone(onode, chunk, extent.Offset, extent.End, isWritten: true);
        }

        return catalog.PutExtent(onode, chunk, extent);
    }

    private void PunchHole(Onode onode, ulong from, ulong to)
    {
        if (from >= to)
        {
            return;
        }

        uint first = (uint)(from / ExtentLayout.ChunkBytes);
        uint last = (uint)((to - 1) / ExtentLayout.ChunkBytes);
        foreach (uint number in onode.EnumerateChunks(first, last).ToList())
        {
            PunchHoleInChunk(onode, number, from, to);
        }
    }

    private void PunchHoleInChunk(Onode onode, uint number, ulong from, ulong to)
    {
        ulong start = (ulong)number * ExtentLayout.ChunkBytes;
        int begin = from <= start ? 0 : (int)(from - start);
        int end = (int)Math.Min(to - start, ExtentLayout.ChunkBytes);
        if (onode.OlderSnapshot != 0)
        {
            catalog.Clones.PreserveRangeForClone(onode, number, begin, end, isWritten: false);
        }

        catalog.PunchHole(onode, number, begin, end);
    }

    private void Clone(Collection collection, Onode? source, ObjectId target)
    {
        if (source is not null)
        {
            catalog.Clones.CreateClone(source, target);
        }
        else if (catalog.Find(collection, target) is { } old)
        {
            catalog.Clones.Remove(old);
        }
    }

    private void Split(Collection parent, SplitCollection split)
    {
        Collection child = catalog.Find(split.Child) ?? catalog.Collections.Create(split.Child);
        new CollectionSplitter(catalog, index).Split(parent, child, split.PgNum);
    }
}
