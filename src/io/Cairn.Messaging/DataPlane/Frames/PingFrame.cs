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
    /// <summary>
    /// Makes a ping or its reply larger than a standard Ethernet packet of 1,500 bytes. Otherwise a link with an MTU
    /// mismatch would pass heartbeats while it drops all data. The size is Ceph's <c>osd_heartbeat_min_size</c>.
    /// </summary>
    /// <remarks>It is a field of the header, which older peers skip, whereas they would refuse a payload.</remarks>
    internal static readonly ReadOnlyMemory<byte> Padding = new byte[2000];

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
        header.WriteBytes(Ping.PaddingFieldNumber, Padding.Span);
        header.EndMessage(mark);
    }
}
