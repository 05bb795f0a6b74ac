using System.Runtime.InteropServices;
using Cairn.Objects.Binary;
using Cairn.Store.Catalog;

namespace Cairn.Store.Extents;

/// <summary>The extents of one chunk of an object, sorted by offset and without overlap. Gaps read as zeroes.</summary>
internal sealed class Chunk(ChunkId id) : CachedRecord
{
    private const int ExtentsPerWeight = 8;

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
                bytes += extent.IsHole ? 0 : extent.Length;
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

    /// <summary>Punches a hole.</summary>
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

    private void Replace(int from, int to, Extent? newExtent, ExtentAccounting accounting)
    {
        Span<Extent> extents = MutableExtents;
        int first = SeekExtent(from);
        int last = first;
        Extent? head = null;
        Extent? tail = null;
        for (; last < extents.Length && extents[last].Offset < to; last++)
        {
            ref readonly Extent old = ref extents[last];
            if (old.Offset < from)
            {
                head = old.Slice(old.Offset, from);
            }

            if (old.End > to)
            {
                tail = old.Slice(to, old.End);
            }
        }

        // Add references before removing any. Otherwise a staged write that is still partly used would briefly appear
        // unused.
        AddToAccounting(head, accounting);
        AddToAccounting(newExtent, accounting);
        AddToAccounting(tail, accounting);
        foreach (ref readonly Extent old in extents[first..last])
        {
            accounting.Remove(old, old.Slice(Math.Max(from, old.Offset), Math.Min(to, old.End)));
        }

        if (last == first + 1 && newExtent is { } replacement && head is null && tail is null)
        {
            extents[first] = replacement; // The common case: the same range is overwritten.
            return;
        }

        extents[last..].CopyTo(extents[first..]);
        _count -= last - first;
        extents[_count..].Clear();
        Insert(ref first, head);
        Insert(ref first, newExtent);
        Insert(ref first, tail);
    }

    private void AddToAccounting(in Extent? extent, ExtentAccounting accounting)
    {
        if (extent is { } value)
        {
            accounting.Add(this, value);
        }
    }

    private void Insert(ref int at, in Extent? extent)
    {
        if (extent is { } value)
        {
            Insert(at++, value);
        }
    }

    private void Insert(int at, in Extent extent)
    {
        if (_count == (_extentArray?.Length ?? 1))
        {
            Extent[] larger = new Extent[Math.Max(4, _count * 2)];
            MutableExtents.CopyTo(larger);
            (_extentArray, _inlineExtent) = (larger, default);
        }

        _count++;
        Span<Extent> extents = MutableExtents;
        extents[at..^1].CopyTo(extents[(at + 1)..]);
        extents[at] = extent;
    }
}
