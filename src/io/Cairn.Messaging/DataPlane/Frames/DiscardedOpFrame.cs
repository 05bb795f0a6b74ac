using Cairn.Maps;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>
/// A placeholder for a client request that was too large or whose client has no capabilities. Its payload was
/// discarded, and the request must be rejected.
/// </summary>
/// <param name="mapEpoch">The epoch of the client's map.</param>
/// <param name="payloadLength">The length of the discarded payload in bytes.</param>
public sealed class DiscardedOpFrame(RequestId id, Epoch mapEpoch, int payloadLength) : Frame
{
    public RequestId Id { get; } = id;

    public Epoch MapEpoch { get; } = mapEpoch;

    public override int PayloadLength { get; } = payloadLength;

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload) =>
        throw new InvalidOperationException("this frame type cannot be sent");
}
