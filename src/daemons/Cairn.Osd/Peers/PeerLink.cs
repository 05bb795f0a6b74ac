using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Peers;

/// <summary>
/// Sends messages to one incarnation of another OSD. It connects on demand and reconnects when the connection breaks.
/// Messages in flight at that time are lost; PGs resend whatever is not acknowledged.
/// </summary>
internal sealed class PeerLink(OsdId whoami, OsdId peer, HostPort address, DataConnector connector, ILogger logger)
    : IFrameHandler
{
    private const int MaxQueuedFrames = 10_000;
    private const long MaxQueuedBytes = 64 << 20;
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    private readonly Lock _lock = new();
    private readonly CancellationTokenSource _stopping = new();

    /// <summary>The frames that wait for a connection.</summary>
    private readonly Queue<QueuedFrame> _waiting = new();
    private DataConnection? _connection;

    /// <summary>The connection that <see cref="RetireIfOutdated"/> last took out of use.</summary>
    private DataConnection? _retired;
    private long _waitingBytes;
    private bool _isConnecting;
    private bool _isClosed;

    /// <summary>
    /// Sends a frame, or queues it until there is a connection. The frame is dropped if the link is closed or the queue
    /// is full.
    /// </summary>
    /// <param name="frame">The frame to send.</param>
    /// <param name="release">The owner of the frame's data. It is disposed when the frame is sent or dropped.</param>
    public void Send(Frame frame, IDisposable? release)
    {
        lock (_lock)
        {
            // If the cluster has changed its connection mode, this moves _connection to _retired, so a new one is
            // opened.
            RetireIfOutdated();
            if (_connection is { IsClosed: false } connection)
            {
                connection.Send(frame, release);
                return;
            }

            if (_isClosed || !HasRoomInQueue(frame))
            {
                release?.Dispose();
                return;
            }

            _waiting.Enqueue(new QueuedFrame(frame, release));
            _waitingBytes += frame.PayloadLength;

            // One background task connects and then sends the queued frames. It first waits for a retired connection to
            // close, so that messages stay in order.
            if (!_isConnecting)
            {
                _isConnecting = true;
                _ = ConnectAsync(previous: _retired);
            }
        }
    }

    /// <summary>
    /// Stops using a connection whose mode is outdated. It is closed when the peer answers a ping, and has therefore
    /// received all messages.
    /// </summary>
    public void RetireIfOutdated()
    {
        lock (_lock)
        {
            if (_connection is { HasOutdatedMode: true } connection)
            {
                _retired = connection;
                _connection = null;
                connection.Send(new PingFrame(whoami, Epoch.None, 0));
            }
        }
    }

    public void Close()
    {
        lock (_lock)
        {
            _isClosed = true;
            DropQueuedFrames();
        }

        _stopping.Cancel();
        _connection?.Close();
        _retired?.Close();
    }

    // The peer sends its messages over its own link. It uses this one only to answer the ping on a retired connection.
    void IFrameHandler.OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        payload.Dispose();
        if (frame is PingReplyFrame)
        {
            connection.Close();
        }
    }

    void IFrameHandler.OnClosed(DataConnection connection, Exception? reason) =>
        logger.PeerLinkClosed(peer, reason?.Message ?? "closed");

    /// <summary>
    /// Whether another frame may be queued. An empty queue accepts a frame of any size. The caller holds the lock.
    /// </summary>
    private bool HasRoomInQueue(Frame frame)
    {
        if (_waiting.Count >= MaxQueuedFrames)
        {
            return false;
        }

        return _waiting.Count == 0 || _waitingBytes + frame.PayloadLength <= MaxQueuedBytes;
    }

    /// <summary>Connects to the peer, and retries until that succeeds or the link is closed.</summary>
    /// <param name="previous">A connection whose messages must arrive first.</param>
    private async Task ConnectAsync(DataConnection? previous)
    {
        if (previous is not null)
        {
            await previous.Closed;
        }

        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                DataConnection connection = await connector.ConnectAsync(
                    address,
                    EntityName.Osd(peer.Value),
                    this,
                    _stopping.Token
                );
                OnConnected(connection);
                return;
            }
            catch (Exception e) when (e is IOException or TimeoutException)
            {
                logger.PeerUnreachable(peer, e.Message);
                await WaitForRetryOrCloseAsync();
            }
            catch (OperationCanceledException)
            {
                return;
            }
        }
    }

    /// <summary>Completes after the retry delay, or as soon as the link is closed. It never throws.</summary>
    private Task WaitForRetryOrCloseAsync()
    {
        // The empty continuation keeps a canceled delay from throwing.
        Task delay = Task.Delay(RetryDelay, connector.Time, _stopping.Token);
        return delay.ContinueWith(static _ => { }, TaskScheduler.Default);
    }

    /// <summary>Starts to use a new connection, and sends the queued frames on it.</summary>
    private void OnConnected(DataConnection connection)
    {
        lock (_lock)
        {
            _connection = connection;
            _isConnecting = false;
            while (_waiting.TryDequeue(out QueuedFrame next))
            {
                connection.Send(next.Frame, next.Release);
            }

            _waitingBytes = 0;

            // The link may have been closed while this connection was being established.
            if (_isClosed)
            {
                connection.Close();
            }
        }
    }

    /// <summary>Empties the queue and releases the data of its frames. The caller holds the lock.</summary>
    private void DropQueuedFrames()
    {
        while (_waiting.TryDequeue(out QueuedFrame dropped))
        {
            dropped.Release?.Dispose();
        }

        _waitingBytes = 0;
    }

    private readonly record struct QueuedFrame(Frame Frame, IDisposable? Release);
}
