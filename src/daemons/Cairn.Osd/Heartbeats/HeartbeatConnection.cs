using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Osd.Peers;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// A heartbeat connection to one incarnation of a peer. It stays open, so that a disconnect is detected immediately. It
/// then reconnects; if the peer's host refuses the connection, the process has exited.
/// </summary>
internal sealed class HeartbeatConnection(
    OsdId peer,
    Epoch upFrom,
    PeerNetwork network,
    HostPort address,
    DataConnector connector,
    HeartbeatService service
) : IFrameHandler
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);
    private readonly CancellationTokenSource _stopping = new();
    private volatile DataConnection? _connection;

    public Epoch UpFrom => upFrom;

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
        if (connection.HasOutdatedMode)
        {
            connection.Close();
        }

        if (frame is PingReplyFrame reply && reply.From == peer)
        {
            service.OnPingReply(peer, upFrom, network, reply.Stamp);
        }
    }

    void IFrameHandler.OnClosed(DataConnection connection, Exception? reason)
    {
        ClearConnection(connection);
        if (!_stopping.IsCancellationRequested)
        {
            _ = ConnectAsync();
        }
    }

    /// <summary>Forgets a closed connection, unless a newer one has already replaced it.</summary>
    private void ClearConnection(DataConnection connection) =>
        Interlocked.CompareExchange(ref _connection, null, connection);

    /// <summary>Tries to connect until it succeeds or <see cref="Close"/> is called.</summary>
    private async Task ConnectAsync()
    {
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                bool isConnected = await TryConnectAsync();
                if (isConnected)
                {
                    return;
                }

                await Task.Delay(RetryDelay, connector.Time, _stopping.Token);
            }
            catch (OperationCanceledException)
            {
                return;
            }
        }
    }

    /// <summary>Makes one attempt to connect. A refused connection is reported as a failure of the peer.</summary>
    private async Task<bool> TryConnectAsync()
    {
        try
        {
            DataConnection connection = await connector.ConnectAsync(
                address,
                EntityName.Osd(peer.Value),
                this,
                _stopping.Token
            );
            AdoptConnection(connection);
            return true;
        }
        catch (IOException e) when (IsConnectionRefused(e))
        {
            // The host is up but nothing listens on the port, so the peer's process has exited.
            service.OnConnectionRefused(peer, upFrom, network);
            return false;
        }
        catch (Exception e) when (e is IOException or TimeoutException)
        {
            // The peer may just be slow. If it has failed, the heartbeat grace period will expire.
            return false;
        }
    }

    private void AdoptConnection(DataConnection connection)
    {
        _connection = connection;
        if (_stopping.IsCancellationRequested)
        {
            // Close was called before the connection was established, so it could not close this connection.
            connection.Close();
        }

        if (connection.IsClosed)
        {
            // OnClosed will reconnect, or has already started to.
            ClearConnection(connection);
        }
    }

    private static bool IsConnectionRefused(IOException exception) =>
        exception.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionRefused };
}
