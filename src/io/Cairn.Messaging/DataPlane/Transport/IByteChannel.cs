using Cairn.Messaging.DataPlane.Loops;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>A connected byte stream: a socket, or TLS over a socket.</summary>
internal interface IByteChannel : IDisposable
{
    /// <returns>The number of bytes received, or 0 at the end of the stream.</returns>
    ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken);

    /// <summary>
    /// Receives part of a large payload. It may wait for more than the first bytes, because the entire buffer will
    /// eventually be filled.
    /// </summary>
    ValueTask<int> ReceiveBulkAsync(Memory<byte> buffer, CancellationToken cancellationToken) =>
        ReceiveAsync(buffer, cancellationToken);

    /// <summary>Sends all of these bytes.</summary>
    ValueTask SendAsync(ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken);

    /// <summary>Sends all parts in order, in as few system calls as possible.</summary>
    ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken cancellationToken);

    /// <summary>Whether <see cref="SendAsync(FileRange)"/> is worth using because it avoids copies.</summary>
    bool SupportsSendFile => false;

    /// <summary>Sends a range of a file.</summary>
    ValueTask SendAsync(FileRange range) => throw new NotSupportedException();

    /// <summary>Whether the peer has closed the stream. Data that it sent earlier may still be unread.</summary>
    bool HasHungUp { get; }

    /// <summary>
    /// Marks the handshake as complete. From now on, callers continue on the loop's thread, and only
    /// <see cref="Abort"/> cancels their waits.
    /// </summary>
    void MarkEstablished() { }

    /// <summary>Moves the socket to another loop, starting with the next receive.</summary>
    void MoveToEventLoop(EventLoop loop) { }

    /// <summary>Shuts down both directions. Pending calls fail.</summary>
    void Abort();
}
