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
        int prefixLength = BinaryPrimitives.ReadUInt16LittleEndian(payload[sizeof(ushort)..]);
        Prefix = payload.Slice(HeaderBytes, prefixLength);

        int offsetsStart = HeaderBytes + prefixLength;
        _offsets = payload.Slice(offsetsStart, Count * sizeof(ushort));
        _entries = payload[(offsetsStart + _offsets.Length)..];
    }

    public int Count { get; }

    public ReadOnlySpan<byte> Prefix { get; }

    /// <summary>
    /// Returns the index of the first entry at or after the key, which is <see cref="Count"/> if there is none.
    /// </summary>
    public int Seek(ReadOnlySpan<byte> key, out bool isExact)
    {
        isExact = false;

        // All entries share the prefix, so a key without it sorts before or after all of them.
        if (!key.StartsWith(Prefix))
        {
            return key.SequenceCompareTo(Prefix) < 0 ? 0 : Count;
        }

        // Entries store only what follows the prefix, so the binary search compares suffixes.
        ReadOnlySpan<byte> wantedSuffix = key[Prefix.Length..];
        int low = 0;
        int high = Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            ReadOnlySpan<byte> suffix = new ByteReader(GetEntry(middle)).ReadBytes();
            int order = suffix.SequenceCompareTo(wantedSuffix);
            if (order == 0)
            {
                isExact = true;
            }

            if (order < 0)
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

    /// <summary>Reads the entry at an index.</summary>
    /// <param name="suffix">The key without <see cref="Prefix"/>.</param>
    /// <returns>False if the entry is a tombstone.</returns>
    public bool Read(int index, out ReadOnlySpan<byte> suffix, out ReadOnlySpan<byte> value)
    {
        ReadOnlySpan<byte> entry = GetEntry(index);
        var reader = new ByteReader(entry);
        suffix = reader.ReadBytes();

        int lengthPlusOne = reader.ReadCount(int.MaxValue);
        if (lengthPlusOne == 0)
        {
            value = default;
            return false;
        }

        int valueStart = entry.Length - reader.Remaining;
        value = entry.Slice(valueStart, lengthPlusOne - 1);
        return true;
    }

    /// <summary>Returns the bytes from the start of an entry to the end of the block.</summary>
    private ReadOnlySpan<byte> GetEntry(int index)
    {
        int offset = BinaryPrimitives.ReadUInt16LittleEndian(_offsets[(index * sizeof(ushort))..]);
        return _entries[offset..];
    }
}
