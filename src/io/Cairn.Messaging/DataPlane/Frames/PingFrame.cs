using Cairn.Maps;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Wire;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>A heartbeat.</summary>
/// <param name="stamp">The sender's monotonic clock, in nanoseconds.</param>
/// <param name="dialBack">
/// Whether the reply should state if the receiver can connect to the sender's address in the map.
/// </param>
public sealed class PingFrame(OsdId from, Epoch epoch, ulong stamp, bool dialBack = false) : Frame
{
    public OsdId From { get; } = from;

    public Epoch Epoch { get; } = epoch;

    public ulong Stamp { get; } = stamp;

    public bool DialBack { get; } = dialBack;

    public override int PayloadLength => 0;

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = header.BeginMessage(HeaderField.Ping);
        header.WriteVarint(Ping.FromFieldNumber, (ulong)From.Value);
        header.WriteVarint(Ping.EpochFieldNumber, Epoch.Value);
        header.WriteVarint(Ping.StampFieldNumber, Stamp);
        header.WriteBool(Ping.DialBackFieldNumber, DialBack);
        header.EndMessage(mark);
    }
}
