using Cairn.Maps;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>
/// The OSD dropped a request. If there is no <paramref name="backoff"/>, the OSD has not been the PG's primary ever since the request's
/// epoch. The client then resends it by a map of at least <paramref name="epoch"/>.
/// </summary>
/// <param name="opEpoch">The map epoch of the request that was dropped, which tells its attempts apart.</param>
/// <param name="backoff">
/// If not 0, the number of an order to back off: the PG can't serve now, and the OSD has no room for waiting requests.
/// </param>
/// <param name="isOfObject">Only the request's object can't be served.</param>
public sealed class OpRejectedFrame(RequestId id, Epoch opEpoch, Epoch epoch, uint backoff = 0, bool isOfObject = false) : Frame
{
    public RequestId Id { get; } = id;

    public Epoch OpEpoch { get; } = opEpoch;

    public Epoch Epoch { get; } = epoch;

    public uint Backoff { get; } = backoff;

    public bool IsOfObject { get; } = isOfObject;

    public override int PayloadLength => 0;

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = header.Begin(HeaderField.OpRejected);
        header.Fixed64(1, Id.Client);
        header.Varint(2, Id.Sequence);
        header.Varint(3, OpEpoch.Value);
        header.Varint(4, Epoch.Value);
        header.Varint(5, Backoff);
        header.Flag(6, IsOfObject);
        header.End(mark);
    }
}
