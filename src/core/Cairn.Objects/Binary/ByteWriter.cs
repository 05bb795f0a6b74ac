using System.Buffers;
using System.Buffers.Binary;
using System.Text;

namespace Cairn.Objects.Binary;

/// <summary>
/// Writes the primitives of Cairn's own binary formats: little-endian numbers, LEB128 varints, length-prefixed bytes
/// and UTF-8.
/// </summary>
public readonly ref struct ByteWriter(IBufferWriter<byte> output)
{
    private const int MaxVarIntBytes = 10;

    private static readonly UTF8Encoding StrictUtf8 = new(
        encoderShouldEmitUTF8Identifier: false,
        throwOnInvalidBytes: true
    );

    public void WriteByte(byte value)
    {
        output.GetSpan(1)[0] = value;
        output.Advance(1);
    }

    public void WriteUInt32(uint value)
    {
        BinaryPrimitives.WriteUInt32LittleEndian(output.GetSpan(4), value);
        output.Advance(4);
    }

    public void WriteUInt64(ulong value)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(output.GetSpan(8), value);
        output.Advance(8);
    }

    /// <summary>
    /// Writes a LEB128 varint. Each byte holds seven bits, lowest first, and its high bit is set if another byte
    /// follows.
    /// </summary>
    public void WriteVarUInt(ulong value)
    {
        Span<byte> span = output.GetSpan(MaxVarIntBytes);
        int index = 0;
        while (value >= 0x80)
        {
            span[index] = (byte)(value | 0x80);
            index++;
            value >>= 7;
        }

        span[index] = (byte)value;
        output.Advance(index + 1);
    }

    /// <summary>Writes a zigzag-encoded varint, so that small negative numbers stay short.</summary>
    public void WriteVarInt(long value) => WriteVarUInt((ulong)((value << 1) ^ (value >> 63)));

    public void WriteBytes(ReadOnlySpan<byte> value)
    {
        WriteVarUInt((ulong)value.Length);
        output.Write(value);
    }

    public void WriteOmapKey(string key)
    {
        if (OmapKeyEncoding.IsBinary(key))
        {
            WriteBytes(OmapKeyEncoding.GetBytes(key));
        }
        else
        {
            WriteString(key);
        }
    }

    /// <exception cref="EncoderFallbackException">
    /// The string contains a lone surrogate and cannot be encoded as UTF-8.
    /// </exception>
    public void WriteString(string value)
    {
        int length = StrictUtf8.GetByteCount(value);
        WriteVarUInt((ulong)length);
        StrictUtf8.GetBytes(value, output.GetSpan(length));
        output.Advance(length);
    }
}
