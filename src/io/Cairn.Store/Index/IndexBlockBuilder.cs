using System.Buffers;
using System.Buffers.Binary;

namespace Cairn.Store.Index;

/// <summary>Collects entries, in key order, and encodes them as an <see cref="IndexBlock"/>.</summary>
internal sealed class IndexBlockBuilder
{
    /// <summary>The value length of a tombstone. Lengths are encoded with one added, which turns it into 0.</summary>
    private const int TombstoneLength = -1;

    /// <summary>The complete key and the value of each entry, one after the other.</summary>
    private readonly ArrayBufferWriter<byte> _bytes = new(2 * BlockFrame.PayloadBytes);
    private readonly List<EntryLengths> _entries = [];

    /// <summary>The length of the prefix that all keys share.</summary>
    private int _prefixLength;
    private int _lastKeyAt;

    /// <summary>The size of the entries and their offsets without prefix compression.</summary>
    private int _entryBytes;

    public int Count => _entries.Count;

    public ReadOnlySpan<byte> FirstKey => _bytes.WrittenSpan[.._entries[0].KeyLength];

    public ReadOnlySpan<byte> LastKey => _bytes.WrittenSpan.Slice(_lastKeyAt, _entries[^1].KeyLength);

    /// <summary>An upper bound on the encoded size.</summary>
    public int MaxBytes => IndexBlock.HeaderBytes + _entryBytes - ((Count - 1) * _prefixLength);

    /// <summary>Whether the block would still fit into one page with this entry.</summary>
    public bool Fits(ReadOnlySpan<byte> key, int valueLength)
    {
        int uncompressedBytes = IndexBlock.HeaderBytes + _entryBytes + GetEntryBytes(key.Length, valueLength);

        // The prefix is stored once, so it is saved for each entry but one.
        int savedBytes = Count * GetPrefixLength(key);
        return uncompressedBytes - savedBytes <= BlockFrame.PayloadBytes;
    }

    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isTombstone)
    {
        _prefixLength = GetPrefixLength(key);
        _lastKeyAt = _bytes.WrittenCount;

        Span<byte> target = _bytes.GetSpan(key.Length + value.Length);
        key.CopyTo(target);
        value.CopyTo(target[key.Length..]);
        _bytes.Advance(key.Length + value.Length);

        _entries.Add(new EntryLengths(key.Length, isTombstone ? TombstoneLength : value.Length));
        _entryBytes += GetEntryBytes(key.Length, value.Length);
    }

    /// <summary>Encodes the block, and starts a new one.</summary>
    /// <returns>The number of bytes written.</returns>
    public int Finish(Span<byte> payload)
    {
        // The header is followed by the shared prefix, which is taken from the first key.
        BinaryPrimitives.WriteUInt16LittleEndian(payload, (ushort)Count);
        BinaryPrimitives.WriteUInt16LittleEndian(payload[sizeof(ushort)..], (ushort)_prefixLength);
        _bytes.WrittenSpan[.._prefixLength].CopyTo(payload[IndexBlock.HeaderBytes..]);

        int end = WriteOffsetsAndEntries(payload, offsetsStart: IndexBlock.HeaderBytes + _prefixLength);

        _bytes.ResetWrittenCount();
        _entries.Clear();
        _entryBytes = 0;
        return end;
    }

    /// <summary>Fills the table of offsets and the entries that follow it, side by side.</summary>
    /// <returns>The position after the last entry.</returns>
    private int WriteOffsetsAndEntries(Span<byte> payload, int offsetsStart)
    {
        int entriesStart = offsetsStart + (Count * sizeof(ushort));
        int tablePosition = offsetsStart;
        int entryPosition = entriesStart;

        // The buffer holds each full key followed by its value. An entry omits the prefix that all keys share, and
        // stores the rest of the key and the value, each after its length.
        ReadOnlySpan<byte> keysAndValues = _bytes.WrittenSpan;
        foreach ((int keyLength, int valueLength) in _entries)
        {
            ushort entryOffset = checked((ushort)(entryPosition - entriesStart));
            BinaryPrimitives.WriteUInt16LittleEndian(payload[tablePosition..], entryOffset);
            tablePosition += sizeof(ushort);

            // A tombstone has a length of -1 and no bytes. Value lengths are stored with one added, so it becomes 0.
            ReadOnlySpan<byte> suffix = keysAndValues[_prefixLength..keyLength];
            ReadOnlySpan<byte> value = keysAndValues.Slice(keyLength, Math.Max(valueLength, 0));
            entryPosition = WriteField(payload, entryPosition, varint: suffix.Length, suffix);
            entryPosition = WriteField(payload, entryPosition, varint: valueLength + 1, value);
            keysAndValues = keysAndValues[(keyLength + value.Length)..];
        }

        return entryPosition;
    }

    private static int GetEntryBytes(int keyLength, int valueLength) =>
        sizeof(ushort) + GetVarintBytes(keyLength) + keyLength + GetVarintBytes(valueLength + 1) + valueLength;

    private static int GetVarintBytes(int value) => (int.Log2(value) / 7) + 1;

    /// <summary>Writes a varint and the bytes that follow it.</summary>
    /// <returns>The offset after them.</returns>
    private static int WriteField(Span<byte> payload, int at, int varint, ReadOnlySpan<byte> bytes)
    {
        while (varint >= 0x80)
        {
            payload[at] = (byte)(varint | 0x80);
            at++;
            varint >>= 7;
        }

        payload[at] = (byte)varint;
        at++;

        bytes.CopyTo(payload[at..]);
        return at + bytes.Length;
    }

    /// <summary>Returns the length of the prefix that all keys would share if this one were added.</summary>
    private int GetPrefixLength(ReadOnlySpan<byte> key) =>
        Count == 0 ? key.Length : key.CommonPrefixLength(_bytes.WrittenSpan[.._prefixLength]);

    private readonly record struct EntryLengths(int KeyLength, int ValueLength);
}
