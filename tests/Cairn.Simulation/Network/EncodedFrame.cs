using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Wire;

namespace Cairn.Simulation.Network;

/// <summary>A frame in transit, which no longer refers to any buffer of its sender.</summary>
public sealed record EncodedFrame(byte[] Header, byte[] Payload)
{
    public Frame Decode() => Decode(Payload);

    /// <param name="received">The receiver's buffer with the payload. The frame points into it.</param>
    public Frame Decode(ReadOnlyMemory<byte> received) => FrameDecoder.Decode(Header, received);
}
