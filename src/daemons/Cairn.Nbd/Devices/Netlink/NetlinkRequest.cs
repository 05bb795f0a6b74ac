using System.Buffers.Binary;
using System.Text;

namespace Cairn.Nbd.Devices.Netlink;

/// <summary>A message to a family of the kernel's generic netlink: a command with attributes, which may hold others.</summary>
/// <remarks>
/// Source: Linux, <c>Documentation/userspace-api/netlink/intro.rst</c>. Numbers are in the machine's order; everything begins at a multiple
/// of 4.
/// </remarks>
internal sealed class NetlinkRequest
{
    public const int HeaderBytes = 16;
    public const int CommandBytes = 4;
    public const int AttributeHeaderBytes = 4;

    /// <summary>NLM_F_REQUEST and NLM_F_ACK.</summary>
    private const ushort WantsAnswer = 0x1 | 0x4;

    private readonly MemoryStream _bytes = new();

    public NetlinkRequest(ushort family, byte command, uint sequence)
    {
        Span<byte> head = stackalloc byte[HeaderBytes + CommandBytes];
        head.Clear(); // The length is not known yet, and the kernel fills in the sender.
        BinaryPrimitives.WriteUInt16LittleEndian(head[4..], family);
        BinaryPrimitives.WriteUInt16LittleEndian(head[6..], WantsAnswer);
        BinaryPrimitives.WriteUInt32LittleEndian(head[8..], sequence);
        head[16] = command;
        head[17] = 1; // The version of all families that are used here.
        _bytes.Write(head);
    }

    public NetlinkRequest Add(ushort attribute, uint value)
    {
        Span<byte> bytes = stackalloc byte[sizeof(uint)];
        BinaryPrimitives.WriteUInt32LittleEndian(bytes, value);
        return Add(attribute, bytes);
    }

    public NetlinkRequest Add(ushort attribute, ulong value)
    {
        Span<byte> bytes = stackalloc byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, value);
        return Add(attribute, bytes);
    }

    /// <summary>A text, with the zero that ends it.</summary>
    public NetlinkRequest Add(ushort attribute, string value) => Add(attribute, Encoding.UTF8.GetBytes(value + '\0'));

    /// <summary>An attribute that holds others.</summary>
    public NetlinkRequest Add(ushort attribute, Action<NetlinkRequest> inner)
    {
        int start = (int)_bytes.Length;
        Add(attribute, default(ReadOnlySpan<byte>));
        inner(this);
        BinaryPrimitives.WriteUInt16LittleEndian(_bytes.GetBuffer().AsSpan(start), (ushort)(_bytes.Length - start));
        return this;
    }

    public byte[] ToArray()
    {
        byte[] message = _bytes.ToArray();
        BinaryPrimitives.WriteUInt32LittleEndian(message, (uint)message.Length);
        return message;
    }

    private NetlinkRequest Add(ushort attribute, ReadOnlySpan<byte> value)
    {
        Span<byte> head = stackalloc byte[AttributeHeaderBytes];
        BinaryPrimitives.WriteUInt16LittleEndian(head, (ushort)(AttributeHeaderBytes + value.Length));
        BinaryPrimitives.WriteUInt16LittleEndian(head[2..], attribute);
        _bytes.Write(head);
        _bytes.Write(value);
        _bytes.Write(stackalloc byte[-value.Length & 3]);
        return this;
    }
}
