using Cairn.Maps;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Wire;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>Announces that the sender has the map of this epoch.</summary>
public sealed class MapNoticeFrame(Epoch epoch) : Frame
{
    public Epoch Epoch { get; } = epoch;

    public override int PayloadLength => 0;

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = header.BeginMessage(HeaderField.MapNotice);
        header.WriteVarint(MapNotice.EpochFieldNumber, Epoch.Value);
        header.EndMessage(mark);
    }
}
