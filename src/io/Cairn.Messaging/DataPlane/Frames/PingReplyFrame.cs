using Cairn.Maps;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Wire;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>The reply to a heartbeat.</summary>
/// <param name="stamp">The timestamp from the ping.</param>
/// <param name="replyStamp">The responder's monotonic clock, in nanoseconds.</param>
/// <param name="reach">The result of the dial-back attempt.</param>
public sealed class PingReplyFrame(
    OsdId from,
    Epoch epoch,
    ulong stamp,
    ulong replyStamp,
    DialBackResult reach = DialBackResult.NotTried
) : Frame
{
    public OsdId From { get; } = from;

    public Epoch Epoch { get; } = epoch;

    public ulong Stamp { get; } = stamp;

    public ulong ReplyStamp { get; } = replyStamp;

    public DialBackResult Reach { get; } = reach;

    public override int PayloadLength => 0;

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = header.BeginMessage(HeaderField.PingReply);
        header.WriteVarint(PingReply.FromFieldNumber, (ulong)From.Value);
        header.WriteVarint(PingReply.EpochFieldNumber, Epoch.Value);
        header.WriteVarint(PingReply.StampFieldNumber, Stamp);
        header.WriteVarint(PingReply.ReplyStampFieldNumber, ReplyStamp);
        header.WriteVarint(PingReply.DialBackResultFieldNumber, (ulong)Reach);
        header.WriteBytes(PingReply.PaddingFieldNumber, PingFrame.Padding.Span);
        header.EndMessage(mark);
    }
}
