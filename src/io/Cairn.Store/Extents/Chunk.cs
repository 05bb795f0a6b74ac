using System.Runtime.InteropServices;

namespace Cairn.Store.Extents;

/// <summary>The extents of one chunk of an object, sorted by offset and without overlap. Gaps read as zeroes.</summary>
internal sealed class Chunk(ulong uid, uint number)
{
    // Small objects have one extent. Stored inline it costs one cache miss, and in a list it would cost three.
    private Extent _only;
    private Extent[]? _several;
    private int _count;

    /// <summary>The object's number.</summary>
    public ulong Uid { get; } = uid;

    public uint Number { get; } = number;

    /// <summary>The extents. The span is invalid once the chunk changes.</summary>
    public ReadOnlySpan<Extent> Extents => All;

    public bool IsEmpty => _count == 0;

    /// <summary>Whether the chunk differs from its index record, or has none yet. A first chunk is part of its onode's record.</summary>
    public bool Dirty { get; set; }

    public bool IsInIndex { get; set; }

    private Span<Extent> All => _several is null ? MemoryMarshal.CreateSpan(ref _only, _count) : _several.AsSpan(0, _count);

    /// <summary>Puts the extent in place of whatever was there.</summary>
    public void Put(in Extent extent, ExtentLedger ledger) => Replace(extent.Offset, extent.End, extent, ledger);

    /// <summary>Puts an extent in place of one with the same range.</summary>
    public void Replace(int at, in Extent same, ExtentLedger ledger)
    {
        ref Extent old = ref All[at];
        ledger.In(this, same);
        ledger.Out(old, old);
        old = same;
    }

    /// <summary>Makes a range a hole.</summary>
    public void Clear(int from, int to, ExtentLedger ledger) => Replace(from, to, null, ledger);

    /// <summary>For decoders: appends an extent after all others, without counting it in the ledger.</summary>
    public void Append(in Extent extent) => Insert(_count, extent);

    /// <summary>The index of the first extent that ends after <paramref name="offset"/>.</summary>
    public int FirstEndingAfter(int offset)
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

    private void Replace(int from, int to, Extent? with, ExtentLedger ledger)
    {
        Span<Extent> extents = All;
        int first = FirstEndingAfter(from);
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

        // Count in before counting out. Otherwise a staged write that is still partly used would briefly look unused.
        CountIn(head, ledger);
        CountIn(with, ledger);
        CountIn(tail, ledger);
        foreach (ref readonly Extent old in extents[first..last])
        {
            ledger.Out(old, old.Slice(Math.Max(from, old.Offset), Math.Min(to, old.End)));
        }

        if (last == first + 1 && with is { } same && head is null && tail is null)
        {
            extents[first] = same; // The common overwrite of the same range.
            return;
        }

        extents[last..].CopyTo(extents[first..]);
        _count -= last - first;
        extents[_count..].Clear();
        Insert(ref first, head);
        Insert(ref first, with);
        Insert(ref first, tail);
    }

    private void CountIn(in Extent? extent, ExtentLedger ledger)
    {
        if (extent is { } one)
        {
            ledger.In(this, one);
        }
    }

    private void Insert(ref int at, in Extent? extent)
    {
        if (extent is { } one)
        {
            Insert(at++, one);
        }
    }

    private void Insert(int at, in Extent extent)
    {
        if (_count == (_several?.Length ?? 1))
        {
            Extent[] larger = new Extent[Math.Max(4, _count * 2)];
            All.CopyTo(larger);
            (_several, _only) = (larger, default);
        }

        _count++;
        Span<Extent> extents = All;
        extents[at..^1].CopyTo(extents[(at + 1)..]);
        extents[at] = extent;
    }
}
