using System.Buffers.Binary;
using Cairn.Objects.Binary;

namespace Cairn.Store.Index;

/// <summary>
/// The sorted entries of one block of a table: the count (u16), the length (u16) and bytes of the prefix that all keys
/// share, the offset (u16) of each entry, and the entries. An entry is the rest of its key, with a length, and its
/// value, with its length plus one, or 0 for a tombstone.
/// </summary>
internal readonly ref struct IndexBlock
{
    public const int HeaderBytes = 4;

    private readonly ReadOnlySpan<byte> _offsets;
    private readonly ReadOnlySpan<byte> _entries;

    public IndexBlock(ReadOnlySpan<byte> payload)
    {
        Count = BinaryPrimitives.ReadUInt16LittleEndian(payload);
        Prefix = payload.Slice(HeaderBytes, BinaryPrimitives.ReadUInt16LittleEndian(payload[2..]));
        _offsets = payload.Slice(HeaderBytes + Prefix.Length, Count * sizeof(ushort));
        _entries = payload[(HeaderBytes + Prefix.Length + _offsets.Length)..];
    }

    public int Count { get; }

    public ReadOnlySpan<byte> Prefix { get; }

    /// <summary>
    /// Returns the index of the first entry at or after the key, which is <see cref="Count"/> if there is none.
    /// </summary>
    public int Seek(ReadOnlySpan<byte> key, out bool isExact)
    {
        isExact = false;
        if (!key.StartsWith(Prefix))
        {
            return key.SequenceCompareTo(Prefix) < 0 ? 0 : Count;
        }

        key = key[Prefix.Length..];
        (int low, int high) = (0, Count);
        while (low < high)
        {
            int middle = (low + high) / 2;
            int order = new ByteReader(GetEntry(middle)).ReadBytes().SequenceCompareTo(key);
            isExact |= order == 0;
            (low, high) = order < 0 ? (middle + 1, high) : (low, middle);
        }

        return low;
    }

    /// <param name="suffix">The key without <see cref="Prefix"/>.</param>
    /// <returns>False if the entry is a tombstone.</returns>
    public bool Read(int index, out ReadOnlySpan<byte> suffix, out ReadOnlySpan<byte> value)
    {
        ReadOnlySpan<byte> entry = GetEntry(index);
        var reader = new ByteReader(entry);
        suffix = reader.ReadBytes();
        int length = reader.ReadCount(int.MaxValue);
        value = length == 0 ? default : entry.Slice(entry.Length - reader.Remaining, length - 1);
        return length > 0;
    }

    private ReadOnlySpan<byte> GetEntry(int index) =>
        _entries[BinaryPrimitives.ReadUInt16LittleEndian(_offsets[(index * sizeof(ushort))..])..];
}
