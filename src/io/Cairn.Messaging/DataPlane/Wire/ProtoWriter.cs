using System.Buffers.Binary;
using System.Numerics;
using System.Text;
using Cairn.Objects;
using static Cairn.Messaging.DataPlane.Wire.ProtoEncoding;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// Writes protobuf messages into a single growable array that is reused for each message. The generated classes would
/// allocate a tree of objects per operation, whereas this writes the core records directly. Tests verify that it is
/// compatible with the generated classes.
/// </summary>
internal sealed class ProtoWriter
{
    private const int MaxUtf8BytesPerChar = 3;

    /// <summary>Large enough for most messages with names of typical length.</summary>
    private const int InitialBytes = 512;
    private const int MaxRetainedBytes = 64 << 10;

    private byte[] _buffer = new byte[InitialBytes];

    public int Length { get; private set; }

    public ReadOnlySpan<byte> Written => _buffer.AsSpan(0, Length);

    public void Clear() => Length = 0;

    /// <summary>
    /// Drops a buffer that has grown large. Long names and listings are rare, so it is not worth keeping.
    /// </summary>
    public void TrimExcess()
    {
        if (_buffer.Length > MaxRetainedBytes)
        {
            _buffer = new byte[InitialBytes];
            Length = 0;
        }
    }

    /// <summary>Writes an integer or enum field. Zero is the default and is omitted.</summary>
    public void WriteVarint(int field, ulong value)
    {
        if (value != 0)
        {
            WriteTag(field, VarintType);
            WriteRawVarint(value);
        }
    }

    public void WriteBool(int field, bool value) => WriteVarint(field, value ? 1UL : 0);

    public void WriteFixed64(int field, ulong value)
    {
        if (value != 0)
        {
            WriteFixed64WithPresence(field, value);
        }
    }

    /// <summary>Like <see cref="WriteFixed64"/>, but for a field with explicit presence.</summary>
    public void WriteFixed64WithPresence(int field, ulong value)
    {
        WriteTag(field, Fixed64Type);
        Span<byte> destination = Reserve(sizeof(ulong));
        BinaryPrimitives.WriteUInt64LittleEndian(destination, value);
        Length += sizeof(ulong);
    }

    public void WriteString(int field, string value)
    {
        if (value.Length > 0)
        {
            WriteStringWithPresence(field, value);
        }
    }

    /// <summary>
    /// Like <see cref="WriteString"/>, but for a field with explicit presence or an element of a repeated field.
    /// </summary>
    public void WriteStringWithPresence(int field, string value)
    {
        WriteTag(field, BytesType);
        int byteCount = Encoding.UTF8.GetByteCount(value);
        WriteRawVarint((ulong)byteCount);
        Span<byte> destination = Reserve(byteCount);
        Length += Encoding.UTF8.GetBytes(value, destination);
    }

    /// <summary>
    /// Writes omap keys or other names. If any of them is not UTF-8, all are written to <paramref name="binaryField"/>.
    /// </summary>
    public void WriteKeys(int field, int binaryField, IEnumerable<string> keys)
    {
        bool isBinary = keys.Any(OmapKeyEncoding.IsBinary);
        foreach (string key in keys)
        {
            int mark = BeginMessage(isBinary ? binaryField : field);
            Span<byte> destination = Reserve(MaxUtf8BytesPerChar * key.Length);
            Length += OmapKeyEncoding.GetBytes(key, destination);
            EndMessage(mark);
        }
    }

    /// <summary>Opens a nested message; <see cref="EndMessage"/> closes it.</summary>
    /// <returns>The mark to pass to <see cref="EndMessage"/>, which is the offset of the message's length.</returns>
    public int BeginMessage(int field)
    {
        WriteTag(field, BytesType);
        Reserve(1);
        int mark = Length;
        Length++;
        return mark;
    }

    /// <summary>
    /// Closes the message that <see cref="BeginMessage"/> opened. One byte was reserved for the length; if it needs
    /// more, the contents are moved.
    /// </summary>
    public void EndMessage(int mark)
    {
        int contentStart = mark + 1;
        int byteCount = Length - contentStart;
        int extraLengthBytes = GetVarintSize((ulong)byteCount) - 1;
        if (extraLengthBytes > 0)
        {
            Reserve(extraLengthBytes);
            Span<byte> content = _buffer.AsSpan(contentStart, byteCount);
            content.CopyTo(_buffer.AsSpan(contentStart + extraLengthBytes));
        }

        Length = mark;
        WriteRawVarint((ulong)byteCount);
        Length += byteCount;
    }

    /// <summary>
    /// Writes an element of a packed repeated field, between <see cref="BeginMessage"/> and <see cref="EndMessage"/>.
    /// </summary>
    public void WritePackedElement(ulong value) => WriteRawVarint(value);

    public void WriteBytes(int field, ReadOnlySpan<byte> value)
    {
        if (!value.IsEmpty)
        {
            WriteTag(field, BytesType);
            WriteRawVarint((ulong)value.Length);
            WriteRawBytes(value);
        }
    }

    /// <summary>Appends fields that are already encoded.</summary>
    public void WriteRawBytes(ReadOnlySpan<byte> encoded)
    {
        Span<byte> destination = Reserve(encoded.Length);
        encoded.CopyTo(destination);
        Length += encoded.Length;
    }

    private void WriteTag(int field, int type) => WriteRawVarint(((ulong)field << WireTypeBits) | (uint)type);

    private void WriteRawVarint(ulong value)
    {
        Span<byte> destination = Reserve(MaxVarintBytes);
        int i = 0;
        while (value >= VarintContinuationBit)
        {
            destination[i] = (byte)(value | VarintContinuationBit);
            value >>= VarintBitsPerByte;
            i++;
        }

        destination[i] = (byte)value;
        Length += i + 1;
    }

    private static int GetVarintSize(ulong value) => (BitOperations.Log2(value | 1) / VarintBitsPerByte) + 1;

    /// <summary>
    /// Returns free space of at least this size. The caller adds what it writes to <see cref="Length"/>.
    /// </summary>
    private Span<byte> Reserve(int byteCount)
    {
        if (_buffer.Length - Length < byteCount)
        {
            Array.Resize(ref _buffer, Math.Max(_buffer.Length * 2, Length + byteCount));
        }

        return _buffer.AsSpan(Length);
    }
}
