using Cairn.Maps;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Wire;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>
/// Reports that the OSD dropped a request. If <paramref name="backoff"/> is 0, the OSD has not been the PG's primary
/// continuously since the request's epoch, and the client resends the request once its map has reached
/// <paramref name="epoch"/>.
/// </summary>
/// <param name="opEpoch">The map epoch of the dropped request, which distinguishes its attempts.</param>
/// <param name="backoff">
/// If not 0, the ID of a backoff: the PG cannot serve requests now, and the OSD has no capacity to queue them.
/// </param>
/// <param name="isObjectBackoff">Whether the backoff applies only to the request's object.</param>
public sealed class OpRejectedFrame(
    RequestId id,
    Epoch opEpoch,
    Epoch epoch,
    uint backoff = 0,
    bool isObjectBackoff = false
) : Frame
{
    public RequestId Id { get; } = id;

    public Epoch OpEpoch { get; } = opEpoch;

    public Epoch Epoch { get; } = epoch;

    public uint Backoff { get; } = backoff;

    public bool IsObjectBackoff { get; } = isObjectBackoff;

    public override int PayloadLength => 0;

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = header.BeginMessage(HeaderField.OpRejected);
        header.WriteFixed64(OpRejected.ClientFieldNumber, Id.Client);
        header.WriteVarint(OpRejected.SequenceFieldNumber, Id.Sequence);
        header.WriteVarint(OpRejected.OpEpochFieldNumber, OpEpoch.Value);
        header.WriteVarint(OpRejected.EpochFieldNumber, Epoch.Value);
        header.WriteVarint(OpRejected.BackoffFieldNumber, Backoff);
        header.WriteBool(OpRejected.ObjectOnlyFieldNumber, IsObjectBackoff);
        header.EndMessage(mark);
    }
}
