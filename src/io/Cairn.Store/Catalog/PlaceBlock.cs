using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.InteropServices;
using Cairn.Common;

namespace Cairn.Store.Catalog;

/// <summary>
/// A few hundred sorted places, each in the same few bytes. Each has its hash as an offset from the first, and its number.
/// </summary>
internal sealed class PlaceBlock
{
    public const int CountMax = 256;

    /// <summary>The array grows by this many places at a time.</summary>
    private const int Growth = 24;

    /// <summary>Numbers are read eight bytes at a time.</summary>
    private const int Padding = sizeof(ulong);

    /// <summary>The overhead of the block object, its array's header, and its slot in the list.</summary>
    private const int ObjectBytes = 80;

    private byte[] _packed = [];
    private int _hashBytes;
    private int _uidBytes;

    /// <param name="places">The places, sorted.</param>
    public PlaceBlock(ReadOnlySpan<ObjectPlace> places) => Pack(places, places.Length);

    public int Count { get; private set; }

    /// <summary>
    /// The first place when it was last packed: hashes count from this one's, and a search for the block need not look into the array.
    /// </summary>
    public ObjectPlace Start { get; private set; }

    /// <summary>The memory use, including object overhead.</summary>
    public int MemoryBytes => _packed.Length + ObjectBytes;

    private int EntryBytes => _hashBytes + _uidBytes;

    public ObjectPlace this[int index]
    {
        get
        {
            ReadOnlySpan<byte> entry = _packed.AsSpan(index * EntryBytes);
            ulong hash = BinaryPrimitives.ReadUInt64LittleEndian(entry) & MaskOf(_hashBytes);
            ulong uid = BinaryPrimitives.ReadUInt64LittleEndian(entry[_hashBytes..]) & MaskOf(_uidBytes);
            return new ObjectPlace(Start.SortHash + (uint)hash, uid);
        }
    }

    /// <summary>The index of the first place at or after this one.</summary>
    public int FirstFrom(ObjectPlace from)
    {
        int low = 0;
        int high = Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if (this[middle].CompareTo(from) < 0)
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

    /// <summary>Adds a place. It must not be there yet, and the block must have room.</summary>
    public void Add(ObjectPlace place)
    {
        int at = FirstFrom(place);
        bool fits = place.SortHash >= Start.SortHash && BytesFor(place.SortHash - Start.SortHash) <= _hashBytes
            && BytesFor(place.Uid) <= _uidBytes;
        if (!fits || (Count + 1) * EntryBytes + Padding > _packed.Length)
        {
            Span<ObjectPlace> places = stackalloc ObjectPlace[Count + 1];
            Unpack(places[..at], 0);
            places[at] = place;
            Unpack(places[(at + 1)..], at);
            Pack(places, Math.Min(places.Length + Growth, CountMax));
            return;
        }

        int from = at * EntryBytes;
        _packed.AsSpan(from, (Count - at) * EntryBytes).CopyTo(_packed.AsSpan(from + EntryBytes));
        Count++;
        Write(at, place);
    }

    /// <summary>Removes a place that is there.</summary>
    public void Remove(ObjectPlace place)
    {
        int at = FirstFrom(place);
        Invariant.Require(at < Count && this[at] == place, "a place that is to be removed is not there");
        Count--;
        int from = at * EntryBytes;
        _packed.AsSpan(from + EntryBytes, (Count - at) * EntryBytes).CopyTo(_packed.AsSpan(from));
    }

    /// <summary>Keeps the first half, in no more memory than it needs.</summary>
    /// <returns>A new block with the other half.</returns>
    public PlaceBlock Split()
    {
        Span<ObjectPlace> places = stackalloc ObjectPlace[Count];
        Unpack(places, 0);
        int keep = Count / 2;
        Pack(places[..keep], keep);
        return new PlaceBlock(places[keep..]);
    }

    private static int BytesFor(ulong value) => (BitOperations.Log2(value | 1) >> 3) + 1;

    private static ulong MaskOf(int bytes) => ulong.MaxValue >> (64 - 8 * bytes);

    private void Unpack(Span<ObjectPlace> places, int from)
    {
        for (int i = 0; i < places.Length; i++)
        {
            places[i] = this[from + i];
        }
    }

    private void Pack(ReadOnlySpan<ObjectPlace> places, int capacity)
    {
        ulong uidMax = 0;
        foreach (ObjectPlace place in places)
        {
            uidMax = Math.Max(uidMax, place.Uid);
        }

        Start = places[0];
        _hashBytes = BytesFor(places[^1].SortHash - Start.SortHash);
        _uidBytes = BytesFor(uidMax);
        _packed = GC.AllocateUninitializedArray<byte>(capacity * EntryBytes + Padding);
        Count = places.Length;
        for (int i = 0; i < places.Length; i++)
        {
            Write(i, places[i]);
        }
    }

    private void Write(int index, ObjectPlace place)
    {
        Span<byte> entry = _packed.AsSpan(index * EntryBytes);
        Put(entry[.._hashBytes], place.SortHash - Start.SortHash);
        Put(entry.Slice(_hashBytes, _uidBytes), place.Uid);
    }

    private static void Put(Span<byte> bytes, ulong value) =>
        MemoryMarshal.AsBytes(new ReadOnlySpan<ulong>(in value))[..bytes.Length].CopyTo(bytes);
}
