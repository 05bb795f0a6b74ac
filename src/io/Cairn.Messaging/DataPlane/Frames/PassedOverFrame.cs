using Cairn.Maps;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>
/// Stands for a client's request that was too large, or whose client has no rights. Its payload was discarded, and it must be refused.
/// </summary>
/// <param name="mapEpoch">The map that the client has.</param>
/// <param name="payloadLength">What it carried, in bytes.</param>
public sealed class PassedOverFrame(RequestId id, Epoch mapEpoch, int payloadLength) : Frame
{
    public RequestId Id { get; } = id;

    public Epoch MapEpoch { get; } = mapEpoch;

    public override int PayloadLength { get; } = payloadLength;

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload) =>
        throw new InvalidOperationException("it is received only");
}
