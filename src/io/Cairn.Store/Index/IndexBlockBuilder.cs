using System.Buffers;
using System.Buffers.Binary;

namespace Cairn.Store.Index;

/// <summary>Collects entries, in key order, and encodes them as an <see cref="IndexBlock"/>.</summary>
internal sealed class IndexBlockBuilder
{
    private readonly ArrayBufferWriter<byte> _bytes = new(2 * BlockFrame.PayloadBytes);
    private readonly List<(int KeyLength, int ValueLength)> _entries = [];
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
    public bool Fits(ReadOnlySpan<byte> key, int valueLength) =>
        IndexBlock.HeaderBytes + _entryBytes + GetEntryBytes(key.Length, valueLength) - (Count * GetPrefixLength(key))
        <= BlockFrame.PayloadBytes;

    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isTombstone)
    {
        (_prefixLength, _lastKeyAt) = (GetPrefixLength(key), _bytes.WrittenCount);
        Span<byte> target = _bytes.GetSpan(key.Length + value.Length);
        key.CopyTo(target);
        value.CopyTo(target[key.Length..]);
        _bytes.Advance(key.Length + value.Length);
        _entries.Add((key.Length, isTombstone ? -1 : value.Length));
        _entryBytes += GetEntryBytes(key.Length, value.Length);
    }

    /// <summary>Encodes the block, and starts a new one.</summary>
    /// <returns>The number of bytes written.</returns>
    public int Finish(Span<byte> payload)
    {
        ReadOnlySpan<byte> source = _bytes.WrittenSpan;
        BinaryPrimitives.WriteUInt16LittleEndian(payload, (ushort)Count);
        BinaryPrimitives.WriteUInt16LittleEndian(payload[2..], (ushort)_prefixLength);
        source[.._prefixLength].CopyTo(payload[IndexBlock.HeaderBytes..]);
        int offsets = IndexBlock.HeaderBytes + _prefixLength;
        int start = offsets + (Count * sizeof(ushort));
        int at = start;
        foreach ((int keyLength, int valueLength) in _entries)
        {
            BinaryPrimitives.WriteUInt16LittleEndian(payload[offsets..], checked((ushort)(at - start)));
            offsets += sizeof(ushort);
            at = Write(payload, at, keyLength - _prefixLength, source[_prefixLength..keyLength]);
            at = Write(payload, at, valueLength + 1, source.Slice(keyLength, Math.Max(valueLength, 0)));
            source = source[(keyLength + Math.Max(valueLength, 0))..];
        }

        _bytes.ResetWrittenCount();
        _entries.Clear();
        _entryBytes = 0;
        return at;
    }

    private static int GetEntryBytes(int keyLength, int valueLength) =>
        sizeof(ushort) + GetVarintBytes(keyLength) + keyLength + GetVarintBytes(valueLength + 1) + valueLength;

    private static int GetVarintBytes(int value) => (int.Log2(value) / 7) + 1;

    private static int Write(Span<byte> payload, int at, int varint, ReadOnlySpan<byte> bytes)
    {
        for (; varint >= 0x80; varint >>= 7)
        {
            payload[at++] = (byte)(varint | 0x80);
        }

        payload[at++] = (byte)varint;
        bytes.CopyTo(payload[at..]);
        return at + bytes.Length;
    }

    private int GetPrefixLength(ReadOnlySpan<byte> key) =>
        Count == 0 ? key.Length : key.CommonPrefixLength(_bytes.WrittenSpan[.._prefixLength]);
}
