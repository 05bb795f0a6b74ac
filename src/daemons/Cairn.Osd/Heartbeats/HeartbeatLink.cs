using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Wire;
using Cairn.Osd.Peers;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// A connection for heartbeats to one incarnation of a peer. It stays open, so that a break is noticed at once. Then it is opened again: if
/// the peer's host refuses that, the process is gone.
/// </summary>
internal sealed class HeartbeatLink(
    OsdId peer, Epoch upFrom, PeerNetwork network, HostPort address, DataConnector connector, HeartbeatService service) : IFrameHandler
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);
    private readonly CancellationTokenSource _stopping = new();
    private volatile DataConnection? _connection;

    public Epoch UpFrom => upFrom;

    public bool IsConnected => _connection is not null;

    public void Start() => _ = ConnectAsync();

    public void Send(PingFrame ping) => _connection?.Send(ping);

    public void Close()
    {
        _stopping.Cancel();
        _connection?.Close();
    }

    void IFrameHandler.OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        payload.Dispose();
        if (frame is PingReplyFrame reply && reply.From == peer)
        {
            if (reply.Reach == Reach.NotTried)
            {
                service.Answered(peer, upFrom, network, reply.Stamp);
            }
            else
            {
                service.Told(reply.Reach);
            }
        }
    }

    void IFrameHandler.OnClosed(DataConnection connection, Exception? reason)
    {
        Forget(connection);
        if (!_stopping.IsCancellationRequested)
        {
            _ = ConnectAsync();
        }
    }

    private void Forget(DataConnection connection) => Interlocked.CompareExchange(ref _connection, null, connection);

    private async Task ConnectAsync()
    {
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                DataConnection connection = await connector.ConnectAsync(address, EntityName.Osd(peer.Value), this, _stopping.Token);
                _connection = connection;
                if (_stopping.IsCancellationRequested)
                {
                    connection.Close(); // Close was called before the connection was there.
                }

                if (connection.IsClosed)
                {
                    Forget(connection); // OnClosed connects again, or has begun to.
                }

                return;
            }
            catch (IOException e) when (e.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionRefused })
            {
                service.Refused(peer, upFrom, network);
            }
            catch (Exception e) when (e is IOException or TimeoutException)
            {
                // The peer may be only slow. If it is not, its silence tells.
            }
            catch (OperationCanceledException)
            {
                return;
            }

            try
            {
                await Task.Delay(RetryDelay, connector.Time, _stopping.Token);
            }
            catch (OperationCanceledException)
            {
                return;
            }
        }
    }
}
