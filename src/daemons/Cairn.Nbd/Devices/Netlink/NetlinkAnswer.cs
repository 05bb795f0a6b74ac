using System.Buffers.Binary;

namespace Cairn.Nbd.Devices.Netlink;

/// <summary>What the kernel answers: at most one message of the family, then whether it worked.</summary>
/// <param name="Error">A number of errno; 0: it worked.</param>
/// <param name="Attributes">The values of the message, by the attribute's number.</param>
internal sealed record NetlinkAnswer(int Error, IReadOnlyDictionary<ushort, ReadOnlyMemory<byte>> Attributes)
{
    private const ushort ErrorMessage = 2; // NLMSG_ERROR, also when there was none.
    private const ushort TypeMask = 0x3FFF; // The other bits say what kind of attribute it is.

    /// <summary>Adds what was received to what came before.</summary>
    /// <param name="sequence">The request's sequence number. Answers to other requests are skipped.</param>
    /// <returns>Null: there is more to come.</returns>
    /// <exception cref="InvalidDataException">The data is not a netlink message.</exception>
    public static NetlinkAnswer? Read(ReadOnlyMemory<byte> received, uint sequence, Dictionary<ushort, ReadOnlyMemory<byte>> attributes)
    {
        while (!received.IsEmpty)
        {
            uint length = received.Length < NetlinkRequest.HeaderBytes ? 0 : BinaryPrimitives.ReadUInt32LittleEndian(received.Span);
            ReadOnlyMemory<byte> message = Take(ref received, length, NetlinkRequest.HeaderBytes);
            ushort type = BinaryPrimitives.ReadUInt16LittleEndian(message.Span[4..]);
            if (BinaryPrimitives.ReadUInt32LittleEndian(message.Span[8..]) != sequence)
            {
                continue;
            }

            ReadOnlyMemory<byte> body = message[NetlinkRequest.HeaderBytes..];
            if (body.Length < sizeof(int))
            {
                throw new InvalidDataException("the kernel's answer is too short");
            }

            if (type == ErrorMessage)
            {
                return new NetlinkAnswer(-BinaryPrimitives.ReadInt32LittleEndian(body.Span), attributes);
            }

            ReadAttributes(body[NetlinkRequest.CommandBytes..], attributes);
        }

        return null;
    }

    public uint? UInt32(ushort attribute) =>
        ValueOf(attribute, sizeof(uint)) is { IsEmpty: false } value ? BinaryPrimitives.ReadUInt32LittleEndian(value.Span) : null;

    public ushort? UInt16(ushort attribute) =>
        ValueOf(attribute, sizeof(ushort)) is { IsEmpty: false } value ? BinaryPrimitives.ReadUInt16LittleEndian(value.Span) : null;

    private ReadOnlyMemory<byte> ValueOf(ushort attribute, int length) =>
        Attributes.TryGetValue(attribute, out ReadOnlyMemory<byte> value) && value.Length == length ? value : default;

    private static void ReadAttributes(ReadOnlyMemory<byte> bytes, Dictionary<ushort, ReadOnlyMemory<byte>> attributes)
    {
        while (!bytes.IsEmpty)
        {
            uint length = bytes.Length < NetlinkRequest.AttributeHeaderBytes ? 0u : BinaryPrimitives.ReadUInt16LittleEndian(bytes.Span);
            ReadOnlyMemory<byte> attribute = Take(ref bytes, length, NetlinkRequest.AttributeHeaderBytes);
            int type = BinaryPrimitives.ReadUInt16LittleEndian(attribute.Span[2..]) & TypeMask;
            attributes[(ushort)type] = attribute[NetlinkRequest.AttributeHeaderBytes..];
        }
    }

    /// <summary>Takes so many bytes, and those that fill them up to a multiple of 4.</summary>
    private static ReadOnlyMemory<byte> Take(ref ReadOnlyMemory<byte> from, uint length, int lengthMin)
    {
        if (length < lengthMin || length > from.Length)
        {
            throw new InvalidDataException($"the kernel's answer says that {length} bytes follow, where {from.Length} do");
        }

        ReadOnlyMemory<byte> taken = from[..(int)length];
        from = from[Math.Min(from.Length, ((int)length + 3) & ~3)..];
        return taken;
    }
}
