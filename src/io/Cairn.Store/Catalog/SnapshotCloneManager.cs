using Cairn.Objects;
using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>
/// Manages the snapshot clones of objects. Each stored byte has one owner: the newest clone or head that contains it. A
/// new clone is therefore a single small record without data, and it reads the ranges that it does not own from its
/// newer neighbor. Before the newer neighbor loses data, ownership passes to the older one. Live bytes are still
/// counted by extent, so code that moves extents need not be aware of clones. A clone owns exactly the data that has
/// changed since it was created.
/// </summary>
/// <remarks>The trade-off is that reading an old clone must search all newer clones.</remarks>
internal sealed class SnapshotCloneManager(StoreCatalog catalog)
{
    /// <summary>The snapshot ID that marks either end of the chain of an object's versions.</summary>
    private const ulong NoNeighbor = 0;

    // ResolveChunk reuses these lists. The gaps are the ranges for which it has not found an owner yet.
    private readonly List<Extent> _foundExtents = [];
    private List<Gap> _gaps = [];
    private List<Gap> _remainingGaps = [];

    /// <summary>Clones the head under the target's snapshot ID, replacing any existing clone with that ID.</summary>
    public void CreateClone(Onode head, ObjectId target)
    {
        Onode? existing = catalog.Find(head.Collection, target);
        if (existing is not null)
        {
            Remove(existing);
        }

        // The clone copies the head's attributes and shares its omap. It owns no data until the head changes.
        Onode clone = catalog.CreateOnode(head.Collection, target);
        CopyAttributes(head, clone);
        catalog.Omap.Share(head, clone);
        LinkAsNewestClone(head, clone, target.Snapshot);
    }

    private void CopyAttributes(Onode head, Onode clone)
    {
        clone.Size = head.Size;
        clone.Version = head.Version;
        clone.ModifiedUnixMs = head.ModifiedUnixMs;
        clone.Since = head.Since;
        clone.IsWhiteout = head.IsWhiteout;
        foreach ((string name, byte[] value) in head.Xattrs)
        {
            clone.SetXattr(name, value);
        }

        catalog.OnXattrsChanged(clone, bytesBefore: 0);
    }

    /// <summary>Links a clone between the head and the clone that was the newest until now.</summary>
    private void LinkAsNewestClone(Onode head, Onode clone, ulong snapshot)
    {
        clone.OlderSnapshot = head.OlderSnapshot;
        clone.NewerSnapshot = ObjectId.Head;
        bool hasOlderClone = head.OlderSnapshot != NoNeighbor;
        if (hasOlderClone)
        {
            Onode older = GetAdjacentClone(head, head.OlderSnapshot);
            catalog.MarkDirty(older);
            older.NewerSnapshot = snapshot;
        }

        catalog.MarkDirty(head);
        head.OlderSnapshot = snapshot;
    }

    /// <summary>Removes one snapshot clone, or a live object (the head) together with all its clones.</summary>
    public void Remove(Onode onode)
    {
        // Only a clone has a newer version. Unlinking it passes the next older clone any data that it still needs.
        bool hasNewerVersion = onode.NewerSnapshot != NoNeighbor;
        if (hasNewerVersion)
        {
            UnlinkClone(onode);
            catalog.RemoveOnode(onode);
            return;
        }

        // The whole chain is removed, from the newest to the oldest, so no data has to change its owner.
        Onode current = onode;
        while (current.OlderSnapshot != NoNeighbor)
        {
            Onode older = GetAdjacentClone(current, current.OlderSnapshot);
            catalog.RemoveOnode(current);
            current = older;
        }

        catalog.RemoveOnode(current);
    }

    /// <summary>
    /// Moves an object and its older clones to another name or collection, where it must not exist. Only the onodes are
    /// rewritten, because chunks and omaps are stored under numeric IDs.
    /// </summary>
    public void Move(Onode newest, Collection collection, ObjectId target)
    {
        Onode? onode = newest;
        while (onode is not null)
        {
            Onode? older = onode.OlderSnapshot == NoNeighbor ? null : GetAdjacentClone(onode, onode.OlderSnapshot);
            long bytes = catalog.GetDataBytes(onode);
            catalog.Usage.Add(onode, -bytes);
            catalog.Unlist(onode);

            Onode moved = catalog.CreateOnode(collection, target.AtSnapshot(onode.Id.Snapshot), onode.Uid);
            moved.CopyFrom(onode);
            catalog.OnXattrsChanged(moved, bytesBefore: 0);
            catalog.OmapSizes.ChangeOwner(onode, moved);
            catalog.Usage.Add(moved, bytes);
            onode = older;
        }
    }

