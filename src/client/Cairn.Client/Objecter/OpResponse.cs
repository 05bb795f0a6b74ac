using Cairn.Messaging.DataPlane;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// A reply and the buffer that holds its data. The caller that awaits it owns the payload and must dispose it.
/// </summary>
internal readonly record struct OpResponse(OsdOpReply Reply, PooledBuffer Payload) : IDisposable
{
    public void Dispose() => Payload.Dispose();
}
