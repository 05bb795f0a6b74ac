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
    private readonly SocketReceiver _receiver;
    private readonly SocketSender _sender;

    /// <summary>The loop that the channel moves to when the next receive starts, if any.</summary>
    private EventLoop? _nextLoop;

    /// <param name="socket">The socket. The channel takes ownership of it.</param>
    public LoopChannel(Socket socket, EventLoop loop)
        : this(socket, loop, Readiness.Ready) { }

    private LoopChannel(Socket socket, EventLoop loop, Readiness sendReadiness)
    {
        socket.Blocking = false; // Only sendfile needs this. All other calls pass MSG_DONTWAIT.
        _socket = new LoopSocket(socket, loop, this);
        _receiver = new SocketReceiver(_socket);
        _sender = new SocketSender(_socket, sendReadiness);
        _socket.Register(loop, watchWritable: false);
    }

    /// <summary>
    /// The time after which a local peer that accepts no data is disconnected. For TCP, the kernel enforces this.
    /// </summary>
    public TimeSpan StallTimeout
    {
        set => _sender.StallTimeout = value;
    }

    public bool HasHungUp => _socket.HasHungUp;

    /// <summary>
    /// True only for Unix sockets. Over TCP to a receiver on this host, sendfile costs more than copying.
    /// </summary>
    public bool SupportsSendFile => _socket.IsLocal;

    private bool IsEstablished => !_receiver.Waiter.ContinuesOnThreadPool;

    /// <summary>Connects a socket without blocking, and returns a channel for it on the given loop.</summary>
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
        bool isConnected = StartConnecting(socket, endPoint);

        // The constructor registers the socket with epoll. That must follow the connect call, because before it a
        // socket is reported as ready for everything.
        Readiness sendReadiness = isConnected ? Readiness.Ready : Readiness.Unknown;
        LoopChannel channel = new(socket, loop, sendReadiness);
        try
        {
            // The socket becomes writable when the attempt has succeeded or failed. Aborting it ends the wait too. The
            // remainder is the number of bytes left to send, and there are none.
            using (AbortOnCancellation(channel, cancellationToken))
            {
                await channel._sender.WaitUntilWritableAsync(remainder: 0).ConfigureAwait(false);
            }

            cancellationToken.ThrowIfCancellationRequested();
            ThrowIfConnectFailed(channel);

            return channel;
        }
        catch
        {
            channel.Dispose();
            throw;
        }
    }

    private static CancellationTokenRegistration AbortOnCancellation(
        LoopChannel channel,
        CancellationToken cancellationToken
    ) => cancellationToken.UnsafeRegister(static state => ((LoopChannel)state!).Abort(), channel);

    /// <summary>Throws the error with which the connection attempt has ended, if any.</summary>
    private static void ThrowIfConnectFailed(LoopChannel channel)
    {
        int error = Epoll.GetSocketError(channel._socket.Descriptor);
        if (error != 0)
        {
            throw Epoll.ToSocketException(error);
        }
    }

    /// <returns>True if the socket connected at once, and false if the attempt is still in progress.</returns>
    private static bool StartConnecting(Socket socket, EndPoint endPoint)
    {
        SocketAddress address = endPoint.Serialize();
        int descriptor = (int)socket.SafeHandle.DangerousGetHandle();
        int error = Epoll.Connect(descriptor, address.Buffer.Span[..address.Size]);
        if (error is not (0 or Epoll.InProgress))
        {
            throw Epoll.ToSocketException(error);
        }

        return error == 0;
    }

    public void MarkEstablished()
    {
        _receiver.Waiter.ContinuesOnThreadPool = false;
        _sender.MarkEstablished();
    }

    public void MoveToEventLoop(EventLoop loop) => Volatile.Write(ref _nextLoop, loop);

    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken)
    {
        // After the handshake, only Abort cancels a receive.
        if (IsEstablished || !cancellationToken.CanBeCanceled)
        {
            return ReceiveAsync(buffer, wanted: 1);
        }

        return ReceiveCancellableAsync(buffer, cancellationToken);
    }

    public ValueTask<int> ReceiveBulkAsync(Memory<byte> buffer, CancellationToken cancellationToken)
    {
        if (!IsEstablished)
        {
            return ReceiveAsync(buffer, cancellationToken);
        }

        return ReceiveAsync(buffer, wanted: Math.Min(buffer.Length, MaxLowWater));
    }

    public ValueTask SendAsync(ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken) =>
        _sender.SendAsync(bytes);

    public ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken cancellationToken) =>
        _sender.SendAsync(parts);

    public ValueTask SendAsync(FileRange range) => _sender.SendAsync(range);

    public void Abort() => _socket.Abort();

    public void Dispose()
    {
        _socket.Close();
        _sender.Dispose();
    }

    /// <summary>
    /// Resumes a receive that yielded to the loop's other sockets. If the socket has been aborted, it wakes both
    /// directions, so that their pending calls fail.
    /// </summary>
    void ILoopWorkItem.RunOnLoop()
    {
        uint events = _socket.IsOpen ? Epoll.Readable : Epoll.Readable | Epoll.Writable | Epoll.HungUp;
        OnReady(events);
    }

    void IThreadPoolWorkItem.Execute() => ((ILoopWorkItem)this).RunOnLoop();

    /// <summary>Handles the events reported by epoll. Called on the loop's thread.</summary>
    internal void OnReady(uint events)
    {
        bool canResumeReceive;
        bool canResumeSend;
        lock (_socket.Lock)
        {
            canResumeReceive = _receiver.OnEvents(events);
            canResumeSend = _sender.OnEvents(events);
        }

        if (canResumeSend)
        {
            _sender.Waiter.Complete(0);
        }

        if (canResumeReceive)
        {
            _receiver.RetryPendingReceive();
        }
    }

    private ValueTask<int> ReceiveAsync(Memory<byte> buffer, int wanted)
    {
        if (_nextLoop is not null)
        {
            CompletePendingMove();
        }

        return _receiver.ReceiveAsync(buffer, wanted);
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

    /// <summary>Moves the socket to the loop that <see cref="MoveToEventLoop"/> specified.</summary>
    private void CompletePendingMove()
    {
        lock (_socket.Lock)
        {
            EventLoop next = _nextLoop!;
            _nextLoop = null;
            if (_socket.IsClosed || next == _socket.Loop)
            {
                return;
            }

            _socket.Unregister();
            _socket.Register(next, watchWritable: _sender.Waiter.IsWaiting);
            _receiver.MarkReady();
            _sender.MarkReady();
        }
    }
}