    /// <summary>
    /// Copy-on-write: before a range of the live object (the head) changes, gives its current content to the newest
    /// snapshot clone, which has shared it until now. The range is within one chunk.
    /// </summary>
    /// <param name="number">The number of the chunk, to which the range's offsets are relative.</param>
    /// <param name="isWritten">
    /// Whether the range will hold data. If not, it becomes a hole, and existing holes need not be recorded.
    /// </param>
    public void PreserveRangeForClone(Onode head, uint number, int from, int to, bool isWritten)
    {
        Onode newestClone = GetAdjacentClone(head, head.OlderSnapshot);
        Chunk? chunk = catalog.FindChunk(head, number);

        // Wherever the newest clone has no extent, it sees the head's data. The gaps between the head's extents must
        // therefore be recorded as holes in the clone if data is about to be written there.
        int preservedTo = from;
        foreach (ref readonly Extent overlapping in ChunkSlicer.FindOverlapping(chunk, from, to))
        {
            Extent extent = ChunkSlicer.Clip(overlapping, from, to);
            if (isWritten && extent.Offset > preservedTo)
            {
                InheritExtent(newestClone, number, Extent.CreateHole(preservedTo, extent.Offset - preservedTo));
            }

            InheritExtent(newestClone, number, extent);
            preservedTo = extent.End;
        }

        if (isWritten && preservedTo < to)
        {
            InheritExtent(newestClone, number, Extent.CreateHole(preservedTo, to - preservedTo));
        }
    }

    /// <summary>
    /// Assembles a snapshot clone's view of a range of a chunk. A clone owns only the data that was changed after it,
    /// so the rest comes from newer clones, and finally from the live object.
    /// </summary>
    /// <param name="number">The number of the chunk within the object.</param>
    /// <param name="from">The start of the range, relative to the chunk.</param>
    /// <param name="to">The end of the range, relative to the chunk.</param>
    /// <returns>Null if the clone has no data in the range.</returns>
    public Chunk? ResolveChunk(Onode clone, uint number, int from, int to)
    {
        ulong chunkStart = (ulong)number * ExtentLayout.ChunkBytes;
        _foundExtents.Clear();
        _gaps.Clear();
        _gaps.Add(new Gap(from, to));

        // The whole range starts as one gap. The clone and then each newer version fill in the parts that they own.
        Onode? owner = clone;
        while (owner is not null)
        {
            // FillGaps moves the parts that this version owns from _gaps to _foundExtents. A gap beyond this version's
            // end stays empty, because any newer data there was written after the snapshot.
            int end = (int)Math.Min(ExtentLayout.ChunkBytes, owner.GetBytesAfter(chunkStart));
            FillGaps(catalog.FindChunk(owner, number), end);

            bool isNewestVersion = owner.NewerSnapshot == NoNeighbor;
            if (_gaps.Count == 0 || isNewestVersion)
            {
                break;
            }

            owner = catalog.FindAdjacent(owner, owner.NewerSnapshot);
        }

        return _foundExtents.Count == 0 ? null : BuildChunkFromFoundExtents(new ChunkId(clone.Uid, number));
    }

    private Chunk BuildChunkFromFoundExtents(ChunkId id)
    {
        var resolved = new Chunk(id);
        _foundExtents.Sort(static (a, b) => a.Offset.CompareTo(b.Offset));
        foreach (Extent extent in _foundExtents)
        {
            resolved.Append(extent);
        }

        return resolved;
    }

    /// <summary>
    /// Resolves the ranges whose content is still unknown (the gaps) with the extents of one version's chunk. What it
    /// does not cover remains a gap for the next newer version, except beyond <paramref name="end"/>, where all is
    /// empty.
    /// </summary>
    private void FillGaps(Chunk? chunk, int end)
    {
        _remainingGaps.Clear();
        foreach (Gap gap in _gaps)
        {
            FillGap(chunk, gap.From, to: Math.Min(gap.To, end));
        }

        // The lists are swapped so that both can be reused without allocating.
        (_gaps, _remainingGaps) = (_remainingGaps, _gaps);
    }

