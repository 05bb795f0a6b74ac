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
    /// <exception cref="FrameFormatException">
    /// The header is malformed, or refers to data that is not in the payload.
    /// </exception>
    public static Frame Decode(ReadOnlySpan<byte> header, ReadOnlyMemory<byte> payload)
    {
        ProtoReader reader = new(header);
        if (!reader.MoveNext())
        {
            throw new FrameFormatException("empty frame header");
        }

        return reader.Field switch
        {
            HeaderField.OsdOp => new OsdOpFrame(OsdOpCodec.Read(reader.ReadBytes(), payload, out long connectedMs))
            {
                ConnectedMs = connectedMs,
            },
            HeaderField.OsdOpReply => new OsdOpReplyFrame(OsdOpReplyCodec.Read(reader.ReadBytes(), payload)),
            HeaderField.PgMessage => ReadPgMessage(reader.ReadBytes(), payload),
            HeaderField.OpRejected => RequireNoPayload(ReadOpRejected(reader.ReadBytes()), payload),
            HeaderField.Ping => RequireNoPayload(ReadPing(reader.ReadBytes()), payload),
            HeaderField.PingReply => RequireNoPayload(ReadPingReply(reader.ReadBytes()), payload),
            HeaderField.MapNotice => RequireNoPayload(
                new MapNoticeFrame(ReadNumericFields(reader.ReadBytes()).Epoch1),
                payload
            ),
            _ => RequireNoPayload(ReadHandshake(header), payload),
        };
    }

    /// <summary>Reads the ID of a request whose payload is not available.</summary>
    /// <exception cref="FrameFormatException">
    /// The frame is not a request. No other client frame has a payload.
    /// </exception>
    public static (RequestId Id, Epoch MapEpoch) ReadRequestId(ReadOnlySpan<byte> header)
    {
        ProtoReader reader = new(header);
        if (!reader.MoveNext() || reader.Field != HeaderField.OsdOp)
        {
            throw new FrameFormatException("unexpected payload in a client frame that is not a request");
        }

        return OsdOpCodec.ReadRequestId(reader.ReadBytes());
    }

    private static Frame RequireNoPayload(Frame frame, ReadOnlyMemory<byte> payload) =>
        payload.IsEmpty
            ? frame
            : throw new FrameFormatException(
                $"unexpected payload of {payload.Length} bytes in a frame type that has none"
            );

    private static HandshakeFrame ReadHandshake(ReadOnlySpan<byte> header)
    {
        try
        {
            FrameHeader message = FrameHeader.Parser.ParseFrom(header);
            return message.MessageCase != FrameHeader.MessageOneofCase.None
                ? new HandshakeFrame(message)
                : throw new FrameFormatException("unknown message type");
        }
        catch (InvalidProtocolBufferException e)
        {
            throw new FrameFormatException($"malformed frame header: {e.Message}", e);
        }
    }

    private static OpRejectedFrame ReadOpRejected(ReadOnlySpan<byte> bytes)
    {
        NumericFields n = ReadNumericFields(bytes);
        return new OpRejectedFrame(
            new RequestId(n.First, n.Second),
            new Epoch((uint)n.Third),
            new Epoch((uint)n.Fourth),
            (uint)n.Fifth,
            n.Sixth != 0
        );
    }

    private static PingFrame ReadPing(ReadOnlySpan<byte> bytes)
    {
        NumericFields n = ReadNumericFields(bytes);
        return new PingFrame(n.From, new Epoch((uint)n.Second), n.Third, dialBack: n.Fourth != 0);
    }

    private static PingReplyFrame ReadPingReply(ReadOnlySpan<byte> bytes)
    {
        NumericFields n = ReadNumericFields(bytes);
        return new PingReplyFrame(n.From, new Epoch((uint)n.Second), n.Third, n.Fourth, (DialBackResult)n.Fifth);
    }

    private static PgMessageFrame ReadPgMessage(ReadOnlySpan<byte> bytes, ReadOnlyMemory<byte> payload)
    {
        NumericFields n = ReadNumericFields(bytes);
        if (n.Fifth > (ulong)payload.Length)
        {
            throw new FrameFormatException($"PG message length {n.Fifth} exceeds the payload length {payload.Length}");
        }

        int dataLength = payload.Length - (int)n.Fifth;
        return new PgMessageFrame(
            PgId.FromShardedSeed((long)n.First, (uint)n.Second),
            new OsdId((int)n.Third),
            new Epoch((uint)n.Fourth),
            payload[dataLength..],
            dataLength == 0 ? [] : [payload[..dataLength]]
        )
        {
            Trace = ReadTraceParent(bytes),
        };
    }

    private static TraceParent? ReadTraceParent(ReadOnlySpan<byte> bytes)
    {
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            if (reader.Field == TracePropagation.Field)
            {
                return TracePropagation.Read(reader.ReadBytes());
            }

            reader.Skip();
        }

        return null;
    }

    /// <summary>Reads the leading numeric fields of a message.</summary>
    private static NumericFields ReadNumericFields(ReadOnlySpan<byte> bytes)
    {
        NumericFields numericFields = default;
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case 1:
                    numericFields.First = reader.ReadNumber();
                    break;
                case 2:
                    numericFields.Second = reader.ReadNumber();
                    break;
                case 3:
                    numericFields.Third = reader.ReadNumber();
                    break;
                case 4:
                    numericFields.Fourth = reader.ReadNumber();
                    break;
                case 5:
                    numericFields.Fifth = reader.ReadNumber();
                    break;
                case 6:
                    numericFields.Sixth = reader.ReadNumber();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        return numericFields;
    }

    private struct NumericFields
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
