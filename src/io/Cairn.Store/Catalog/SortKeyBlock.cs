using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.InteropServices;
using Cairn.Common;

namespace Cairn.Store.Catalog;

/// <summary>
/// A few hundred sort keys, sorted and packed at a fixed width. Each key is stored as the offset of its hash from the first key's, followed
/// by its onode ID.
/// </summary>
internal sealed class SortKeyBlock
{
    public const int MaxCount = 256;

    /// <summary>The array grows by this many keys at a time.</summary>
    private const int Growth = 24;

    /// <summary>Values are read eight bytes at a time.</summary>
    private const int Padding = sizeof(ulong);

    /// <summary>The overhead of the block object, its array's header, and its slot in the list.</summary>
    private const int ObjectBytes = 80;

    private byte[] _packed = [];
    private int _hashBytes;
    private int _uidBytes;

    /// <param name="keys">The keys, sorted.</param>
    public SortKeyBlock(ReadOnlySpan<ObjectSortKey> keys) => Pack(keys, keys.Length);

    public int Count { get; private set; }

    /// <summary>
    /// The first key at the time the block was last packed. Hashes are relative to it, and a search for the block does not have to read the
    /// array.
    /// </summary>
    public ObjectSortKey Start { get; private set; }

    /// <summary>The memory use, including object overhead.</summary>
    public int MemoryBytes => _packed.Length + ObjectBytes;

    private int EntryBytes => _hashBytes + _uidBytes;

    public ObjectSortKey this[int index]
    {
        get
        {
            ReadOnlySpan<byte> entry = _packed.AsSpan(index * EntryBytes);
            ulong hash = BinaryPrimitives.ReadUInt64LittleEndian(entry) & GetMask(_hashBytes);
            ulong uid = BinaryPrimitives.ReadUInt64LittleEndian(entry[_hashBytes..]) & GetMask(_uidBytes);
            return new ObjectSortKey(Start.SortHash + (uint)hash, uid);
        }
    }

    /// <summary>Returns the index of the first key at or after the given one.</summary>
    public int FindLowerBound(ObjectSortKey from)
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

    /// <summary>Adds a key. The key must not be present, and the block must not be full.</summary>
    public void Add(ObjectSortKey key)
    {
        int at = FindLowerBound(key);
        bool fits = key.SortHash >= Start.SortHash && GetByteCount(key.SortHash - Start.SortHash) <= _hashBytes
            && GetByteCount(key.Uid) <= _uidBytes;
        if (!fits || (Count + 1) * EntryBytes + Padding > _packed.Length)
        {
            Span<ObjectSortKey> keys = stackalloc ObjectSortKey[Count + 1];
            Unpack(keys[..at], 0);
            keys[at] = key;
            Unpack(keys[(at + 1)..], at);
            Pack(keys, Math.Min(keys.Length + Growth, MaxCount));
            return;
        }

        int from = at * EntryBytes;
        _packed.AsSpan(from, (Count - at) * EntryBytes).CopyTo(_packed.AsSpan(from + EntryBytes));
        Count++;
        Write(at, key);
    }

    /// <summary>Removes a key, which must be present.</summary>
    public void Remove(ObjectSortKey key)
    {
        int at = FindLowerBound(key);
        Invariant.Require(at < Count && this[at] == key, "the sort key to remove is not in the block");
        Count--;
        int from = at * EntryBytes;
        _packed.AsSpan(from + EntryBytes, (Count - at) * EntryBytes).CopyTo(_packed.AsSpan(from));
    }

    /// <summary>Splits the block, keeping the first half in an array of the exact size.</summary>
    /// <returns>A new block with the second half.</returns>
    public SortKeyBlock Split()
    {
        Span<ObjectSortKey> keys = stackalloc ObjectSortKey[Count];
        Unpack(keys, 0);
        int keep = Count / 2;
        Pack(keys[..keep], keep);
        return new SortKeyBlock(keys[keep..]);
    }

    private static int GetByteCount(ulong value) => (BitOperations.Log2(value | 1) >> 3) + 1;

    private static ulong GetMask(int bytes) => ulong.MaxValue >> (64 - 8 * bytes);

    private void Unpack(Span<ObjectSortKey> keys, int from)
    {
        for (int i = 0; i < keys.Length; i++)
        {
            keys[i] = this[from + i];
        }
    }

    private void Pack(ReadOnlySpan<ObjectSortKey> keys, int capacity)
    {
        ulong uidMax = 0;
        foreach (ObjectSortKey key in keys)
        {
            uidMax = Math.Max(uidMax, key.Uid);
        }

        Start = keys[0];
        _hashBytes = GetByteCount(keys[^1].SortHash - Start.SortHash);
        _uidBytes = GetByteCount(uidMax);
        _packed = GC.AllocateUninitializedArray<byte>(capacity * EntryBytes + Padding);
        Count = keys.Length;
        for (int i = 0; i < keys.Length; i++)
        {
            Write(i, keys[i]);
        }
    }

    private void Write(int index, ObjectSortKey key)
    {
        Span<byte> entry = _packed.AsSpan(index * EntryBytes);
        WritePackedValue(entry[.._hashBytes], key.SortHash - Start.SortHash);
        WritePackedValue(entry.Slice(_hashBytes, _uidBytes), key.Uid);
    }

    private static void WritePackedValue(Span<byte> bytes, ulong value) =>
        MemoryMarshal.AsBytes(new ReadOnlySpan<ulong>(in value))[..bytes.Length].CopyTo(bytes);
}
