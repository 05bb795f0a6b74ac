using System.Buffers.Binary;

namespace Cairn.Nbd.Devices.Netlink;

/// <summary>A reply from the kernel: at most one message of the family, followed by the result.</summary>
/// <param name="Error">An errno value, or 0 on success.</param>
/// <param name="Attributes">The attribute values of the message, by attribute type.</param>
internal sealed record NetlinkReply(int Error, IReadOnlyDictionary<ushort, ReadOnlyMemory<byte>> Attributes)
{
    private const ushort ErrorMessage = 2; // NLMSG_ERROR, which is also used for success.
    private const ushort TypeMask = 0x3FFF; // The other bits are attribute flags.

    // These are the offsets of two fields in a message's header, which starts with the message's length.
    private const int TypeOffset = 4;
    private const int SequenceOffset = 8;

    /// <summary>Parses received data and adds its attributes to those received earlier.</summary>
    /// <param name="sequence">The request's sequence number. Replies to other requests are skipped.</param>
    /// <returns>The reply, or null if more data is expected.</returns>
    /// <exception cref="InvalidDataException">The data is not a netlink message.</exception>
    public static NetlinkReply? Read(
        ReadOnlyMemory<byte> received,
        uint sequence,
        Dictionary<ushort, ReadOnlyMemory<byte>> attributes
    )
    {
        while (!received.IsEmpty)
        {
            ReadOnlyMemory<byte> message = ConsumeMessage(ref received);

            ushort type = BinaryPrimitives.ReadUInt16LittleEndian(message.Span[TypeOffset..]);
            uint messageSequence = BinaryPrimitives.ReadUInt32LittleEndian(message.Span[SequenceOffset..]);
            if (messageSequence != sequence)
            {
                continue;
            }

            ReadOnlyMemory<byte> body = message[NetlinkRequest.HeaderBytes..];
            if (body.Length < sizeof(int))
            {
                throw new InvalidDataException("truncated netlink reply from the kernel");
            }

            // The kernel ends every reply with an error message, whose errno is 0 on success.
            if (type == ErrorMessage)
            {
                int negatedErrno = BinaryPrimitives.ReadInt32LittleEndian(body.Span);
                return new NetlinkReply(-negatedErrno, attributes);
            }

            ReadAttributes(body[NetlinkRequest.CommandBytes..], attributes);
        }

        return null;
    }

    /// <summary>Removes the first message from the data, and returns it with its header.</summary>
    private static ReadOnlyMemory<byte> ConsumeMessage(ref ReadOnlyMemory<byte> received)
    {
        // A truncated header counts as a length of 0, which is rejected as invalid.
        bool hasHeader = received.Length >= NetlinkRequest.HeaderBytes;
        uint length = hasHeader ? BinaryPrimitives.ReadUInt32LittleEndian(received.Span) : 0;
        return ConsumeAligned(ref received, length, NetlinkRequest.HeaderBytes);
    }

    public uint? GetUInt32(ushort attribute)
    {
        ReadOnlyMemory<byte> value = GetValue(attribute, sizeof(uint));
        return value.IsEmpty ? null : BinaryPrimitives.ReadUInt32LittleEndian(value.Span);
    }

    public ushort? GetUInt16(ushort attribute)
    {
        ReadOnlyMemory<byte> value = GetValue(attribute, sizeof(ushort));
        return value.IsEmpty ? null : BinaryPrimitives.ReadUInt16LittleEndian(value.Span);
    }

    /// <returns>The value, which is empty if the attribute is missing or has another length.</returns>
    private ReadOnlyMemory<byte> GetValue(ushort attribute, int length) =>
        Attributes.TryGetValue(attribute, out ReadOnlyMemory<byte> value) && value.Length == length ? value : default;

    private static void ReadAttributes(ReadOnlyMemory<byte> bytes, Dictionary<ushort, ReadOnlyMemory<byte>> attributes)
    {
        while (!bytes.IsEmpty)
        {
            bool hasHeader = bytes.Length >= NetlinkRequest.AttributeHeaderBytes;
            uint length = hasHeader ? BinaryPrimitives.ReadUInt16LittleEndian(bytes.Span) : 0u;
            ReadOnlyMemory<byte> attribute = ConsumeAligned(ref bytes, length, NetlinkRequest.AttributeHeaderBytes);
            int type = BinaryPrimitives.ReadUInt16LittleEndian(attribute.Span[2..]) & TypeMask;
            attributes[(ushort)type] = attribute[NetlinkRequest.AttributeHeaderBytes..];
        }
    }

    /// <summary>Consumes the given number of bytes, plus padding to a multiple of 4.</summary>
    private static ReadOnlyMemory<byte> ConsumeAligned(ref ReadOnlyMemory<byte> from, uint length, int minLength)
    {
        if (length < minLength || length > from.Length)
        {
            throw new InvalidDataException(
                $"invalid length {length} in a netlink reply with {from.Length} bytes remaining"
            );
        }

        ReadOnlyMemory<byte> taken = from[..(int)length];
        int consumed = Math.Min(from.Length, NetlinkRequest.Align((int)length));
        from = from[consumed..];
        return taken;
    }
}
