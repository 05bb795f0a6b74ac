using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Staging;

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

    /// <summary>Applies the operations of a validated transaction in order to the PG's collection.</summary>
    /// <param name="placements">The location of the data of each non-empty write, in order.</param>
    public void Apply(PgId pg, StoreTransaction transaction, IReadOnlyList<WriteDataLocation> placements)
    {
        catalog.FragmentedChunks = null;
        int nextPlacement = 0;

        // The collection is null while it does not exist. The transaction itself may create or remove it.
        Collection? collection = catalog.Find(pg);
        foreach (StoreOp op in transaction)
        {
            if (op is CreateCollection)
            {
                collection ??= catalog.Collections.Create(pg);
                continue;
            }

            if (collection is null)
            {
                throw new InvariantException($"pg {pg} has no collection");
            }

            switch (op)
            {
                case RemoveCollection:
                    catalog.Collections.Remove(collection);
                    collection = null;
                    break;
                case WriteData write when write.Data.IsEmpty:
                    Write(collection, write, WriteDataLocation.Empty);
                    break;
                case WriteData write:
                    Write(collection, write, placements[nextPlacement]);
                    nextPlacement++;
                    break;
                case PerObjectStoreOp objectOp:
                    ApplyToObject(collection, objectOp);
                    break;
                default:
                    ApplyToCollection(collection, op);
                    break;
            }
        }

        catalog.TrimCache();
    }

    /// <summary>Applies an operation on the PG as a whole: a split, or a change of its metadata or log.</summary>
    private void ApplyToCollection(Collection collection, StoreOp op)
    {
        switch (op)
        {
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
            default:
                throw new InvariantException($"unsupported store operation {op.GetType().Name}");
        }
    }

    /// <summary>
    /// Applies an operation on an object. A removal ignores a missing object, and a modification creates it.
    /// </summary>
    private void ApplyToObject(Collection collection, PerObjectStoreOp op)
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
            case RenameObject rename:
                Rename(collection, onode, rename.Target);
                break;
            case RemoveXattr or ClearXattrs or RemoveOmap or ClearOmap:
                if (onode is not null)
                {
                    RemoveXattrsOrOmap(onode, op);
                }

                break;
            default:
                onode ??= catalog.CreateOnode(collection, op.Object);
                ApplyModification(onode, op);
                break;
        }
    }

    /// <summary>Applies an operation that changes an existing object, other than a write or a removal.</summary>
    private void ApplyModification(Onode onode, PerObjectStoreOp op)
    {
        // Touching an object only creates it, which the caller has done.
        if (op is TouchObject)
        {
            return;
        }

        // An omap entry is a record of its own. All other operations change the onode itself.
        if (op is SetOmap setOmap)
        {
            catalog.Omap.Set(onode, setOmap.Key, setOmap.Value.Span);
            return;
        }

        catalog.MarkDirty(onode);
        switch (op)
        {
            case ZeroData zero:
                Zero(onode, zero);
                break;
            case MarkDataLost lost:
                MarkLost(onode, lost);
                break;
            case MoveData move:
                Move(onode, move);
                break;
            case TruncateData truncate:
                Truncate(onode, truncate.Size);
                break;
            case SetVersion set:
                onode.Version = set.Version;
                onode.ModifiedUnixMs = set.ModifiedUnixMs;
                break;
            case SetSnapshotInfo set:
                onode.Since = set.Since;
                onode.IsWhiteout = set.IsWhiteout;
                break;
            case SetXattr set:
                long xattrBytesBefore = onode.XattrBytes;
                onode.SetXattr(set.Name, set.Value.ToArray());
                catalog.OnXattrsChanged(onode, xattrBytesBefore);
                break;
            default:
                throw new InvariantException($"unsupported store operation {op.GetType().Name}");
        }
    }

    /// <summary>Removes one or all of an object's xattrs or omap entries.</summary>
    private void RemoveXattrsOrOmap(Onode onode, PerObjectStoreOp op)
    {
        long xattrBytesBefore = onode.XattrBytes;
        switch (op)
        {
            case RemoveXattr remove:
                catalog.MarkDirty(onode);
                onode.RemoveXattr(remove.Name);
                catalog.OnXattrsChanged(onode, xattrBytesBefore);
                break;
            case ClearXattrs:
                catalog.MarkDirty(onode);
                onode.ClearXattrs();
                catalog.OnXattrsChanged(onode, xattrBytesBefore);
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
        if (placement.Staged is not null)
        {
            WriteStaged(onode, write.Offset, placement.Staged);
        }

        foreach (AllocatedExtent piece in placement.Pieces)
        {
            PutExtent(onode, piece.Chunk, piece.Extent);
        }

        ulong end = write.Offset + (ulong)write.Data.Length;
        if (!write.Data.IsEmpty && end > onode.Size)
        {
            catalog.MarkDirty(onode);
            onode.Size = end;
        }
    }

    /// <summary>
    /// Points an object to the data of a small write, which stays in memory for now (it is staged). An object is
    /// divided into fixed-size chunks, and each one that the write touches gets an extent.
    /// </summary>
    private void WriteStaged(Onode onode, ulong offset, StagedBlob blob)
    {
        // Small overwrites scatter a large object on the disk, so they add to the I/O budget for defragmenting it.
        bool overwritesLargeObject = onode.Size > ExtentLayout.ChunkBytes && offset < onode.Size;
        if (overwritesLargeObject)
        {
            catalog.DefragmentationCredit += (long)DefragmentationFactor * blob.BlockBytes;
        }

        int offsetInBlob = 0;
        while (offsetInBlob < blob.Length)
        {
            ulong position = offset + (ulong)offsetInBlob;
            int offsetInChunk = (int)(position % ExtentLayout.ChunkBytes);
            int length = Math.Min(blob.Length - offsetInBlob, ExtentLayout.ChunkBytes - offsetInChunk);

            // The extent's position is relative to the blob. blob.Chunk keeps only the last chunk, which is enough for
            // the shortcut that destages a write with a single extent.
            Extent extent = Extent.CreateStaged(offsetInChunk, length, blob.Id, position: offsetInBlob);
            blob.Chunk = PutExtent(onode, GetChunkNumber(position), extent);
            offsetInBlob += length;
        }
    }

    private void Zero(Onode onode, ZeroData zero)
    {
        ulong end = zero.Offset + zero.Length;
        PunchHole(onode, zero.Offset, end);
        if (zero.Length > 0)
        {
            onode.Size = Math.Max(onode.Size, end);
        }
    }

    private void MarkLost(Onode onode, MarkDataLost lost)
    {
        ulong position = lost.Offset;
        ulong end = lost.Offset + lost.Length;
        while (position < end)
        {
            uint number = GetChunkNumber(position);
            (int from, int to) = ClipToChunk(number, position, end);
            PutExtent(onode, number, Extent.CreateLost(from, to - from));
            position += (ulong)(to - from);
            onode.Size = Math.Max(onode.Size, position);
        }
    }

    private void Truncate(Onode onode, ulong size)
    {
        if (size < onode.Size)
        {
            PunchHole(onode, size, onode.Size);
        }

        onode.Size = size;
    }

    /// <summary>
    /// Replaces a range of an object with the same range of the source, which loses it. The extents change their owner,
    /// and the data stays where it is.
    /// </summary>
    private void Move(Onode target, MoveData move)
    {
        if (move.Length == 0)
        {
            return;
        }

        // The range is cleared first, so it stays empty wherever the source has no data.
        ulong end = move.Offset + move.Length;
        PunchHole(target, move.Offset, end);

        Onode? source = catalog.Find(target.Collection, move.Source);
        if (source is not null)
        {
            // Only the extents, which are references to the data, are copied. Punching the hole then drops the
            // source's.
            foreach (uint number in EnumerateChunks(source, move.Offset, end))
            {
                CopyExtentsInChunk(source, target, number, move.Offset, end);
            }

            PunchHole(source, move.Offset, end);
        }

        target.Size = Math.Max(target.Size, end);
    }

    private void CopyExtentsInChunk(Onode source, Onode target, uint number, ulong from, ulong to)
    {
        (int begin, int end) = ClipToChunk(number, from, to);
        Chunk chunk = catalog.FindChunk(source, number)!;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            if (extent.Offset < end && extent.End > begin)
            {
                Extent overlap = extent.Slice(Math.Max(extent.Offset, begin), Math.Min(extent.End, end));
                PutExtent(target, number, overlap);
            }
        }
    }

    /// <summary>
    /// Inserts an extent. If the object has an older clone, the range is first preserved for that clone.
    /// </summary>
    private Chunk PutExtent(Onode onode, uint chunk, in Extent extent)
    {
        // A clone is only ever rewritten with the content that it has, so an older one can keep sharing the range.
        if (onode.OlderSnapshot != 0 && !onode.IsClone)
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

        // Punching a hole can remove chunks, so their numbers are listed first.
        List<uint> numbers = EnumerateChunks(onode, from, to).ToList();
        foreach (uint number in numbers)
        {
            PunchHoleInChunk(onode, number, from, to);
        }
    }

    private void PunchHoleInChunk(Onode onode, uint number, ulong from, ulong to)
    {
        (int begin, int end) = ClipToChunk(number, from, to);
        if (onode.OlderSnapshot != 0)
        {
            catalog.Clones.PreserveRangeForClone(onode, number, begin, end, isWritten: false);
        }

        catalog.PunchHole(onode, number, begin, end);
    }

    /// <summary>Makes the target a clone of the source. If the source does not exist, the target is removed.</summary>
    private void Clone(Collection collection, Onode? source, ObjectId target)
    {
        if (source is not null)
        {
            catalog.Clones.CreateClone(source, target);
            return;
        }

        Onode? existing = catalog.Find(collection, target);
        if (existing is not null)
        {
            catalog.Clones.Remove(existing);
        }
    }

    /// <summary>Replaces the target with the source, if the source exists.</summary>
    private void Rename(Collection collection, Onode? source, ObjectId target)
    {
        if (source is null)
        {
            return;
        }

        Onode? replaced = catalog.Find(collection, target);
        if (replaced is not null)
        {
            catalog.Clones.Remove(replaced);
        }

        catalog.Clones.Move(source, collection, target);
    }

    private void Split(Collection parent, SplitCollection split)
    {
        Collection child = catalog.Find(split.Child) ?? catalog.Collections.Create(split.Child);
        new CollectionSplitter(catalog, index).Split(parent, child, split.PgNum);
    }

    private static uint GetChunkNumber(ulong position) => (uint)(position / ExtentLayout.ChunkBytes);

    /// <summary>Returns the numbers of the object's chunks that overlap a range, which must not be empty.</summary>
    private static IEnumerable<uint> EnumerateChunks(Onode onode, ulong from, ulong to) =>
        onode.EnumerateChunks(GetChunkNumber(from), GetChunkNumber(to - 1));

    /// <summary>Returns the part of an object's range that is in a chunk, as offsets within that chunk.</summary>
    private static (int Begin, int End) ClipToChunk(uint number, ulong from, ulong to)
    {
        ulong chunkStart = (ulong)number * ExtentLayout.ChunkBytes;
        int begin = from <= chunkStart ? 0 : (int)(from - chunkStart);
        int end = (int)Math.Min(to - chunkStart, ExtentLayout.ChunkBytes);
        return (begin, end);
    }
}
