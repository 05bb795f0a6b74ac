using Cairn.Fuzz.Inputs;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// What an NBD client sends: its handshake, with the names of exports, and then requests. Nothing is revealed before a
/// required TLS handshake, and a request that passes validation stays within its export.
/// </summary>
internal sealed class NbdTarget : FuzzTarget
{
    private const long ExportBytes = 1L << 30;

    /// <summary>The server reads at most this much for one call of its handshake.</summary>
    private const int MaxReadBytes = NbdHandshake.MaxOptionBytes;

    private const uint RequestMagic = 0x25609513;
    private const uint ClientFlags = 3;

    private enum Server
    {
        Writable,
        ReadOnly,
        WithTls,
    }

    public override string Name => "nbd";

    public override string[] KeywordNamespaces => ["Cairn.Nbd.Protocol"];

    public override IEnumerable<byte[]> CreateSeeds()
    {
        const string Export = "pool/volume@snapshot:shared:guest=g:serial=0123456789abcdef0123:incoming=i";
        OptionWriter contexts = new OptionWriter()
            .AddLengthPrefixed("pool/volume")
            .Add(2u)
            .AddLengthPrefixed("base:allocation")
            .AddLengthPrefixed("qemu:dirty-bitmap:s");
        OptionWriter info = new OptionWriter()
            .AddLengthPrefixed("pool/volume")
            .Add((ushort)1)
            .Add((ushort)InfoKind.Name);
        byte[] requests = [.. Enum.GetValues<CommandCode>().SelectMany(FormatRequest)];

        yield return CreateSeed(
            Server.ReadOnly,
            FormatOption(OptionCode.ExportName, new OptionWriter().Add("pool/volume")),
            requests
        );
        yield return CreateSeed(
            Server.WithTls,
            FormatOption(OptionCode.StartTls, new OptionWriter()),
            FormatOption(OptionCode.List, new OptionWriter()),
            FormatOption(OptionCode.Info, new OptionWriter().AddLengthPrefixed(Export).Add((ushort)0)),
            FormatOption(OptionCode.Go, info)
        );
        yield return CreateSeed(
            Server.Writable,
            FormatOption(OptionCode.StructuredReply, new OptionWriter()),
            FormatOption(OptionCode.ListMetaContext, contexts),
            FormatOption(OptionCode.SetMetaContext, contexts),
            FormatOption(OptionCode.Go, info),
            requests
        );
    }

    protected override bool Parse(InputReader input)
    {
        Server server = input.ReadChoice<Server>();
        using MemoryStream client = new(input.ReadRest());
        NegotiatedOptions? options = Negotiate(server, client);
        if (options is null)
        {
            return false;
        }

        ValidateRequests(server, client, options.Value);
        return true;
    }

    private static byte[] CreateSeed(Server server, params byte[][] messages)
    {
        InputWriter seed = new InputWriter()
            .AddChoice(server)
            .AddRest(new OptionWriter().Add(ClientFlags).Written.Span);
        foreach (byte[] message in messages)
        {
            seed.AddRest(message);
        }

        return seed.ToArray();
    }

    private static byte[] FormatOption(OptionCode code, OptionWriter data)
    {
        OptionWriter header = new OptionWriter()
            .Add(OptionWriter.OptionMagic)
            .Add((uint)code)
            .Add((uint)data.Written.Length);
        return [.. header.Written.Span, .. data.Written.Span];
    }

    private static byte[] FormatRequest(CommandCode command)
    {
        const ulong Cookie = 1;
        const ulong Offset = 4096;
        const uint Length = 8;
        OptionWriter request = new OptionWriter()
            .Add(RequestMagic)
            .Add((ushort)CommandFlags.None)
            .Add((ushort)command)
            .Add(Cookie)
            .Add(Offset)
            .Add(Length);
        byte[] payload = new byte[command == CommandCode.Write ? Length : 0];
        return [.. request.Written.Span, .. payload];
    }

    /// <returns>Null if the connection ends before the transmission phase.</returns>
    private static NegotiatedOptions? Negotiate(Server server, Stream client)
    {
        bool awaitsTls = server == Server.WithTls;
        NbdHandshake handshake = new(requiresTls: awaitsTls);
        while (true)
        {
            Require(handshake.BytesNeeded is >= 0 and <= MaxReadBytes, "the handshake asks for too many bytes");
            byte[]? bytes = Read(client, handshake.BytesNeeded);
            if (bytes is null)
            {
                return null;
            }

            HandshakeStep step = handshake.Process(bytes);
            Require(
                !awaitsTls || step is ContinueStep or StartTlsStep or DisconnectStep,
                "an export is used without TLS"
            );
            switch (LookUpExports(handshake, step, server))
            {
                case StartTlsStep:
                    handshake.OnTlsStarted();
                    awaitsTls = false;
                    break;
                case StartTransmissionStep start:
                    return start.NegotiatedOptions;
                case DisconnectStep:
                    return null;
            }
        }
    }

    /// <summary>Answers a step that asks about exports, and returns the next step. Any valid name exists.</summary>
    private static HandshakeStep LookUpExports(NbdHandshake handshake, HandshakeStep step, Server server)
    {
        if (step is ListExportsStep)
        {
            return handshake.OnExportsListed(["pool/volume"]);
        }

        if (step is not FindExportStep find)
        {
            return step;
        }

        if (ExportName.Parse(find.Name) is null)
        {
            return handshake.Reject(OptionReplyType.Unknown, $"there is no export '{find.Name}'");
        }

        ExportInfo export = new(find.Name, ExportBytes, IsReadOnly: server == Server.ReadOnly)
        {
            Snapshots = [new("s", 1)],
        };
        return handshake.OnExportFound(export);
    }

    private static void ValidateRequests(Server server, Stream client, NegotiatedOptions options)
    {
        bool isReadOnly = server == Server.ReadOnly;
        while (true)
        {
            byte[]? header = Read(client, NbdRequest.Bytes);
            if (header is null || !NbdRequest.TryParse(header, out NbdRequest request))
            {
                return;
            }

            if (request.Validate(ExportBytes, isReadOnly, options) == NbdError.None)
            {
                CheckValidRequest(request, isReadOnly);
            }

            client.Position = Math.Min(client.Length, client.Position + request.PayloadLength);
        }
    }

    private static void CheckValidRequest(NbdRequest request, bool isReadOnly)
    {
        bool hasRange = request.Command is not (CommandCode.Flush or CommandCode.Disconnect);
        UInt128 end = (UInt128)request.Offset + request.Length;
        Require(!hasRange || end <= ExportBytes, "a request beyond the end of the export is valid");
        Require(request.PayloadLength <= ExportInfo.MaxPayloadBytes, "a request with an oversized payload is valid");
        Require(!isReadOnly || !request.ModifiesData(), "a write to a read-only export is valid");
    }

    /// <returns>Null if the stream ends first.</returns>
    private static byte[]? Read(Stream client, int count)
    {
        if (client.Length - client.Position < count)
        {
            return null;
        }

        byte[] bytes = new byte[count];
        client.ReadExactly(bytes);
        return bytes;
    }
}
