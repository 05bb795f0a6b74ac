using System.Buffers.Binary;
using System.Text;

namespace Cairn.Nbd.Protocol;

/// <summary>Writes the server's handshake messages, with integers in network byte order.</summary>
internal sealed class OptionWriter
{
    public const ulong OptionMagic = 0x49484156454F5054; // "IHAVEOPT"

    private const ulong ServerMagic = 0x4E42444D41474943; // "NBDMAGIC"
    private const ulong ReplyMagic = 0x0003E889045565A9;

    private readonly MemoryStream _bytes = new();

    public ReadOnlyMemory<byte> Written => _bytes.GetBuffer().AsMemory(0, (int)_bytes.Length);

    /// <summary>Builds the first message that the server sends.</summary>
    /// <param name="flags">The handshake flags that the server supports.</param>
    public static ReadOnlyMemory<byte> BuildGreeting(ushort flags) =>
        new OptionWriter().Add(ServerMagic).Add(OptionMagic).Add(flags).Written;

    public OptionWriter AddReply(OptionCode option, OptionReplyType reply, ReadOnlySpan<byte> data = default)
    {
        Add(ReplyMagic).Add((uint)option).Add((uint)reply).Add((uint)data.Length);
        _bytes.Write(data);
        return this;
    }

    public OptionWriter AddReply(OptionCode option, OptionReplyType reply, OptionWriter data) =>
        AddReply(option, reply, data.Written.Span);

    public OptionWriter AddReply(OptionCode option, OptionReplyType reply, string text) =>
        AddReply(option, reply, Encoding.UTF8.GetBytes(text));

    public OptionWriter Add(ulong value)
    {
        Span<byte> bytes = stackalloc byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64BigEndian(bytes, value);
        _bytes.Write(bytes);
        return this;
    }

    public OptionWriter Add(uint value)
    {
        Span<byte> bytes = stackalloc byte[sizeof(uint)];
        BinaryPrimitives.WriteUInt32BigEndian(bytes, value);
        _bytes.Write(bytes);
        return this;
    }

    public OptionWriter Add(ushort value)
    {
        Span<byte> bytes = stackalloc byte[sizeof(ushort)];
        BinaryPrimitives.WriteUInt16BigEndian(bytes, value);
        _bytes.Write(bytes);
        return this;
    }

    public OptionWriter Add(string text)
    {
        _bytes.Write(Encoding.UTF8.GetBytes(text));
        return this;
    }

    public OptionWriter AddLengthPrefixed(string text) => Add((uint)Encoding.UTF8.GetByteCount(text)).Add(text);

    public OptionWriter AddZeroes(int count)
    {
        _bytes.Write(new byte[count]);
        return this;
    }
}
