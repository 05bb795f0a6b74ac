using Cairn.Objects;
using Cairn.Store.Extents;

namespace Cairn.Store.Catalog;

/// <summary>
/// Older states of objects, kept for snapshots. Each stored byte has one owner: the newest state that shows it. So a state costs one
/// small record when it is kept, and has no data then; what it lacks it shows from the next newer one. Before a newer one loses data, the
/// older takes it over. Live bytes are those of the extents, as ever, and who moves extents need not know of any of this. What a state
/// owns is what has changed since.
/// </summary>
/// <remarks>The price is that reading an old state has to search all the states in between.</remarks>
internal sealed class KeptStates(StoreCatalog catalog)
{
    private List<(int From, int To)> _gaps = [];
    private List<(int From, int To)> _left = [];
    private readonly List<Extent> _found = [];

    /// <summary>Preserves the object's current state under the target's snapshot id, replacing any state with that id.</summary>
    public void Keep(Onode head, ObjectId target)
    {
        if (catalog.Find(head.Collection, target) is { } old)
        {
            Remove(old);
        }

        Onode kept = catalog.Create(head.Collection, target);
        kept.Size = head.Size;
        kept.Version = head.Version;
        kept.ModifiedUnixMs = head.ModifiedUnixMs;
        kept.Since = head.Since;
        kept.IsGone = head.IsGone;
        foreach ((string name, byte[] value) in head.Xattrs)
        {
            kept.SetXattr(name, value);
        }

        catalog.AfterXattrs(kept);
        catalog.CopyOmap(head, kept);
        (kept.Older, kept.Newer) = (head.Older, ObjectId.Head);
        if (head.Older != 0)
        {
            Onode before = Neighbour(head, head.Older);
            catalog.BeforeChange(before);
            before.Newer = target.Snapshot;
        }

        catalog.BeforeChange(head);
        head.Older = target.Snapshot;
    }

    /// <summary>Removes one older state, or an object with all its older states.</summary>
    public void Remove(Onode onode)
    {
        if (onode.Newer != 0)
        {
            Unlink(onode);
        }
        else
        {
            while (onode.Older != 0)
            {
                Onode next = Neighbour(onode, onode.Older);
                catalog.Remove(onode);
                onode = next;
            }
        }

        catalog.Remove(onode);
    }

    /// <summary>Call this before a range of a chunk changes. The newest older state takes over the data that it still shares.</summary>
    /// <param name="isWritten">
    /// Whether the range will hold data. If not, it becomes a hole, and existing holes need not be recorded.
    /// </param>
    public void Spare(Onode head, uint number, int from, int to, bool isWritten)
    {
        Onode older = catalog.Find(head.Collection, head.OlderId)!;
        int at = from;
        Chunk? chunk = catalog.FindChunk(head, number);
        for (int i = chunk?.FirstEndingAfter(from) ?? 0; chunk is not null && i < chunk.Extents.Length && chunk.Extents[i].Offset < to; i++)
        {
            Extent extent = chunk.Extents[i].Slice(Math.Max(chunk.Extents[i].Offset, from), Math.Min(chunk.Extents[i].End, to));
            if (isWritten && extent.Offset > at)
            {
                Fill(older, number, Extent.Hole(at, extent.Offset - at));
            }

            Fill(older, number, extent);
            at = extent.End;
        }

        if (isWritten && at < to)
        {
            Fill(older, number, Extent.Hole(at, to - at));
        }
    }

