using System.Buffers.Binary;
using System.Text;
using static Cairn.Messaging.DataPlane.Wire.ProtoEncoding;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// Reads the fields of one protobuf message. Malformed input causes a <see cref="FrameFormatException"/>.
/// </summary>
internal ref struct ProtoReader(ReadOnlySpan<byte> bytes)
{
    private static readonly UTF8Encoding StrictUtf8 = new(
        encoderShouldEmitUTF8Identifier: false,
        throwOnInvalidBytes: true
    );

    private ReadOnlySpan<byte> _rest = bytes;
    private int _wireType;

    /// <summary>The number of the current field.</summary>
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
        _wireType = (int)(tag & WireTypeMask);
        ulong fieldNumber = tag >> WireTypeBits;
        if (fieldNumber is 0 or > MaxFieldNumber)
        {
            throw new FrameFormatException("a field number in the header is out of range");
        }

        Field = (int)fieldNumber;
        return true;
    }

    public ulong ReadVarint()
    {
        ExpectWireType(VarintType);
        return ReadRawVarint();
    }

    /// <summary>Reads an integer encoded as either a varint or a fixed64.</summary>
    public ulong ReadNumber() => _wireType == Fixed64Type ? ReadFixed64() : ReadVarint();

    public uint ReadUInt32() => (uint)ReadVarint();

    /// <summary>Reads a length or count and checks that it does not exceed <paramref name="max"/>.</summary>
    public int ReadBoundedInt32(int max = int.MaxValue)
    {
        ulong value = ReadVarint();
        if (value > (ulong)max)
        {
            throw new FrameFormatException($"value {value} in the frame header exceeds the maximum of {max}");
        }

        return (int)value;
    }

    public ulong ReadFixed64()
    {
        ExpectWireType(Fixed64Type);
        return BinaryPrimitives.ReadUInt64LittleEndian(Take(sizeof(ulong)));
    }

    public ReadOnlySpan<byte> ReadBytes()
    {
        ExpectWireType(BytesType);
        ulong length = ReadRawVarint();
        if (length > (ulong)_rest.Length)
        {
            throw new FrameFormatException("truncated field in the header");
        }

        return Take((int)length);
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
        if (_wireType == VarintType)
        {
            values.Add(ReadBoundedInt32());
            return;
        }

        ProtoReader packed = new(ReadBytes());
        while (!packed.IsAtEnd)
        {
            ulong value = packed.ReadRawVarint();
            if (value > int.MaxValue)
            {
                throw new FrameFormatException("a length in the header is out of range");
            }

            values.Add((int)value);
        }
    }

    /// <summary>Skips a field that this version does not recognize.</summary>
    public void Skip()
    {
        switch (_wireType)
        {
            case VarintType:
                ReadRawVarint();
                break;
            case Fixed64Type:
                Take(sizeof(ulong));
                break;
            case BytesType:
                ReadBytes();
                break;
            case Fixed32Type:
                Take(sizeof(uint));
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
        for (int i = 0; i < MaxVarintBytes && i < _rest.Length; i++)
        {
            byte next = _rest[i];
            value |= (ulong)(next & VarintValueMask) << (VarintBitsPerByte * i);
            if (next < VarintContinuationBit)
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
