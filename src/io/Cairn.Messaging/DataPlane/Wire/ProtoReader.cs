using System.Buffers.Binary;
using System.Text;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// Reads the fields of one protobuf message. Malformed input causes a <see cref="FrameFormatException"/>.
/// </summary>
internal ref struct ProtoReader(ReadOnlySpan<byte> bytes)
{
    private static readonly UTF8Encoding StrictUtf8 = new(false, throwOnInvalidBytes: true);

    private ReadOnlySpan<byte> _rest = bytes;
    private int _wireType;

    public int Field { get; private set; }

    public bool IsAtEnd => _rest.IsEmpty;

    /// <summary>Advances to the next field. Returns false at the end of the message.</summary>
    public bool MoveNext()
    {
        if (_rest.IsEmpty)
        {
            return false;
        }

        ulong tag = ReadRawVarint();
        _wireType = (int)(tag & 7);
        if (tag >> 3 is 0 or > 0x1fffffff)
        {
            throw new FrameFormatException("a field number in the header is out of range");
        }

        Field = (int)(tag >> 3);
        return true;
    }

    public ulong ReadVarint()
    {
        ExpectWireType(0);
        return ReadRawVarint();
    }

    /// <summary>Reads an integer encoded as either a varint or a fixed64.</summary>
    public ulong ReadNumber() => _wireType == 1 ? ReadFixed64() : ReadVarint();

    public uint ReadUInt32() => (uint)ReadVarint();

    /// <summary>Reads a length or count and checks that it does not exceed <paramref name="max"/>.</summary>
    public int ReadBoundedInt32(int max = int.MaxValue)
    {
        ulong value = ReadVarint();
        return value <= (ulong)max
            ? (int)value
            : throw new FrameFormatException($"value {value} in the frame header exceeds the maximum of {max}");
    }

    public ulong ReadFixed64()
    {
        ExpectWireType(1);
        return BinaryPrimitives.ReadUInt64LittleEndian(Take(8));
    }

    public ReadOnlySpan<byte> ReadBytes()
    {
        ExpectWireType(2);
        ulong length = ReadRawVarint();
        return length <= (ulong)_rest.Length
            ? Take((int)length)
            : throw new FrameFormatException("truncated field in the header");
    }

    public string ReadString()
    {
        ReadOnlySpan<byte> utf8 = ReadBytes();
        try
        {
            return utf8.IsEmpty ? "" : StrictUtf8.GetString(utf8);
        }
        catch (DecoderFallbackException e)
        {
            throw new FrameFormatException("a string in the header is not valid UTF-8", e);
        }
    }

    /// <summary>Reads a repeated integer field, packed or not, into <paramref name="values"/>.</summary>
    public void ReadRepeated(List<int> values)
    {
        if (_wireType == 0)
        {
            values.Add(ReadBoundedInt32());
            return;
        }

        ProtoReader packed = new(ReadBytes());
        while (!packed.IsAtEnd)
        {
            ulong value = packed.ReadRawVarint();
            values.Add(
                value <= int.MaxValue
                    ? (int)value
                    : throw new FrameFormatException("a length in the header is out of range")
            );
        }
    }

    /// <summary>Skips a field that this version does not recognize.</summary>
    public void Skip()
    {
        switch (_wireType)
        {
            case 0:
                ReadRawVarint();
                break;
            case 1:
                Take(8);
                break;
            case 2:
                ReadBytes();
                break;
            case 5:
                Take(4);
                break;
            default:
                throw new FrameFormatException($"a header field has unknown wire type {_wireType}");
        }
    }

    private void ExpectWireType(int wireType)
    {
        if (_wireType != wireType)
        {
            throw new FrameFormatException(
                $"field {Field} of the header has wire type {_wireType}, expected {wireType}"
            );
        }
    }

    private ulong ReadRawVarint()
    {
        ulong value = 0;
        for (int i = 0; i < 10 && i < _rest.Length; i++)
        {
            value |= (ulong)(_rest[i] & 0x7f) << (7 * i);
            if (_rest[i] < 0x80)
            {
                _rest = _rest[(i + 1)..];
                return value;
            }
        }

        throw new FrameFormatException("unterminated varint in the header");
    }

    private ReadOnlySpan<byte> Take(int length)
    {
        if (length > _rest.Length)
        {
            throw new FrameFormatException("truncated field in the header");
        }

        ReadOnlySpan<byte> taken = _rest[..length];
        _rest = _rest[length..];
        return taken;
    }
}
