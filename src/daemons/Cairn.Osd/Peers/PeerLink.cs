using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Peers;

/// <summary>
/// Sends messages to one incarnation of another OSD. It connects on demand and reconnects when the connection breaks. Messages in flight at
/// that time are lost; PGs resend whatever is not acknowledged.
/// </summary>
internal sealed class PeerLink(OsdId peer, HostPort address, DataConnector connector, ILogger logger) : IFrameHandler
{
    private const int MaxQueuedFrames = 10_000;
    private const long MaxQueuedBytes = 64 << 20;
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    private readonly Lock _lock = new();
    private readonly CancellationTokenSource _stopping = new();
    private readonly Queue<(Frame Frame, IDisposable? Release)> _waiting = new();
    private DataConnection? _connection;
    private long _waitingBytes;
    private bool _connecting;
    private bool _closed;

    public void Send(Frame frame, IDisposable? release)
    {
        lock (_lock)
        {
            if (_connection is { IsClosed: false } connection)
            {
                connection.Send(frame, release);
                return;
            }

            if (_closed || _waiting.Count >= MaxQueuedFrames
                || (_waiting.Count > 0 && _waitingBytes + frame.PayloadLength > MaxQueuedBytes))
            {
                release?.Dispose();
                return;
            }

            _waiting.Enqueue((frame, release));
            _waitingBytes += frame.PayloadLength;
            if (!_connecting)
            {
                _connecting = true;
                _ = ConnectAsync();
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
    }

    // The peer replies over its own link, so nothing is expected here except the connection closing.
    void IFrameHandler.OnFrame(DataConnection connection, Frame frame, PooledBuffer payload) => payload.Dispose();

    void IFrameHandler.OnClosed(DataConnection connection, Exception? reason) => logger.PeerLinkClosed(peer, reason?.Message ?? "closed");

    private async Task ConnectAsync()
    {
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                DataConnection connection =
                    await connector.ConnectAsync(address, EntityName.Osd(peer.Value), this, _stopping.Token);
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
                await Task.Delay(RetryDelay, connector.Time, _stopping.Token).ContinueWith(static _ => { }, TaskScheduler.Default);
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