    /// <summary>Assembles a state's view of a chunk from all the states that own its data. The result must not be changed.</summary>
    public Chunk? Show(Onode state, uint number)
    {
        ulong start = (ulong)number * ExtentLayout.ChunkBytes;
        _found.Clear();
        _gaps.Clear();
        _gaps.Add((0, ExtentLayout.ChunkBytes));
        for (Onode from = state; ; from = Neighbour(from, from.Newer))
        {
            // Past the end of any state on the way there was no data, whatever newer states have there.
            int end = (int)Math.Min(ExtentLayout.ChunkBytes, from.Size - Math.Min(from.Size, start));
            Take(catalog.FindChunk(from, number), end);
            if (_gaps.Count == 0 || from.Newer == 0)
            {
                break;
            }
        }

        if (_found.Count == 0)
        {
            return null;
        }

        var shown = new Chunk(state.Uid, number);
        _found.Sort(static (a, b) => a.Offset.CompareTo(b.Offset));
        _found.ForEach(extent => shown.Append(extent));
        return shown;
    }

    /// <summary>Fills the gaps from this chunk as far as possible, and leaves the rest for the next newer state.</summary>
    private void Take(Chunk? chunk, int end)
    {
        _left.Clear();
        foreach ((int from, int gapEnd) in _gaps)
        {
            int to = Math.Min(gapEnd, end);
            int at = from;
            int i = chunk?.FirstEndingAfter(from) ?? 0;
            for (; chunk is not null && i < chunk.Extents.Length && chunk.Extents[i].Offset < to; i++)
            {
                Extent extent = chunk.Extents[i].Slice(Math.Max(chunk.Extents[i].Offset, from), Math.Min(chunk.Extents[i].End, to));
                if (extent.Offset > at)
                {
                    _left.Add((at, extent.Offset));
                }

                if (!extent.IsHole)
                {
                    _found.Add(extent);
                }

                at = extent.End;
            }

            if (at < to)
            {
                _left.Add((at, to));
            }
        }

        (_gaps, _left) = (_left, _gaps);
    }

    /// <summary>Removes an older state from the chain. The next older one takes over the data that they shared.</summary>
    private void Unlink(Onode kept)
    {
        Onode newer = Neighbour(kept, kept.Newer);
        catalog.BeforeChange(newer);
        newer.Older = kept.Older;
        if (kept.Older == 0)
        {
            return;
        }

        Onode older = Neighbour(kept, kept.Older);
        HandOver(older, kept, 0);
        foreach (uint number in kept.Further.All())
        {
            HandOver(older, kept, number);
        }

        for (ulong at = kept.Size; at < older.Size;)
        {
            int inChunk = (int)(at % ExtentLayout.ChunkBytes);
            Fill(older, (uint)(at / ExtentLayout.ChunkBytes), Extent.Hole(inChunk, ExtentLayout.ChunkBytes - inChunk));
            at += (ulong)(ExtentLayout.ChunkBytes - inChunk);
        }

        catalog.BeforeChange(older);
        older.Newer = kept.Newer;
    }

    private void HandOver(Onode older, Onode kept, uint number)
    {
        foreach (ref readonly Extent extent in catalog.FindChunk(kept, number)!.Extents)
        {
            Fill(older, number, extent);
        }
    }

    /// <summary>Gives a state the parts of an extent that lie within its size and where it has no extent of its own.</summary>
    private void Fill(Onode kept, uint number, in Extent extent)
    {
        ulong start = (ulong)number * ExtentLayout.ChunkBytes;
        int end = (int)Math.Min((ulong)extent.End, kept.Size - Math.Min(kept.Size, start));
        for (int at = extent.Offset; at < end;)
        {
            (int from, int to) = (end, end); // The range of the state's next extent.
            if (catalog.FindChunk(kept, number) is { } chunk && chunk.FirstEndingAfter(at) is var next && next < chunk.Extents.Length)
            {
                (from, to) = (Math.Min(end, chunk.Extents[next].Offset), chunk.Extents[next].End);
            }

            if (from > at)
            {
                catalog.Put(kept, number, extent.Slice(at, from));
            }

            at = to;
        }
    }

    private Onode Neighbour(Onode onode, ulong snapshot) => catalog.Find(onode.Collection, onode.Id.At(snapshot))
        ?? throw new StoreFailedException($"{onode} names state {snapshot:x} of the object, which is not there");
}
