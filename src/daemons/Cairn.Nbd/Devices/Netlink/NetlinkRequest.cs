using System.Buffers.Binary;
using System.Text;

namespace Cairn.Nbd.Devices.Netlink;

/// <summary>A generic netlink message to the kernel: a command with attributes, which may be nested.</summary>
/// <remarks>
/// Source: Linux, <c>Documentation/userspace-api/netlink/intro.rst</c>. Integers are in host byte order, and everything
/// is aligned to 4 bytes.
/// </remarks>
internal sealed class NetlinkRequest
{
    public const int HeaderBytes = 16;
    public const int CommandBytes = 4;
    public const int AttributeHeaderBytes = 4;

    /// <summary>NLM_F_REQUEST and NLM_F_ACK.</summary>
    private const ushort RequestWithAck = 0x1 | 0x4;

    /// <summary>The version of all families that are used here.</summary>
    private const byte FamilyVersion = 1;

    private const int Alignment = 4;

    private readonly MemoryStream _bytes = new();

    public NetlinkRequest(ushort family, byte command, uint sequence)
    {
        Span<byte> header = stackalloc byte[HeaderBytes + CommandBytes];
        header.Clear(); // The length is not known yet, and the kernel fills in the sender.
        BinaryPrimitives.WriteUInt16LittleEndian(header[4..], family);
        BinaryPrimitives.WriteUInt16LittleEndian(header[6..], RequestWithAck);
        BinaryPrimitives.WriteUInt32LittleEndian(header[8..], sequence);
        header[16] = command;
        header[17] = FamilyVersion;
        _bytes.Write(header);
    }

    /// <summary>Rounds the length of a message or an attribute up to include its padding.</summary>
    public static int Align(int length) => (length + Alignment - 1) / Alignment * Alignment;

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

    /// <summary>Adds a null-terminated string attribute.</summary>
    public NetlinkRequest Add(ushort attribute, string value) => Add(attribute, Encoding.UTF8.GetBytes(value + '\0'));

    /// <summary>Adds a nested attribute.</summary>
    public NetlinkRequest Add(ushort attribute, Action<NetlinkRequest> inner)
    {
        int start = (int)_bytes.Length;
        Add(attribute, default(ReadOnlySpan<byte>));
        inner(this);

        // The attribute was written as an empty one, so its length has to be corrected to include the inner ones.
        ushort length = (ushort)(_bytes.Length - start);
        BinaryPrimitives.WriteUInt16LittleEndian(_bytes.GetBuffer().AsSpan(start), length);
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
        Span<byte> header = stackalloc byte[AttributeHeaderBytes];
        BinaryPrimitives.WriteUInt16LittleEndian(header, (ushort)(AttributeHeaderBytes + value.Length));
        BinaryPrimitives.WriteUInt16LittleEndian(header[2..], attribute);
        _bytes.Write(header);
        _bytes.Write(value);

        Span<byte> padding = stackalloc byte[Align(value.Length) - value.Length];
        _bytes.Write(padding);
        return this;
    }
}
