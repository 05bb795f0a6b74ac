using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>A client's request.</summary>
public sealed class OsdOpFrame(OsdOp op) : Frame
{
    public OsdOp Op { get; } = op;

    /// <summary>
    /// The time at which a resent request was first sent. Its <see cref="OsdOp.AgeMs"/> is computed when the frame is
    /// sent, not when it is queued.
    /// </summary>
    public FirstSendTime? FirstSent { get; init; }

    /// <summary>
    /// The connection's age, by the sender's clock, when the frame was sent. It is 0 if the sender omits it.
    /// </summary>
    public long ConnectedMs { get; init; }

    /// <summary>If this owner withdraws the payload before the frame is encoded, the frame is not sent.</summary>
    public IPayloadOwner? PayloadOwner { get; init; }

    /// <summary>The connection that the frame is sent on.</summary>
    internal DataConnection? Connection { get; set; }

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

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload)
    {
        uint ageMs = FirstSent?.AgeMs ?? Op.AgeMs;

        // A connection's age is sent as at least 1, because 0 means that the sender omitted it.
        DataConnection? connection = Connection;
        long connectedMs = connection is null ? ConnectedMs : Math.Max(1, connection.ConnectedMs);
        OsdOpCodec.Write(header, Op, ageMs, connectedMs, payload);
    }

    internal OsdOpFrame WithTransitDelay(long delayMs)
    {
        OsdOp op = Op.WithDelay(delayMs);
        return ReferenceEquals(op, Op) ? this : new OsdOpFrame(op);
    }
}
