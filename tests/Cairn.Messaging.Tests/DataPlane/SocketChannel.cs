using System.Net.Sockets;
using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>A channel that leaves its socket usable, for tests that send raw bytes after the handshake.</summary>
internal sealed class SocketChannel(Socket socket) : IByteChannel
{
    public bool HasHungUp => false;

    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken token) =>
        socket.ReceiveAsync(buffer, token);

    public async ValueTask SendAsync(ReadOnlyMemory<byte> bytes, CancellationToken token) =>
        await socket.SendAsync(bytes, token);

    public async ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken token) =>
        await socket.SendAsync(parts);

    public void Abort() => socket.Dispose();

    public void Dispose() => socket.Dispose();
}
