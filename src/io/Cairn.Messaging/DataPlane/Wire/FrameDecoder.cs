using System.Runtime.CompilerServices;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Tracing;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Google.Protobuf;
using OsdOp = Cairn.Objects.Operations.OsdOp;
using TraceParent = Cairn.Objects.Operations.TraceParent;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Decodes a frame's header and payload into a message.</summary>
internal static class FrameDecoder
{
    /// <summary>In the messages other than requests and replies, all fields up to this number are integers.</summary>
    private const int LastNumericField = 6;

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
            HeaderField.OsdOp => ReadOsdOp(reader.ReadBytes(), payload),
            HeaderField.OsdOpReply => new OsdOpReplyFrame(OsdOpReplyCodec.Read(reader.ReadBytes(), payload)),
            HeaderField.PgMessage => ReadPgMessage(reader.ReadBytes(), payload),
            HeaderField.OpRejected => RequireNoPayload(ReadOpRejected(reader.ReadBytes()), payload),
            HeaderField.Ping => RequireNoPayload(ReadPing(reader.ReadBytes()), payload),
            HeaderField.PingReply => RequireNoPayload(ReadPingReply(reader.ReadBytes()), payload),
            HeaderField.MapNotice => RequireNoPayload(ReadMapNotice(reader.ReadBytes()), payload),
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

    private static Frame RequireNoPayload(Frame frame, ReadOnlyMemory<byte> payload)
    {
        if (!payload.IsEmpty)
        {
            throw new FrameFormatException(
                $"unexpected payload of {payload.Length} bytes in a frame type that has none"
            );
        }

        return frame;
    }

    private static HandshakeFrame ReadHandshake(ReadOnlySpan<byte> header)
    {
        FrameHeader message;
        try
        {
            message = FrameHeader.Parser.ParseFrom(header);
        }
        catch (InvalidProtocolBufferException e)
        {
            throw new FrameFormatException($"malformed frame header: {e.Message}", e);
        }

        // The first field selects the decoder, but the generated parser keeps the last. That could be a request.
        bool isHandshake =
            message.MessageCase
            is FrameHeader.MessageOneofCase.Hello
                or FrameHeader.MessageOneofCase.HelloReply
                or FrameHeader.MessageOneofCase.AuthProof
                or FrameHeader.MessageOneofCase.Refused;
        if (!isHandshake)
        {
            throw new FrameFormatException("unknown message type");
        }

        return new HandshakeFrame(message);
    }

    private static OsdOpFrame ReadOsdOp(ReadOnlySpan<byte> bytes, ReadOnlyMemory<byte> payload) =>
        new(OsdOpCodec.Read(bytes, payload));

    private static MapNoticeFrame ReadMapNotice(ReadOnlySpan<byte> bytes)
    {
        NumericFields fields = ReadNumericFields(bytes);
        Epoch epoch = new((uint)fields[MapNotice.EpochFieldNumber]);
        return new MapNoticeFrame(epoch);
    }

    private static OpRejectedFrame ReadOpRejected(ReadOnlySpan<byte> bytes)
    {
        NumericFields fields = ReadNumericFields(bytes);
        RequestId id = new(fields[OpRejected.ClientFieldNumber], fields[OpRejected.SequenceFieldNumber]);
        Epoch opEpoch = new((uint)fields[OpRejected.OpEpochFieldNumber]);
        Epoch epoch = new((uint)fields[OpRejected.EpochFieldNumber]);
        uint backoff = (uint)fields[OpRejected.BackoffFieldNumber];
        bool isObjectBackoff = fields[OpRejected.ObjectOnlyFieldNumber] != 0;
        return new OpRejectedFrame(id, opEpoch, epoch, backoff, isObjectBackoff);
    }

    private static PingFrame ReadPing(ReadOnlySpan<byte> bytes)
    {
        NumericFields fields = ReadNumericFields(bytes);
        OsdId from = new((int)fields[Ping.FromFieldNumber]);
        Epoch epoch = new((uint)fields[Ping.EpochFieldNumber]);
        ulong stamp = fields[Ping.StampFieldNumber];
        bool dialBack = fields[Ping.DialBackFieldNumber] != 0;
        return new PingFrame(from, epoch, stamp, dialBack);
    }

    private static PingReplyFrame ReadPingReply(ReadOnlySpan<byte> bytes)
    {
        NumericFields fields = ReadNumericFields(bytes);
        OsdId from = new((int)fields[PingReply.FromFieldNumber]);
        Epoch epoch = new((uint)fields[PingReply.EpochFieldNumber]);
        ulong stamp = fields[PingReply.StampFieldNumber];
        ulong replyStamp = fields[PingReply.ReplyStampFieldNumber];
        DialBackResult reach = (DialBackResult)fields[PingReply.DialBackResultFieldNumber];
        return new PingReplyFrame(from, epoch, stamp, replyStamp, reach);
    }

    /// <summary>
    /// Decodes a message between storage daemons (OSDs) about a placement group (PG). The frame's header is in
    /// <paramref name="bytes"/>. The payload holds any bulk data, followed by the message's own encoding (the body).
    /// </summary>
    private static PgMessageFrame ReadPgMessage(ReadOnlySpan<byte> bytes, ReadOnlyMemory<byte> payload)
    {
        NumericFields fields = ReadNumericFields(bytes);
        ulong bodyLength = fields[PgMessage.BodyLengthFieldNumber];
        if (bodyLength > (ulong)payload.Length)
        {
            throw new FrameFormatException(
                $"PG message length {bodyLength} exceeds the payload length {payload.Length}"
            );
        }

        // The sharded seed packs the PG's number within its pool and its shard, if any, into one value.
        long pool = (long)fields[PgMessage.PoolFieldNumber];
        uint shardedSeed = (uint)fields[PgMessage.SeedFieldNumber];
        PgId pg = PgId.FromShardedSeed(pool, shardedSeed);
        OsdId from = new((int)fields[PgMessage.FromFieldNumber]);
        Epoch epoch = new((uint)fields[PgMessage.EpochFieldNumber]);

        // The payload is the bulk data followed by the body.
        int dataLength = payload.Length - (int)bodyLength;
        ReadOnlyMemory<byte> body = payload[dataLength..];
        IReadOnlyList<ReadOnlyMemory<byte>> data = dataLength == 0 ? [] : [payload[..dataLength]];
        return new PgMessageFrame(pg, from, epoch, body, data) { Trace = ReadTraceParent(bytes) };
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
        NumericFields fields = default;
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            if (reader.Field <= LastNumericField)
            {
                fields[reader.Field] = reader.ReadNumber();
            }
            else
            {
                reader.Skip();
            }
        }

        return fields;
    }

    /// <summary>The values of a message's integer fields, indexed by field number. An absent field is 0.</summary>
    [InlineArray(LastNumericField + 1)]
    private struct NumericFields
    {
        private ulong _first;
    }
}
