using System.Buffers.Binary;
using Cairn.Nbd.Protocol;

namespace Cairn.Nbd.Tests.Protocol;

/// <summary>
/// The client side of a handshake, which feeds bytes to a server that has one 1 MiB export, "vms/db".
/// </summary>
internal sealed class HandshakeClient(bool requiresTls = false)
{
    private const ulong ReplyMagic = 0x0003E889045565A9;
    private const int ReplyHeaderBytes = 20;

    public static readonly ExportInfo Export = new("vms/db", 1 << 20, IsReadOnly: false)
    {
        Snapshots = [new("monday", 11), new("tuesday", 12)],
    };

    private readonly NbdHandshake _server = new(requiresTls);

    /// <summary>The step that ended the handshake, or null if the server is still reading.</summary>
    public HandshakeStep? FinalStep { get; private set; }

    /// <summary>Feeds bytes to the server in the chunk sizes that it requests.</summary>
    /// <returns>The server's replies.</returns>
    public byte[] Send(ReadOnlySpan<byte> bytes)
    {
        using MemoryStream output = new();
        while (FinalStep is null && (_server.BytesNeeded <= bytes.Length))
        {
            int wanted = _server.BytesNeeded;
            HandshakeStep step = _server.Process(bytes[..wanted]);
            bytes = bytes[wanted..];
            step = step switch
            {
                FindExportStep { Name: "vms/db" } => _server.OnExportFound(Export),
                FindExportStep find => _server.Reject(OptionReplyType.Unknown, $"no {find.Name}"),
                ListExportsStep => ListExports(output),
                _ => step,
            };
            output.Write(step.Reply.Span);
            if (step is StartTlsStep)
            {
                _server.OnTlsStarted();
            }
            else if (step is not ContinueStep)
            {
                FinalStep = step;
            }

            if (bytes.IsEmpty && _server.BytesNeeded > 0)
            {
                break;
            }
        }

        return output.ToArray();
    }

    /// <param name="flags">The default is NBD_FLAG_C_FIXED_NEWSTYLE and NBD_FLAG_C_NO_ZEROES.</param>
    public byte[] SendFlags(uint flags = 3)
    {
        byte[] bytes = new byte[4];
        BinaryPrimitives.WriteUInt32BigEndian(bytes, flags);
        return Send(bytes);
    }

    /// <returns>The replies to the option, with their data.</returns>
    public (OptionReplyType Reply, byte[] Data)[] SendOption(OptionCode option, OptionWriter? data = null) =>
        Parse(Send(BuildOption(option, data)), option);

    public static byte[] BuildOption(OptionCode option, OptionWriter? data = null)
    {
        ReadOnlyMemory<byte> body = data?.Written ?? default;
        return
        [
            .. new OptionWriter().Add(OptionWriter.OptionMagic).Add((uint)option).Add((uint)body.Length).Written.Span,
            .. body.Span,
        ];
    }

    public static OptionWriter BuildGoData(string name, params ushort[] wanted)
    {
        OptionWriter data = new OptionWriter().AddLengthPrefixed(name).Add((ushort)wanted.Length);
        foreach (ushort kind in wanted)
        {
            data.Add(kind);
        }

        return data;
    }

    public static OptionWriter BuildContextData(string name, params string[] queries)
    {
        OptionWriter data = new OptionWriter().AddLengthPrefixed(name).Add((uint)queries.Length);
        foreach (string query in queries)
        {
            data.AddLengthPrefixed(query);
        }

        return data;
    }

    private HandshakeStep ListExports(MemoryStream output)
    {
        output.Write(_server.OnExportsListed(["vms/db"], isLast: false).Reply.Span);
        return _server.OnExportsListed(["vms/web"]);
    }

    private static (OptionReplyType Reply, byte[] Data)[] Parse(ReadOnlySpan<byte> bytes, OptionCode option)
    {
        List<(OptionReplyType, byte[])> replies = [];
        while (!bytes.IsEmpty)
        {
            Assert.Equal(ReplyMagic, BinaryPrimitives.ReadUInt64BigEndian(bytes));
            Assert.Equal((uint)option, BinaryPrimitives.ReadUInt32BigEndian(bytes[8..]));
            int length = (int)BinaryPrimitives.ReadUInt32BigEndian(bytes[16..]);
            var type = (OptionReplyType)BinaryPrimitives.ReadUInt32BigEndian(bytes[12..]);
            byte[] data = bytes.Slice(ReplyHeaderBytes, length).ToArray();
            replies.Add((type, data));
            bytes = bytes[(ReplyHeaderBytes + length)..];
        }

        return [.. replies];
    }
}
