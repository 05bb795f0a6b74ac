using System.Buffers.Binary;
using System.Text;

namespace Cairn.Objects.Binary;

/// <summary>Reads the encoding produced by <see cref="ByteWriter"/>, treating all input as untrusted.</summary>
/// <exception cref="MalformedDataException">Thrown by any method if the input is malformed.</exception>
public ref struct ByteReader(ReadOnlySpan<byte> data)
{
    private static readonly UTF8Encoding StrictUtf8 = new(
        encoderShouldEmitUTF8Identifier: false,
        throwOnInvalidBytes: true
    );

    private ReadOnlySpan<byte> _rest = data;

    public readonly int Remaining => _rest.Length;

    public byte ReadByte() => Consume(1)[0];

    public uint ReadUInt32() => BinaryPrimitives.ReadUInt32LittleEndian(Consume(4));

    public ulong ReadUInt64() => BinaryPrimitives.ReadUInt64LittleEndian(Consume(8));

    /// <summary>
    /// Reads a LEB128 varint. Each byte holds seven bits, lowest first, and its high bit is set if another byte
    /// follows.
    /// </summary>
    public ulong ReadVarUInt()
    {
        ulong value = 0;
        for (int shift = 0; shift < 64; shift += 7)
        {
            byte next = ReadByte();
            value |= (ulong)(next & 0x7f) << shift;
            bool hasMoreBytes = next >= 0x80;
            if (hasMoreBytes)
            {
                continue;
            }

            // Each number has exactly one valid encoding: no bits beyond 64, and no trailing zero byte.
            bool isTrailingZero = shift > 0 && next == 0;
            bool exceeds64Bits = shift == 63 && next > 1;
            if (isTrailingZero || exceeds64Bits)
            {
                throw new MalformedDataException("varint is not minimally encoded");
            }

            return value;
        }

        throw new MalformedDataException("varint is longer than 10 bytes");
    }

    /// <summary>Reads a zigzag-encoded varint, whose lowest bit is the sign.</summary>
    public long ReadVarInt()
    {
        ulong value = ReadVarUInt();
        return (long)(value >> 1) ^ -(long)(value & 1);
    }

    /// <summary>Reads a varint that must fit in 32 bits.</summary>
    public uint ReadVarUInt32()
    {
        ulong value = ReadVarUInt();
        if (value > uint.MaxValue)
        {
            throw new MalformedDataException($"{value} does not fit in 32 bits");
        }

        return (uint)value;
    }

    /// <summary>Reads a varint that must not exceed <paramref name="max"/>.</summary>
    public int ReadCount(int max)
    {
        ulong value = ReadVarUInt();
        if (value > (ulong)max)
        {
            throw new MalformedDataException($"count {value} exceeds the maximum of {max}");
        }

        return (int)value;
    }

    /// <summary>Reads a length-prefixed slice of the input. The slice is valid as long as the input is.</summary>
    public ReadOnlySpan<byte> ReadBytes()
    {
        ulong length = ReadVarUInt();
        if (length > (ulong)_rest.Length)
        {
            throw CreateTruncatedException();
        }

        return Consume((int)length);
    }

    public string ReadString()
    {
        try
        {
            return StrictUtf8.GetString(ReadBytes());
        }
        catch (DecoderFallbackException e)
        {
            throw new MalformedDataException("string is not valid UTF-8", e);
        }
    }

    public string ReadOmapKey() => OmapKeyEncoding.GetString(ReadBytes());

    public readonly void EnsureFullyConsumed()
    {
        if (_rest.Length != 0)
        {
            throw new MalformedDataException($"{_rest.Length} unexpected trailing byte(s)");
        }
    }

    private ReadOnlySpan<byte> Consume(int length)
    {
        if (length > _rest.Length)
        {
            throw CreateTruncatedException();
        }

        ReadOnlySpan<byte> taken = _rest[..length];
        _rest = _rest[length..];
        return taken;
    }

    private static MalformedDataException CreateTruncatedException() => new("unexpected end of data");
}
