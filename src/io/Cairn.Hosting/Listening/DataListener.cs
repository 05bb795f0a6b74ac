using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Handshake;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Microsoft.Extensions.Logging;

namespace Cairn.Hosting.Listening;

/// <summary>Accepts data-plane connections.</summary>
public sealed class DataListener : IAsyncDisposable
{
    private const int Backlog = 1024;

    /// <summary>
    /// While others wait for room, a client must send a piece of its payload within this time. A piece has up to 512 KiB.
    /// </summary>
    private static readonly TimeSpan StallCheck = TimeSpan.FromSeconds(5);

    private readonly DataPlaneOptions _options;
    private readonly Func<DataConnection, IFrameHandler> _accept;
    private readonly Func<EntityName, ReceiveBudget?> _budgetOf;
    private readonly ILogger _logger;
    private readonly Socket _socket;
    private readonly Socket _local;
    private readonly CancellationTokenSource _stopping = new();
    private readonly Lock _lock = new();
    private readonly HashSet<DataConnection> _connections = [];
    private readonly Places<DataConnection> _clients;
    private readonly Handshakes _handshakes;
    private readonly LogAllowance _lines = new();
    private readonly Task _accepting;
    private readonly ITimer _stallCheck;
    private int _open;

    /// <param name="endPoint">Where to listen; port 0: any free one, see <see cref="Address"/>.</param>
    /// <param name="accept">Returns the handler for a new connection. Its peer is authenticated by then.</param>
    /// <param name="budgetOf">Returns the budget for a peer's requests. Null for OSDs, which limit themselves.</param>
    /// <exception cref="IOException">The address can't be listened on.</exception>
    public DataListener(
        DataPlaneOptions options,
        IPEndPoint endPoint,
        Func<DataConnection, IFrameHandler> accept,
        Func<EntityName, ReceiveBudget?> budgetOf,
        ILogger logger)
    {
        _options = options;
        _accept = accept;
        _budgetOf = budgetOf;
        _logger = logger;
        // A quarter of all places is reserved for OSDs.
        _clients = new(options.ConnectionsMax - (options.ConnectionsMax / 4), "data connections", options.MayAsk, options.KeptOut);
        _socket = Bind(new Socket(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp), endPoint, listens: true);
        var address = (IPEndPoint)_socket.LocalEndPoint!;
        Address = HostPort.From(address);
        try
        {
            // The name of the Unix socket is taken even where it is not used. Otherwise another process could take it, and clients would
            // talk to that.
            _local = Bind(LocalSocket.Create(), LocalSocket.Beside(address), listens: options.HasLocalSockets);
        }
        catch
        {
            _socket.Dispose();
            throw;
        }

        _handshakes = new(options.Time);
        _stallCheck = options.Time.CreateTimer(
            static listener => ((DataListener)listener!).CloseStalled(), this, StallCheck, StallCheck);
        Socket[] listening = options.HasLocalSockets ? [_socket, _local] : [_socket];
        _accepting = Task.WhenAll(listening.Select(socket => Task.Run(() => AcceptLoopAsync(socket))));
    }

    /// <summary>The address that it listens on.</summary>
    public HostPort Address { get; }

    /// <summary>All open connections, including those in their handshake.</summary>
    public int ConnectionCount => Volatile.Read(ref _open);

    /// <summary>Stops listening and closes all connections.</summary>
    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync().ConfigureAwait(false);
        await _stallCheck.DisposeAsync().ConfigureAwait(false);
        _socket.Dispose();
        _local.Dispose();
        await _accepting.ConfigureAwait(false);
        DataConnection[] connections;
        lock (_lock)
        {
            connections = [.. _connections];
        }

        foreach (DataConnection connection in connections)
        {
            connection.Close();
        }

