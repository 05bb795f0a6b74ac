using System.Buffers;
using Cairn.Hosting.Wire;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Wire;
using Google.Protobuf;

namespace Cairn.Hosting;

/// <summary>
/// Converts operations between the object service's messages and the core records. It uses the data-plane codec so that
/// both paths have the same semantics.
/// </summary>
public static class OperationMessageCodec
{
    /// <param name="payload">The data of the steps. The operation references this memory.</param>
    /// <exception cref="FrameFormatException">The message is malformed.</exception>
    public static Objects.Operations.OsdOp DecodeRequest(OsdOpRequest message, ReadOnlyMemory<byte> payload) =>
        OsdOpCodec.Read(message.ToByteArray(), payload);

    /// <summary>Converts a reply, and copies all its data.</summary>
    public static OperateReply EncodeReply(Objects.Operations.OsdOpReply reply)
    {
        ProtoWriter header = new();
        List<ReadOnlyMemory<byte>> payload = [];
        new OsdOpReplyFrame(reply).Encode(header, payload);

        // ArrayBufferWriter does not accept a capacity of 0.
        int payloadBytes = payload.Sum(static part => part.Length);
        ArrayBufferWriter<byte> data = new(Math.Max(1, payloadBytes));
        foreach (ReadOnlyMemory<byte> part in payload)
        {
            data.Write(part.Span);
        }

        return new OperateReply
        {
            Reply = FrameHeader.Parser.ParseFrom(header.Written).OsdOpReply,
            Payload = UnsafeByteOperations.UnsafeWrap(data.WrittenMemory),
        };
    }
}
