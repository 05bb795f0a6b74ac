using System.Net;
using System.Net.Sockets;
using Cairn.Linux;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// A TCP or Unix socket driven by an <see cref="EventLoop"/>. Each call is attempted immediately and waits only if the
/// socket is not ready. A pending receive continues on the loop's thread, or on the thread pool until
/// <see cref="MarkEstablished"/> is called, because the handshake is CPU-intensive.
/// </summary>
/// <remarks>
/// The work is done by <see cref="SocketReceiver"/> and <see cref="SocketSender"/>, on one <see cref="LoopSocket"/>.
/// </remarks>
internal sealed class LoopChannel : IByteChannel, ILoopWorkItem
{
    /// <summary>
    /// While a large payload is arriving, the loop is woken once per this many bytes. Otherwise the kernel would wake
    /// it every 64 KiB, eight times as often.
    /// </summary>
    private const int MaxLowWater = 512 << 10;

    private readonly LoopSocket _socket;
    private readonly SocketReceiver _receiving;
    private readonly SocketSender _sending;
    private EventLoop? _next;

    /// <param name="socket">The socket. The channel takes ownership of it.</param>
    public LoopChannel(Socket socket, EventLoop loop)
        : this(socket, loop, Readiness.Ready) { }

    private LoopChannel(Socket socket, EventLoop loop, Readiness sendReadiness)
    {
        socket.Blocking = false; // Needed for sendfile. All other calls pass MSG_DONTWAIT.
        _socket = new LoopSocket(socket, loop, this);
        _receiving = new SocketReceiver(_socket);
        _sending = new SocketSender(_socket, sendReadiness);
        _socket.Register(loop, watchWritable: false);
    }

    /// <summary>
    /// The time after which a local peer that accepts no data is disconnected. For TCP, the kernel enforces this.
    /// </summary>
    public TimeSpan StallTimeout
    {
        set => _sending.StallTimeout = value;
    }

    public bool HasHungUp => _socket.HasHungUp;

    /// <summary>
    /// True only for Unix sockets. Over TCP to a receiver on this host, sendfile costs more than copying.
    /// </summary>
    public bool SupportsSendFile => _socket.IsLocal;

    private bool IsEstablished => !_receiving.Waiter.ContinuesOnThreadPool;

    /// <param name="socket">The socket. This method takes ownership of it, even if it fails.</param>
    /// <exception cref="SocketException">The connection attempt failed.</exception>
    public static async ValueTask<LoopChannel> ConnectAsync(
        Socket socket,
        EndPoint endPoint,
        EventLoop loop,
        CancellationToken cancellationToken
    )
    {
        socket.Blocking = false;
        SocketAddress address = endPoint.Serialize();
        int error = Epoll.Connect((int)socket.SafeHandle.DangerousGetHandle(), address.Buffer.Span[..address.Size]);
        if (error is not (0 or Epoll.InProgress))
        {
            throw Epoll.ToSocketException(error);
        }

        // Register with epoll only now. Before connect is called, a socket is reported as ready for everything.
        LoopChannel channel = new(socket, loop, error == 0 ? Readiness.Ready : Readiness.Unknown);
        try
        {
            using (cancellationToken.UnsafeRegister(static c => ((LoopChannel)c!).Abort(), channel))
            {
                await channel._sending.WaitUntilWritableAsync(0).ConfigureAwait(false);
            }

            cancellationToken.ThrowIfCancellationRequested();
            error = Epoll.GetSocketError(channel._socket.Descriptor);
            return error == 0 ? channel : throw Epoll.ToSocketException(error);
        }
        catch
        {
            channel.Dispose();
            throw;
        }
    }

    public void MarkEstablished()
    {
        _receiving.Waiter.ContinuesOnThreadPool = false;
        _sending.MarkEstablished();
    }

    public void MoveToEventLoop(EventLoop loop) => Volatile.Write(ref _next, loop);

    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken) =>
        IsEstablished || !cancellationToken.CanBeCanceled
            ? ReceiveAsync(buffer, wanted: 1)
            : ReceiveCancellableAsync(buffer, cancellationToken);

    public ValueTask<int> ReceiveBulkAsync(Memory<byte> buffer, CancellationToken cancellationToken) =>
        IsEstablished
            ? ReceiveAsync(buffer, Math.Min(buffer.Length, MaxLowWater))
            : ReceiveAsync(buffer, cancellationToken);

    public ValueTask SendAsync(ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken) =>
        _sending.SendAsync(bytes);

    public ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken cancellationToken) =>
        _sending.SendAsync(parts);

    public ValueTask SendAsync(FileRange range) => _sending.SendAsync(range);

    public void Abort() => _socket.Abort();

    public void Dispose()
    {
        _socket.Close();
        _sending.Dispose();
    }

    void ILoopWorkItem.RunOnLoop() =>
        OnReady(_socket.IsOpen ? Epoll.Readable : Epoll.Readable | Epoll.Writable | Epoll.HungUp);

    void IThreadPoolWorkItem.Execute() => ((ILoopWorkItem)this).RunOnLoop();

    /// <summary>Handles the events reported by epoll. Called on the loop's thread.</summary>
    internal void OnReady(uint events)
    {
        bool receives,
            sends;
        lock (_socket.Lock)
        {
            receives = _receiving.OnEvents(events);
            sends = _sending.OnEvents(events);
        }

        if (sends)
        {
            _sending.Waiter.Complete(0, null);
        }

        if (receives)
        {
            _receiving.RetryPendingReceive();
        }
    }

    private ValueTask<int> ReceiveAsync(Memory<byte> buffer, int wanted)
    {
        if (_next is not null)
        {
            CompletePendingMove();
        }

        return _receiving.ReceiveAsync(buffer, wanted);
    }

    private async ValueTask<int> ReceiveCancellableAsync(Memory<byte> buffer, CancellationToken cancellationToken)
    {
        using (cancellationToken.UnsafeRegister(static channel => ((LoopChannel)channel!).Abort(), this))
        {
            try
            {
                int received = await ReceiveAsync(buffer, wanted: 1).ConfigureAwait(false);
                cancellationToken.ThrowIfCancellationRequested();
                return received;
            }
            catch (IOException) when (cancellationToken.IsCancellationRequested)
            {
                throw new OperationCanceledException(cancellationToken);
            }
        }
    }

    private void CompletePendingMove()
    {
        lock (_socket.Lock)
        {
            EventLoop next = _next!;
            _next = null;
            if (_socket.IsClosed || next == _socket.Loop)
            {
                return;
            }

            _socket.Unregister();
            _socket.Register(next, watchWritable: _sending.Waiter.IsWaiting);
            _receiving.MarkReady();
            _sending.MarkReady();
        }
    }
}
