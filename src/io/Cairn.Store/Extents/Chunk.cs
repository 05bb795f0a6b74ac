using System.Runtime.InteropServices;
using Cairn.Objects.Binary;
using Cairn.Store.Catalog;

namespace Cairn.Store.Extents;

/// <summary>The extents of one chunk of an object, sorted by offset and without overlap. Gaps read as zeroes.</summary>
internal sealed class Chunk(ChunkId id) : CachedRecord
{
    /// <summary>
    /// A chunk with more extents is coalesced. Writes that are aligned to sectors of 512 bytes never give it more than
    /// half of this.
    /// </summary>
    public const int MaxExtents = 512;

    private const int ExtentsPerWeight = 8;
    private const int MinArrayLength = 4;

    // Small objects have one extent. Stored inline it costs one cache miss, and in a list it would cost three.
    private Extent _inlineExtent;
    private Extent[]? _extentArray;
    private int _count;

    public ChunkId Id { get; } = id;

    /// <summary>The extents. The span is invalid once the chunk changes.</summary>
    public ReadOnlySpan<Extent> Extents => MutableExtents;

    public bool IsEmpty => _count == 0;

    /// <summary>The length of the extents that are not holes.</summary>
    public long DataBytes
    {
        get
        {
            long bytes = 0;
            foreach (ref readonly Extent extent in Extents)
            {
                if (!extent.IsHole)
                {
                    bytes += extent.Length;
                }
            }

            return bytes;
        }
    }

    public override int ExtraWeight => _count / ExtentsPerWeight;

    private Span<Extent> MutableExtents =>
        _extentArray is null ? MemoryMarshal.CreateSpan(ref _inlineExtent, _count) : _extentArray.AsSpan(0, _count);

    public override RecordKey GetKey(RecordKey key) => key.Chunk(Id);

    public override void Encode(ByteWriter writer) => ChunkCodec.Encode(this, writer);

    /// <summary>Makes room for extents that will be appended.</summary>
    public void Reserve(int count) => _extentArray = count > 1 ? new Extent[count] : null;

    /// <summary>Inserts the extent, replacing any overlapping data.</summary>
    public void Put(in Extent extent, ExtentAccounting accounting) =>
        Replace(extent.Offset, extent.End, extent, accounting);

    /// <summary>Removes all data in a range, which leaves a gap.</summary>
    public void PunchHole(int from, int to, ExtentAccounting accounting) => Replace(from, to, null, accounting);

    /// <summary>
    /// Appends an extent after all others, without updating the extent accounting. Used when decoding.
    /// </summary>
    public void Append(in Extent extent) => Insert(_count, extent);

    /// <summary>Returns the index of the first extent that ends after <paramref name="offset"/>.</summary>
    public int SeekExtent(int offset)
    {
        ReadOnlySpan<Extent> extents = Extents;
        int low = 0;
        int high = extents.Length;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if (extents[middle].End <= offset)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }

    /// <summary>
    /// Removes all data from <paramref name="from"/> up to <paramref name="to"/>, and puts the new extent there if
    /// there is one. An old extent that crosses a boundary of the range keeps its part outside it.
    /// </summary>
    private void Replace(int from, int to, Extent? newExtent, ExtentAccounting accounting)
    {
        Span<Extent> extents = MutableExtents;
        int first = SeekExtent(from);
        int end = FindEndOfOverlap(first, to);
        Extent? keptBefore = GetPartBefore(extents[first..end], from);
        Extent? keptAfter = GetPartAfter(extents[first..end], to);

        // References are added before any are removed, or data that is still partly used would briefly appear unused.
        AddToAccounting(keptBefore, accounting);
        AddToAccounting(newExtent, accounting);
        AddToAccounting(keptAfter, accounting);
        foreach (ref readonly Extent old in extents[first..end])
        {
            Extent released = old.Slice(Math.Max(from, old.Offset), Math.Min(to, old.End));
            accounting.Remove(old, released);
        }

        Splice(first, end, keptBefore, newExtent, keptAfter);
    }

    /// <summary>Returns the index after the last extent that starts before an offset.</summary>
    private int FindEndOfOverlap(int firstIndex, int to)
    {
        Span<Extent> extents = MutableExtents;
        int index = firstIndex;
        while (index < extents.Length && extents[index].Offset < to)
        {
            index++;
        }

        return index;
    }

    /// <summary>Returns the part of the first extent that is before an offset, or null if there is none.</summary>
    private static Extent? GetPartBefore(ReadOnlySpan<Extent> overlapping, int from)
    {
        if (overlapping.IsEmpty || overlapping[0].Offset >= from)
        {
            return null;
        }

        return overlapping[0].Slice(overlapping[0].Offset, from);
    }

    /// <summary>Returns the part of the last extent that is after an offset, or null if there is none.</summary>
    private static Extent? GetPartAfter(ReadOnlySpan<Extent> overlapping, int to)
    {
        if (overlapping.IsEmpty || overlapping[^1].End <= to)
        {
            return null;
        }

        return overlapping[^1].Slice(to, overlapping[^1].End);
    }

    /// <summary>
    /// Replaces the extents from index <paramref name="first"/> up to <paramref name="end"/> with those of the three
    /// given extents that are not null. This does not update the extent accounting.
    /// </summary>
    private void Splice(int first, int end, in Extent? keptBefore, in Extent? newExtent, in Extent? keptAfter)
    {
        Span<Extent> extents = MutableExtents;

        // In the common case, the same range is overwritten, and no other extent has to move.
        bool removesOneWholeExtent = end == first + 1 && keptBefore is null && keptAfter is null;
        if (removesOneWholeExtent && newExtent is not null)
        {
            extents[first] = newExtent.Value;
            return;
        }

        // Remove the old extents by moving the later ones down, and then insert the new ones in order.
        extents[end..].CopyTo(extents[first..]);
        _count -= end - first;
        extents[_count..].Clear();

        int index = first;
        InsertIfPresent(ref index, keptBefore);
        InsertIfPresent(ref index, newExtent);
        InsertIfPresent(ref index, keptAfter);
    }

    private void AddToAccounting(in Extent? extent, ExtentAccounting accounting)
    {
        if (extent is not null)
        {
            accounting.Add(this, extent.Value);
        }
    }

    /// <summary>Inserts the extent unless it is null, and advances the index past it.</summary>
    private void InsertIfPresent(ref int index, in Extent? extent)
    {
        if (extent is not null)
        {
            Insert(index, extent.Value);
            index++;
        }
    }

    private void Insert(int index, in Extent extent)
    {
        int capacity = _extentArray?.Length ?? 1;
        if (_count == capacity)
        {
            Extent[] larger = new Extent[Math.Max(MinArrayLength, _count * 2)];
            MutableExtents.CopyTo(larger);
            _extentArray = larger;
            _inlineExtent = default;
        }

        _count++;
        Span<Extent> extents = MutableExtents;
        extents[index..^1].CopyTo(extents[(index + 1)..]);
        extents[index] = extent;
    }
}
