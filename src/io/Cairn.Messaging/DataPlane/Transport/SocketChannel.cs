using System.Net.Sockets;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>A byte channel over plain TCP.</summary>
internal sealed class SocketChannel(Socket socket) : IByteChannel
{
    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken) =>
        socket.ReceiveAsync(buffer, SocketFlags.None, cancellationToken);

    public async ValueTask SendAsync(ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken)
    {
        // SendAsync on a stream socket returns early only if it was canceled or failed. The loop exists only because the contract allows
        // partial sends.
        while (bytes.Length > 0)
        {
            int sent = await socket.SendAsync(bytes, SocketFlags.None, cancellationToken).ConfigureAwait(false);
            bytes = bytes[sent..];
        }
    }

    public async ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken cancellationToken)
    {
        long total = 0;
        foreach (ArraySegment<byte> part in parts)
        {
            total += part.Count;
        }

        int sent = await socket.SendAsync(parts, SocketFlags.None).WaitAsync(cancellationToken).ConfigureAwait(false);
        if (sent != total)
        {
            throw new IOException($"incomplete socket write: sent {sent} of {total} bytes");
        }
    }

    public bool HasHungUp => SocketConfigurator.HasHungUp(socket);

    public void Abort()
    {
        try
        {
            socket.Shutdown(SocketShutdown.Both);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The socket is already closed.
        }

        socket.Dispose();
    }

    public void Dispose() => Abort();
}
