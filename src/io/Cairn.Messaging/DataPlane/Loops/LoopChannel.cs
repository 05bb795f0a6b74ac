using System.Net;
using System.Net.Sockets;
using Cairn.Linux;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// A TCP or Unix socket for which an <see cref="EventLoop"/> waits. Each call is tried at once, and waits only if the socket is not ready.
/// Whoever waits to receive continues in the loop's thread. Until <see cref="Establish"/> it is the thread pool, since a handshake computes
/// for long.
/// </summary>
/// <remarks>The work is done by <see cref="ReceiveSide"/> and <see cref="SendSide"/>, on one <see cref="LoopSocket"/>.</remarks>
internal sealed class LoopChannel : IByteChannel, ITurnWork
{
    /// <summary>
    /// While a large payload arrives, the loop is woken for this many bytes at a time. Otherwise the kernel would wake it for every 64 KiB,
    /// eight times as often.
    /// </summary>
    private const int LowWaterMax = 512 << 10;

    private readonly LoopSocket _socket;
    private readonly ReceiveSide _receiving;
    private readonly SendSide _sending;
    private EventLoop? _next;

    /// <param name="socket">The socket, which the channel owns from now on.</param>
    public LoopChannel(Socket socket, EventLoop loop)
        : this(socket, loop, Readiness.Ready)
    {
    }

    private LoopChannel(Socket socket, EventLoop loop, Readiness toSend)
    {
        socket.Blocking = false; // For sendfile. All other calls say themselves that they must not block.
        _socket = new LoopSocket(socket, loop, this);
        _receiving = new ReceiveSide(_socket);
        _sending = new SendSide(_socket, toSend);
        _socket.Join(loop, awaitsRoom: false);
    }

    /// <summary>A local peer that takes no data for this long loses the connection. Over TCP the kernel sees to that.</summary>
    public TimeSpan StallTimeout
    {
        set => _sending.StallTimeout = value;
    }

    public bool HasHungUp => _socket.HasHungUp;

    /// <summary>
    /// Only a Unix socket does. To send from a file over TCP, to a receiver on this machine, costs more than copying does.
    /// </summary>
    public bool TakesFiles => _socket.IsLocal;

    private bool IsEstablished => !_receiving.Caller.RunsElsewhere;

    /// <param name="socket">The socket. This method takes ownership of it, even if it fails.</param>
    /// <exception cref="SocketException">It can't be connected.</exception>
    public static async ValueTask<LoopChannel> ConnectAsync(
        Socket socket, EndPoint endPoint, EventLoop loop, CancellationToken cancellationToken)
    {
        socket.Blocking = false;
        SocketAddress address = endPoint.Serialize();
        int error = Epoll.Connect((int)socket.SafeHandle.DangerousGetHandle(), address.Buffer.Span[..address.Size]);
        if (error is not (0 or Epoll.InProgress))
        {
            throw Epoll.ToSocketException(error);
        }

        // The channel registers with epoll only now. Before connect is called, a socket counts as ready for everything.
        LoopChannel channel = new(socket, loop, error == 0 ? Readiness.Ready : Readiness.Unknown);
        try
        {
            using (cancellationToken.UnsafeRegister(static c => ((LoopChannel)c!).Abort(), channel))
            {
                await channel._sending.WhenWritable(0).ConfigureAwait(false);
            }

            cancellationToken.ThrowIfCancellationRequested();
            error = Epoll.PendingError(channel._socket.Descriptor);
            return error == 0 ? channel : throw Epoll.ToSocketException(error);
        }
        catch
        {
            channel.Dispose();
            throw;
        }
    }

    /// <summary>
    /// The handshake is done. From now on callers continue in the loop's thread, and only <see cref="Abort"/> ends their waiting.
    /// </summary>
    public void Establish()
    {
        _receiving.Caller.RunsElsewhere = false;
        _sending.Establish();
    }

    /// <summary>Gives the socket to another loop, which takes over with the next receive.</summary>
    public void MoveTo(EventLoop loop) => Volatile.Write(ref _next, loop);

    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken) =>
        IsEstablished || !cancellationToken.CanBeCanceled
            ? ReceiveAsync(buffer, wanted: 1)
            : ReceiveCancellableAsync(buffer, cancellationToken);

    public ValueTask<int> ReceiveBulkAsync(Memory<byte> buffer, CancellationToken cancellationToken) =>
        IsEstablished ? ReceiveAsync(buffer, Math.Min(buffer.Length, LowWaterMax)) : ReceiveAsync(buffer, cancellationToken);

    public ValueTask SendAsync(ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken) => _sending.SendAsync(bytes);

    public ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken cancellationToken) => _sending.SendAsync(parts);

    public ValueTask SendAsync(FileRange range) => _sending.SendAsync(range);

    public void Abort() => _socket.Abort();

    public void Dispose()
    {
        _socket.Close();
        _sending.Dispose();
    }

    void ITurnWork.RunInTurn() => OnReady(_socket.IsOpen ? Epoll.Readable : Epoll.Readable | Epoll.Writable | Epoll.HungUp);

    void IThreadPoolWorkItem.Execute() => ((ITurnWork)this).RunInTurn();

    /// <summary>Takes the events that epoll reports. The loop's thread calls this.</summary>
    internal void OnReady(uint events)
    {
        bool receives, sends;
        lock (_socket.Lock)
        {
            receives = _receiving.OnEvents(events);
            sends = _sending.OnEvents(events);
        }

        if (sends)
        {
            _sending.Caller.Complete(0, null);
        }

        if (receives)
        {
            _receiving.Retry();
        }
    }

    private ValueTask<int> ReceiveAsync(Memory<byte> buffer, int wanted)
    {
        if (_next is not null)
        {
            Move();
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

    private void Move()
    {
        lock (_socket.Lock)
        {
            EventLoop next = _next!;
            _next = null;
            if (_socket.IsClosed || next == _socket.Loop)
            {
                return;
            }

            _socket.Leave();
            _socket.Join(next, awaitsRoom: _sending.Caller.Waits);
            _receiving.NoteReady();
            _sending.NoteReady();
        }
    }
}