        await Task.WhenAll(connections.Select(c => c.Closed)).ConfigureAwait(false);
    }

    /// <summary>
    /// Closes the connections of clients that have stopped in the middle of a payload since the last call, if others wait for room.
    /// </summary>
    internal void CloseStalled()
    {
        lock (_lock)
        {
            foreach (DataConnection connection in _connections)
            {
                connection.CloseIfStalled();
            }
        }
    }

    /// <summary>Closes the connections of peers that are not allowed any more.</summary>
    public void CloseRefused()
    {
        lock (_lock)
        {
            foreach (DataConnection connection in _connections)
            {
                if (_options.Objection(connection.Credential) is { } why)
                {
                    connection.Close(new IOException(why));
                }
            }
        }
    }

    private static Socket Bind(Socket socket, EndPoint endPoint, bool listens)
    {
        try
        {
            if (endPoint is IPEndPoint)
            {
                // After a restart the same port must be free, though the kernel still remembers old connections.
                socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.ReuseAddress, true);
            }

            socket.Bind(endPoint);
            if (listens)
            {
                socket.Listen(Backlog);
            }

            return socket;
        }
        catch (SocketException e)
        {
            socket.Dispose();
            throw new IOException($"can't listen on {endPoint}: {e.Message}", e);
        }
    }

    private async Task AcceptLoopAsync(Socket listening)
    {
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                Socket socket = await listening.AcceptAsync(_stopping.Token).ConfigureAwait(false);
                if (Interlocked.Increment(ref _open) > _options.ConnectionsMax && !_handshakes.TryEndOldest())
                {
                    _options.KeptOut.Note($"all {_options.ConnectionsMax} places for data connections are taken");
                    NoteTooMany(RemoteOf(socket));
                    Interlocked.Decrement(ref _open);
                    socket.Dispose();
                    continue;
                }

                _ = ServeAsync(socket);
            }
            catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
            {
                return;
            }
            catch (SocketException e)
            {
                // The process is out of file descriptors, or the peer has given up. Others may still be served, but this must not become a
                // busy loop.
                MessagingLog.AcceptFailed(_logger, Address, e);
                await Task.Delay(TimeSpan.FromMilliseconds(50), _options.Time).ConfigureAwait(false);
            }
        }
    }

    // A Unix socket that connects has no name. But it is certainly of this machine.
    private HostPort RemoteOf(Socket socket) =>
        socket.RemoteEndPoint is IPEndPoint remote ? HostPort.From(remote) : new HostPort(Address.Host, 0);

    private async Task ServeAsync(Socket socket)
    {
        HostPort remote = default;
        try
        {
            remote = RemoteOf(socket);
            DataConnection connection = await AuthenticateAsync(socket, remote).ConfigureAwait(false);
            lock (_lock)
            {
                _connections.Add(connection);
            }

            connection.Start(_accept(connection));
            MakeRoomFor(connection);
            if (_stopping.IsCancellationRequested)
            {
                connection.Close();
            }

            await connection.Closed.ConfigureAwait(false);
            _clients.Leave(connection.Credential, connection);
            if (connection.Reason is FrameFormatException fault && _lines.TryTake(_options.Time))
            {
                // People who write a client learn nowhere else what was wrong.
                MessagingLog.HungUp(_logger, connection.Peer, remote, fault.Message);
            }

            lock (_lock)
            {
                _connections.Remove(connection);
            }
        }
        catch (Exception e)
            when (e is IOException or SocketException or OperationCanceledException or ObjectDisposedException or TimeoutException)
        {
            if (!_stopping.IsCancellationRequested && _lines.TryTake(_options.Time))
            {
                MessagingLog.HandshakeFailed(_logger, remote, e.Message);
            }

            socket.Dispose();
        }
        finally
        {
            Interlocked.Decrement(ref _open);
        }
    }

    /// <summary>Finds a place for a client's connection, if need be at the cost of a client that has more.</summary>
    private void MakeRoomFor(DataConnection newcomer)
    {
        void HangUp(DataConnection loser)
        {
            NoteTooMany(loser.Remote);
            loser.Close(new IOException("there are too many connections"));
        }

        if (!newcomer.Peer.IsOsd && !_clients.Take(newcomer.Credential, newcomer, HangUp))
        {
            HangUp(newcomer);
        }
    }

    private void NoteTooMany(HostPort remote)
    {
        if (_lines.TryTake(_options.Time))
        {
            MessagingLog.TooManyConnections(_logger, remote, _options.ConnectionsMax);
        }
    }

    private async Task<DataConnection> AuthenticateAsync(Socket socket, HostPort remote)
    {
        using TimeoutSource limit = new(_options.ConnectTimeout, _options.Time, _stopping.Token);
        using IDisposable begun = _handshakes.Begin(() => limit.Restart(TimeSpan.Zero)); // By the timer: the caller holds a lock.
        if (socket.AddressFamily == AddressFamily.Unix)
        {
            LocalSocket.SetUp(socket);
        }
        else
        {
            SocketSetup.Apply(socket, _options);
            LocalTraffic.DoNotPace(socket);
        }

        IByteChannel channel =
            _options.Mode == DataPlaneMode.Crc ? new LoopChannel(socket, EventLoop.Accepting) { StallTimeout = _options.UserTimeout }
            : new SocketChannel(socket);
        Handshaker handshaker = new(socket, channel, remote, _options);
        try
        {
            HandshakeResult handshake = await handshaker.AcceptAsync(limit.Token).ConfigureAwait(false);
            handshake.Reader.Budget = _budgetOf(handshake.Peer.Name)?.ShareOf(handshake.Peer);
            handshake.Reader.MayAsk = () => _options.MayAsk(handshake.Peer);
            return new DataConnection(handshake, _options, remote, isAccepted: true);
        }
        catch
        {
            handshaker.Abandon();
            throw;
        }
    }
}
