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
    private List<(int From, int To)> _gaps = [];
    private List<(int From, int To)> _remainingGaps = [];
    private readonly List<Extent> _found = [];

    /// <summary>Clones the head under the target's snapshot ID, replacing any existing clone with that ID.</summary>
    public void CreateClone(Onode head, ObjectId target)
    {
        if (catalog.Find(head.Collection, target) is { } old)
        {
            Remove(old);
        }

        Onode clone = catalog.CreateOnode(head.Collection, target);
        clone.Size = head.Size;
        clone.Version = head.Version;
        clone.ModifiedUnixMs = head.ModifiedUnixMs;
        clone.Since = head.Since;
        clone.IsWhiteout = head.IsWhiteout;
        foreach ((string name, byte[] value) in head.Xattrs)
        {
            clone.SetXattr(name, value);
        }

        catalog.OnXattrsChanged(clone);
        catalog.Omap.Share(head, clone);
        (clone.OlderSnapshot, clone.NewerSnapshot) = (head.OlderSnapshot, ObjectId.Head);
        if (head.OlderSnapshot != 0)
        {
            Onode before = GetAdjacentClone(head, head.OlderSnapshot);
            catalog.MarkDirty(before);
            before.NewerSnapshot = target.Snapshot;
        }

        catalog.MarkDirty(head);
        head.OlderSnapshot = target.Snapshot;
    }

    /// <summary>Removes one clone, or a head together with all its clones.</summary>
    public void Remove(Onode onode)
    {
        if (onode.NewerSnapshot != 0)
        {
            UnlinkClone(onode);
        }
        else
        {
            while (onode.OlderSnapshot != 0)
            {
                Onode next = GetAdjacentClone(onode, onode.OlderSnapshot);
                catalog.RemoveOnode(onode);
                onode = next;
            }
        }

        catalog.RemoveOnode(onode);
    }

    /// <summary>
    /// Transfers the data that the newest clone still shares with the head to that clone. Must be called before a range
    /// of a chunk changes.
    /// </summary>
    /// <param name="isWritten">
    /// Whether the range will hold data. If not, it becomes a hole, and existing holes need not be recorded.
    /// </param>
    public void PreserveRangeForClone(Onode head, uint number, int from, int to, bool isWritten)
    {
        Onode older = GetAdjacentClone(head, head.OlderSnapshot);
        int at = from;
        Chunk? chunk = catalog.FindChunk(head, number);
        for (
            int i = chunk?.SeekExtent(from) ?? 0;
            chunk is not null && i < chunk.Extents.Length && chunk.Extents[i].Offset < to;
            i++
        )
        {
            Extent extent = chunk
                .Extents[i]
                .Slice(Math.Max(chunk.Extents[i].Offset, from), Math.Min(chunk.Extents[i].End, to));
            if (isWritten && extent.Offset > at)
            {
                InheritExtent(older, number, Extent.CreateHole(at, extent.Offset - at));
            }

            InheritExtent(older, number, extent);
            at = extent.End;
        }

        if (isWritten && at < to)
        {
            InheritExtent(older, number, Extent.CreateHole(at, to - at));
        }
    }

    /// <summary>
    /// Assembles a clone's view of a range of a chunk from all the clones (and the head) that own its data.
    /// </summary>
    /// <param name="range">Offsets within the chunk.</param>
    public Chunk? ResolveChunk(Onode clone, uint number, (int From, int To) range)
    {
        ulong start = (ulong)number * ExtentLayout.ChunkBytes;
        _found.Clear();
        _gaps.Clear();
        _gaps.Add(range);
        for (Onode? from = clone; from is not null; from = catalog.FindAdjacent(from, from.NewerSnapshot))
        {
            // There was no data beyond the end of any clone along the chain, even if newer ones have data there.
            int end = (int)Math.Min(ExtentLayout.ChunkBytes, from.Size - Math.Min(from.Size, start));
            FillGaps(catalog.FindChunk(from, number), end);
            if (_gaps.Count == 0 || from.NewerSnapshot == 0)
            {
                break;
            }
        }

        if (_found.Count == 0)
        {
            return null;
        }

        var resolved = new Chunk(new ChunkId(clone.Uid, number));
        _found.Sort(static (a, b) => a.Offset.CompareTo(b.Offset));
        _found.ForEach(extent => resolved.Append(extent));
        return resolved;
    }

    /// <summary>
    /// Fills the gaps from this chunk as far as possible, and leaves the rest for the next newer clone.
    /// </summary>
    private void FillGaps(Chunk? chunk, int end)
    {
        _remainingGaps.Clear();
        foreach ((int from, int gapEnd) in _gaps)
        {
            int to = Math.Min(gapEnd, end);
            int at = from;
            int i = chunk?.SeekExtent(from) ?? 0;
            for (; chunk is not null && i < chunk.Extents.Length && chunk.Extents[i].Offset < to; i++)
            {
                Extent extent = chunk
                    .Extents[i]
                    .Slice(Math.Max(chunk.Extents[i].Offset, from), Math.Min(chunk.Extents[i].End, to));
                if (extent.Offset > at)
                {
                    _remainingGaps.Add((at, extent.Offset));
                }

                if (!extent.IsHole)
                {
                    _found.Add(extent);
                }

                at = extent.End;
            }

            if (at < to)
            {
                _remainingGaps.Add((at, to));
            }
        }

        (_gaps, _remainingGaps) = (_remainingGaps, _gaps);
    }

    /// <summary>
    /// Removes a clone from the chain. The next older clone takes ownership of the data that they shared.
    /// </summary>
    private void UnlinkClone(Onode clone)
    {
        Onode newer = GetAdjacentClone(clone, clone.NewerSnapshot);
        catalog.MarkDirty(newer);
        newer.OlderSnapshot = clone.OlderSnapshot;
        if (clone.OlderSnapshot == 0)
        {
            return;
        }

        Onode older = GetAdjacentClone(clone, clone.OlderSnapshot);
        foreach (uint number in clone.EnumerateChunks())
        {
            TransferExtents(older, clone, number);
        }

        for (ulong at = clone.Size; at < older.Size; )
        {
            int inChunk = (int)(at % ExtentLayout.ChunkBytes);
            InheritExtent(
                older,
                (uint)(at / ExtentLayout.ChunkBytes),
                Extent.CreateHole(inChunk, ExtentLayout.ChunkBytes - inChunk)
            );
            at += (ulong)(ExtentLayout.ChunkBytes - inChunk);
        }

        catalog.MarkDirty(older);
        older.NewerSnapshot = clone.NewerSnapshot;
    }

    private void TransferExtents(Onode older, Onode clone, uint number)
    {
        foreach (ref readonly Extent extent in catalog.FindChunk(clone, number)!.Extents)
        {
            InheritExtent(older, number, extent);
        }
    }

    /// <summary>
    /// Adds to a clone the parts of an extent that are within its size and not covered by its own extents.
    /// </summary>
    private void InheritExtent(Onode clone, uint number, in Extent extent)
    {
        ulong start = (ulong)number * ExtentLayout.ChunkBytes;
        int end = (int)Math.Min((ulong)extent.End, clone.Size - Math.Min(clone.Size, start));
        for (int at = extent.Offset; at < end; )
        {
            (int from, int to) = (end, end); // The range of the clone's next extent.
            if (
                catalog.FindChunk(clone, number) is { } chunk
                && chunk.SeekExtent(at) is var next
                && next < chunk.Extents.Length
            )
            {
                (from, to) = (Math.Min(end, chunk.Extents[next].Offset), chunk.Extents[next].End);
            }

            if (from > at)
            {
                catalog.PutExtent(clone, number, extent.Slice(at, from));
            }

            at = to;
        }
    }

    private Onode GetAdjacentClone(Onode onode, ulong snapshot) => catalog.FindAdjacent(onode, snapshot)!;
}
