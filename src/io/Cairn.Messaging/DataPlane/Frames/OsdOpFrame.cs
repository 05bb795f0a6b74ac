using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>A client's request.</summary>
public sealed class OsdOpFrame(OsdOp op) : Frame
{
    public OsdOp Op { get; } = op;

    /// <summary>If this owner withdraws the payload before the frame is encoded, the frame is not sent.</summary>
    public IPayloadOwner? PayloadOwner { get; init; }

    public override int PayloadLength
    {
        get
        {
            long total = 0;
            for (int i = 0; i < Op.Steps.Count; i++)
            {
                total += Op.Steps[i].PayloadBytes;
            }

            return (int)total; // RequestLimits keeps the total within the range of an int.
        }
    }

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload) =>
        OsdOpCodec.Write(header, Op, payload);
}
