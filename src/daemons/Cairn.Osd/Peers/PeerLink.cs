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
    private readonly Queue<(Frame Frame, IDisposable? Release)> _waiting = new();
    private DataConnection? _connection;
    private DataConnection? _retired;
    private long _waitingBytes;
    private bool _connecting;
    private bool _closed;

    public void Send(Frame frame, IDisposable? release)
    {
        lock (_lock)
        {
            RetireIfOutdated();
            if (_connection is { IsClosed: false } connection)
            {
                connection.Send(frame, release);
                return;
            }

            if (
                _closed
                || _waiting.Count >= MaxQueuedFrames
                || (_waiting.Count > 0 && _waitingBytes + frame.PayloadLength > MaxQueuedBytes)
            )
            {
                release?.Dispose();
                return;
            }

            _waiting.Enqueue((frame, release));
            _waitingBytes += frame.PayloadLength;
            if (!_connecting)
            {
                _connecting = true;
                _ = ConnectAsync(_retired);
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
                (_retired, _connection) = (connection, null);
                connection.Send(new PingFrame(whoami, Epoch.None, 0));
            }
        }
    }

    public void Close()
    {
        lock (_lock)
        {
            _closed = true;
            DropQueuedFrames();
        }

        _stopping.Cancel();
        _connection?.Close();
        _retired?.Close();
    }

    // The peer replies over its own link, except to the last ping.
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

    /// <param name="previous">A connection whose messages must arrive first.</param>
    private async Task ConnectAsync(DataConnection? previous)
    {
        await (previous?.Closed ?? Task.CompletedTask);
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
                lock (_lock)
                {
                    _connection = connection;
                    _connecting = false;
                    while (_waiting.TryDequeue(out (Frame Frame, IDisposable? Release) next))
                    {
                        connection.Send(next.Frame, next.Release);
                    }

                    _waitingBytes = 0;

                    if (_closed)
                    {
                        connection.Close();
                    }
                }

                return;
            }
            catch (Exception e) when (e is IOException or TimeoutException)
            {
                logger.PeerUnreachable(peer, e.Message);
                await Task.Delay(RetryDelay, connector.Time, _stopping.Token)
                    .ContinueWith(static _ => { }, TaskScheduler.Default);
            }
            catch (OperationCanceledException)
            {
                return;
            }
        }
    }

    private void DropQueuedFrames()
    {
        while (_waiting.TryDequeue(out (Frame Frame, IDisposable? Release) dropped))
        {
            dropped.Release?.Dispose();
        }

        _waitingBytes = 0;
    }
}
