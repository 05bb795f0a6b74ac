using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Tracing;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Google.Protobuf;
using TraceParent = Cairn.Objects.Operations.TraceParent;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Decodes a frame's header and payload into a message.</summary>
internal static class FrameDecoder
{
    /// <exception cref="FrameFormatException">The header is malformed, or names data that the payload does not have.</exception>
    public static Frame Decode(ReadOnlySpan<byte> header, ReadOnlyMemory<byte> payload)
    {
        ProtoReader reader = new(header);
        if (!reader.Next())
        {
            throw new FrameFormatException("an empty header");
        }

        return reader.Field switch
        {
            HeaderField.OsdOp => new OsdOpFrame(OsdOpCodec.Read(reader.Bytes(), payload, out long connectedMs))
            {
                ConnectedMs = connectedMs,
            },
            HeaderField.OsdOpReply => new OsdOpReplyFrame(OsdOpReplyCodec.Read(reader.Bytes(), payload)),
            HeaderField.PgMessage => ReadPgMessage(reader.Bytes(), payload),
            HeaderField.OpRejected => WithoutPayload(ReadOpRejected(reader.Bytes()), payload),
            HeaderField.Ping => WithoutPayload(ReadPing(reader.Bytes()), payload),
            HeaderField.PingReply => WithoutPayload(ReadPingReply(reader.Bytes()), payload),
            HeaderField.MapNotice => WithoutPayload(new MapNoticeFrame(ReadNumbers(reader.Bytes()).Epoch1), payload),
            _ => WithoutPayload(ReadHandshake(header), payload),
        };
    }

    /// <summary>Reads the id of a request whose payload is not available.</summary>
    /// <exception cref="FrameFormatException">It is not a request. No other frame of a client has a payload.</exception>
    public static (RequestId Id, Epoch MapEpoch) ReadRequestId(ReadOnlySpan<byte> header)
    {
        ProtoReader reader = new(header);
        if (!reader.Next() || reader.Field != HeaderField.OsdOp)
        {
            throw new FrameFormatException("a payload that no client has to send");
        }

        return OsdOpCodec.ReadId(reader.Bytes());
    }

    private static Frame WithoutPayload(Frame frame, ReadOnlyMemory<byte> payload) => payload.IsEmpty
        ? frame
        : throw new FrameFormatException($"{payload.Length} bytes of payload in a frame that has none");

    private static HandshakeFrame ReadHandshake(ReadOnlySpan<byte> header)
    {
        try
        {
            FrameHeader message = FrameHeader.Parser.ParseFrom(header);
            return message.MessageCase != FrameHeader.MessageOneofCase.None
                ? new HandshakeFrame(message)
                : throw new FrameFormatException("a message of an unknown kind");
        }
        catch (InvalidProtocolBufferException e)
        {
            throw new FrameFormatException($"a malformed header: {e.Message}", e);
        }
    }

    private static OpRejectedFrame ReadOpRejected(ReadOnlySpan<byte> bytes)
    {
        Numbers n = ReadNumbers(bytes);
        return new OpRejectedFrame(
            new RequestId(n.First, n.Second), new Epoch((uint)n.Third), new Epoch((uint)n.Fourth), (uint)n.Fifth, n.Sixth != 0);
    }

    private static PingFrame ReadPing(ReadOnlySpan<byte> bytes)
    {
        Numbers n = ReadNumbers(bytes);
        return new PingFrame(n.From, new Epoch((uint)n.Second), n.Third, dialBack: n.Fourth != 0);
    }

    private static PingReplyFrame ReadPingReply(ReadOnlySpan<byte> bytes)
    {
        Numbers n = ReadNumbers(bytes);
        return new PingReplyFrame(n.From, new Epoch((uint)n.Second), n.Third, n.Fourth, (Reach)n.Fifth);
    }

    private static PgMessageFrame ReadPgMessage(ReadOnlySpan<byte> bytes, ReadOnlyMemory<byte> payload)
    {
        Numbers n = ReadNumbers(bytes);
        if (n.Fifth > (ulong)payload.Length)
        {
            throw new FrameFormatException($"a PG message of {n.Fifth} bytes in a payload of {payload.Length}");
        }

        int dataLength = payload.Length - (int)n.Fifth;
        return new PgMessageFrame(
            new PgId((long)n.First, (uint)n.Second),
            new OsdId((int)n.Third),
            new Epoch((uint)n.Fourth),
            payload[dataLength..],
            dataLength == 0 ? [] : [payload[..dataLength]])
        {
            Details = ReadDetails(bytes, out TraceParent? trace),
            Trace = trace,
        };
    }

    private static byte[] ReadDetails(ReadOnlySpan<byte> bytes, out TraceParent? trace)
    {
        byte[] details = [];
        trace = null;
        ProtoReader reader = new(bytes);
        while (reader.Next())
        {
            switch (reader.Field)
            {
                case 8:
                    details = reader.Bytes().ToArray();
                    break;
                case TraceContexts.Field:
                    trace = TraceContexts.Read(reader.Bytes());
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        return details;
    }

    /// <summary>The first fields of a message, which are numbers.</summary>
    private static Numbers ReadNumbers(ReadOnlySpan<byte> bytes)
    {
        Numbers numbers = default;
        ProtoReader reader = new(bytes);
        while (reader.Next())
        {
            switch (reader.Field)
            {
                case 1:
                    numbers.First = reader.Number();
                    break;
                case 2:
                    numbers.Second = reader.Number();
                    break;
                case 3:
                    numbers.Third = reader.Number();
                    break;
                case 4:
                    numbers.Fourth = reader.Number();
                    break;
                case 5:
                    numbers.Fifth = reader.Number();
                    break;
                case 6:
                    numbers.Sixth = reader.Number();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        return numbers;
    }

    private struct Numbers
    {
        public ulong First;
        public ulong Second;
        public ulong Third;
        public ulong Fourth;
        public ulong Fifth;
        public ulong Sixth;

        public readonly Epoch Epoch1 => new((uint)First);

        public readonly OsdId From => new((int)First);
    }
}
