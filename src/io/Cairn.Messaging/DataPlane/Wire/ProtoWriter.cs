using System.Buffers.Binary;
using System.Numerics;
using System.Text;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// Writes protobuf messages into a single growable array that is reused for each message. The generated classes would
/// allocate a tree of objects per operation, whereas this writes the core records directly. Tests verify that it is
/// compatible with the generated classes.
/// </summary>
internal sealed class ProtoWriter
{
    private const int VarintType = 0;
    private const int Fixed64Type = 1;
    private const int BytesType = 2;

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
        BinaryPrimitives.WriteUInt64LittleEndian(Reserve(8), value);
        Length += 8;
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
        Length += Encoding.UTF8.GetBytes(value, Reserve(byteCount));
    }

    /// <summary>Writes omap keys or other names. If any is not UTF-8, all go into the other field.</summary>
    public void WriteKeys(int field, int binaryField, IEnumerable<string> keys)
    {
        bool isBinary = keys.Any(OmapKeyEncoding.IsBinary);
        foreach (string key in keys)
        {
            int mark = BeginMessage(isBinary ? binaryField : field);
            Length += OmapKeyEncoding.GetBytes(key, Reserve(3 * key.Length));
            EndMessage(mark);
        }
    }

    /// <summary>Opens a nested message; <see cref="EndMessage"/> closes it.</summary>
    public int BeginMessage(int field)
    {
        WriteTag(field, BytesType);
        Reserve(1);
        return Length++;
    }

    /// <summary>
    /// Closes the message that <see cref="BeginMessage"/> opened. One byte was reserved for the length; if it needs
    /// more, the contents are moved.
    /// </summary>
    public void EndMessage(int mark)
    {
        int byteCount = Length - mark - 1;
        int extra = GetVarintSize((ulong)byteCount) - 1;
        if (extra > 0)
        {
            Reserve(extra);
            _buffer.AsSpan(mark + 1, byteCount).CopyTo(_buffer.AsSpan(mark + 1 + extra));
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
            WriteTag(field, 2);
            WriteRawVarint((ulong)value.Length);
            WriteRawBytes(value);
        }
    }

    /// <summary>Appends fields that are already encoded.</summary>
    public void WriteRawBytes(ReadOnlySpan<byte> encoded)
    {
        encoded.CopyTo(Reserve(encoded.Length));
        Length += encoded.Length;
    }

    private void WriteTag(int field, int type) => WriteRawVarint(((ulong)field << 3) | (uint)type);

    private void WriteRawVarint(ulong value)
    {
        Span<byte> span = Reserve(10);
        int i = 0;
        while (value >= 0x80)
        {
            span[i++] = (byte)(value | 0x80);
            value >>= 7;
        }

        span[i++] = (byte)value;
        Length += i;
    }

    private static int GetVarintSize(ulong value) => ((BitOperations.Log2(value | 1) * 9) + 73) >> 6;

    private Span<byte> Reserve(int byteCount)
    {
        if (_buffer.Length - Length < byteCount)
        {
            Array.Resize(ref _buffer, Math.Max(_buffer.Length * 2, Length + byteCount));
        }

        return _buffer.AsSpan(Length);
    }
}
