using System.Buffers.Binary;

namespace Cairn.Nbd.Devices.Netlink;

/// <summary>A reply from the kernel: at most one message of the family, followed by the result.</summary>
/// <param name="Error">An errno value, or 0 on success.</param>
/// <param name="Attributes">The attribute values of the message, by attribute type.</param>
internal sealed record NetlinkReply(int Error, IReadOnlyDictionary<ushort, ReadOnlyMemory<byte>> Attributes)
{
    private const ushort ErrorMessage = 2; // NLMSG_ERROR, which is also used for success.
    private const ushort TypeMask = 0x3FFF; // The other bits are attribute flags.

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
            bool hasHeader = received.Length >= NetlinkRequest.HeaderBytes;
            uint length = hasHeader ? BinaryPrimitives.ReadUInt32LittleEndian(received.Span) : 0;
            ReadOnlyMemory<byte> message = ReadAligned(ref received, length, NetlinkRequest.HeaderBytes);

            ushort type = BinaryPrimitives.ReadUInt16LittleEndian(message.Span[4..]);
            uint messageSequence = BinaryPrimitives.ReadUInt32LittleEndian(message.Span[8..]);
            if (messageSequence != sequence)
            {
                continue;
            }

            ReadOnlyMemory<byte> body = message[NetlinkRequest.HeaderBytes..];
            if (body.Length < sizeof(int))
            {
                throw new InvalidDataException("truncated netlink reply from the kernel");
            }

            if (type == ErrorMessage)
            {
                int negatedErrno = BinaryPrimitives.ReadInt32LittleEndian(body.Span);
                return new NetlinkReply(-negatedErrno, attributes);
            }

            ReadAttributes(body[NetlinkRequest.CommandBytes..], attributes);
        }

        return null;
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
            ReadOnlyMemory<byte> attribute = ReadAligned(ref bytes, length, NetlinkRequest.AttributeHeaderBytes);
            int type = BinaryPrimitives.ReadUInt16LittleEndian(attribute.Span[2..]) & TypeMask;
            attributes[(ushort)type] = attribute[NetlinkRequest.AttributeHeaderBytes..];
        }
    }

    /// <summary>Consumes the given number of bytes, plus padding to a multiple of 4.</summary>
    private static ReadOnlyMemory<byte> ReadAligned(ref ReadOnlyMemory<byte> from, uint length, int minLength)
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