    /// <summary>
    /// Collects a chunk's data extents in a range, and records the parts that no extent covers as remaining gaps.
    /// </summary>
    private void FillGap(Chunk? chunk, int from, int to)
    {
        int coveredTo = from;
        foreach (ref readonly Extent overlapping in ChunkSlicer.FindOverlapping(chunk, from, to))
        {
            Extent extent = ChunkSlicer.Clip(overlapping, from, to);
            if (extent.Offset > coveredTo)
            {
                _remainingGaps.Add(new Gap(coveredTo, extent.Offset));
            }

            // An explicit hole closes its part of the gap too, but contributes no data.
            if (!extent.IsHole)
            {
                _foundExtents.Add(extent);
            }

            coveredTo = extent.End;
        }

        if (coveredTo < to)
        {
            _remainingGaps.Add(new Gap(coveredTo, to));
        }
    }

    /// <summary>
    /// Removes a snapshot clone from an object's doubly linked list of versions. The next older clone takes ownership
    /// of the data that they shared.
    /// </summary>
    private void UnlinkClone(Onode clone)
    {
        // The newer neighbor is linked past the clone. If there is no older neighbor, no other clone needs the data.
        Onode newer = GetAdjacentClone(clone, clone.NewerSnapshot);
        catalog.MarkDirty(newer);
        newer.OlderSnapshot = clone.OlderSnapshot;
        if (clone.OlderSnapshot == NoNeighbor)
        {
            return;
        }

        Onode older = GetAdjacentClone(clone, clone.OlderSnapshot);
        foreach (uint chunkNumber in clone.EnumerateChunks())
        {
            TransferExtents(older, clone, chunkNumber);
        }

        // Beyond the removed clone's end, the older one read zeros. It needs explicit holes there now, or it would see
        // the data of its new neighbor.
        InheritHolesFrom(older, clone.Size);

        catalog.MarkDirty(older);
        older.NewerSnapshot = clone.NewerSnapshot;
    }

    /// <summary>Records holes from an offset to the end of a clone, wherever it has no extent of its own.</summary>
    private void InheritHolesFrom(Onode clone, ulong offset)
    {
        ulong at = offset;
        while (at < clone.Size)
        {
            uint number = (uint)(at / ExtentLayout.ChunkBytes);
            int inChunk = (int)(at % ExtentLayout.ChunkBytes);
            int length = ExtentLayout.ChunkBytes - inChunk;
            InheritExtent(clone, number, Extent.CreateHole(inChunk, length));
            at += (ulong)length;
        }
    }

    private void TransferExtents(Onode older, Onode clone, uint number)
    {
        Chunk chunk = catalog.FindChunk(clone, number)!;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            InheritExtent(older, number, extent);
        }
    }

    /// <summary>
    /// Gives a snapshot clone the parts of an extent that are within its size, and for which it has no extent of its
    /// own yet. Offsets are relative to the chunk with the given number.
    /// </summary>
    private void InheritExtent(Onode clone, uint chunkNumber, in Extent extent)
    {
        ulong chunkStart = (ulong)chunkNumber * ExtentLayout.ChunkBytes;
        int end = (int)Math.Min((ulong)extent.End, clone.GetBytesAfter(chunkStart));

        // Each iteration fills the gap before the clone's next own extent, and then skips that extent.
        int at = extent.Offset;
        while (at < end)
        {
            // The chunk is looked up each time, because putting an extent may create it.
            Chunk? chunk = catalog.FindChunk(clone, chunkNumber);
            ReadOnlySpan<Extent> ownExtentsAhead = chunk is null ? [] : chunk.Extents[chunk.SeekExtent(at)..];
            if (ownExtentsAhead.IsEmpty)
            {
                catalog.PutExtent(clone, chunkNumber, extent.Slice(at, end));
                return;
            }

            // This is the first own extent that ends after the position. If it also covers the position, there is no
            // gap.
            Extent nextOwnExtent = ownExtentsAhead[0];
            int gapEnd = Math.Min(end, nextOwnExtent.Offset);
            if (gapEnd > at)
            {
                catalog.PutExtent(clone, chunkNumber, extent.Slice(at, gapEnd));
            }

            at = nextOwnExtent.End;
        }
    }

    private Onode GetAdjacentClone(Onode onode, ulong snapshot) => catalog.FindAdjacent(onode, snapshot)!;

    /// <summary>A range of offsets within a chunk.</summary>
    private readonly record struct Gap(int From, int To);
}
