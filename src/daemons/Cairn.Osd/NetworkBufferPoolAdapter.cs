using Cairn.Messaging.DataPlane;
using Cairn.Store;

namespace Cairn.Osd;

/// <summary>
/// Lets the store serve reads from the arrays that the network uses to receive writes, so that an OSD that writes and
/// then reads large objects keeps one set of buffers instead of two.
/// </summary>
internal sealed class NetworkBufferPoolAdapter : IReadBufferPool
{
    public (byte[] Array, int Start) Rent(int length) => PayloadArrayPool.Rent(length);

    public void Return(byte[] array) => PayloadArrayPool.Return(array);
}
