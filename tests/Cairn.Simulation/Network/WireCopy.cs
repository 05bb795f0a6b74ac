using System.Buffers;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;

namespace Cairn.Simulation.Network;

/// <summary>
/// Produces a message as the receiver sees it. Every message goes through the real codec, so anything that is lost on
/// the wire is also lost here.
/// </summary>
public static class WireCopy
{
    public static PgMessage Create(PgMessage message)
    {
        var header = new ArrayBufferWriter<byte>(256);
        var payload = new List<ReadOnlyMemory<byte>>();
        PgMessageCodec.Encode(message, header, payload);
        return PgMessageCodec.Decode(header.WrittenSpan, Join(payload));
    }

    public static OsdOp Create(OsdOpFrame request)
    {
        var copy = (OsdOpFrame)Clone(request);
        return copy.Op;
    }

    /// <summary>Returns a frame that shares no memory with the given one.</summary>
    public static Frame Clone(Frame frame) => Encode(frame).Decode();

    public static EncodedFrame Encode(Frame frame)
    {
        var header = new ProtoWriter();
        var payload = new List<ReadOnlyMemory<byte>>();
        frame.Encode(header, payload);
        return new EncodedFrame(header.Written.ToArray(), Join(payload));
    }

    private static byte[] Join(List<ReadOnlyMemory<byte>> payload)
    {
        int length = payload.Sum(static part => part.Length);
        byte[] data = GC.AllocateUninitializedArray<byte>(length);
        int offset = 0;
        foreach (ReadOnlyMemory<byte> part in payload)
        {
            part.CopyTo(data.AsMemory(offset));
            offset += part.Length;
        }

        return data;
    }
}
