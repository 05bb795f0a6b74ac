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
    private const string ModeChanged = "the cluster now requires secure connections";

    /// <summary>
    /// While other clients are waiting for budget, a client must send a chunk of its payload (up to 512 KiB) within
    /// this time.
    /// </summary>
    private static readonly TimeSpan StallCheckInterval = TimeSpan.FromSeconds(5);

    private readonly DataPlaneOptions _options;
    private readonly Func<DataConnection, IFrameHandler> _accept;
    private readonly Func<EntityName, ReceiveBudget?> _getBudget;
    private readonly ILogger _logger;
    private readonly Socket _socket;
    private readonly Socket _local;
    private readonly CancellationTokenSource _stopping = new();
    private readonly Lock _lock = new();
    private readonly HashSet<DataConnection> _connections = [];
    private readonly ClientSlotPool<DataConnection> _clients;
    private readonly HandshakeTracker _handshakeTracker;
    private readonly LogRateLimiter _logLimiter = new();
    private readonly Task _accepting;
    private readonly ITimer _stallCheck;
    private int _open;
    private DataPlaneMode _modeAtLastCheck = DataPlaneMode.Crc;

    /// <param name="endPoint">
    /// The address to listen on. Port 0 selects any free port; see <see cref="Address"/>.
    /// </param>
    /// <param name="accept">Returns the handler for a new connection. The peer has already been authenticated.</param>
    /// <param name="getBudget">
    /// Returns the budget for a peer's requests, or null for OSDs, which throttle themselves.
    /// </param>
    /// <exception cref="IOException">The address cannot be bound.</exception>
    public DataListener(
        DataPlaneOptions options,
        IPEndPoint endPoint,
        Func<DataConnection, IFrameHandler> accept,
        Func<EntityName, ReceiveBudget?> getBudget,
        ILogger logger
    )
    {
        _options = options;
        _accept = accept;
        _getBudget = getBudget;
        _logger = logger;
        // A quarter of the connection slots is reserved for OSDs.
        _clients = new(
            options.MaxConnections - (options.MaxConnections / 4),
            "data connections",
            options.HasCapabilities,
            options.RejectionLog
        );
        _socket = Bind(
            new Socket(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp),
            endPoint,
            listens: true
        );
        var address = (IPEndPoint)_socket.LocalEndPoint!;
        Address = HostPort.From(address);
        try
        {
            // Bind the Unix socket name even if it is unused. Otherwise another process could bind it, and clients
            // would connect to that process.
            _local = Bind(LocalSocket.Create(), LocalSocket.GetEndPoint(address), listens: options.LocalSockets);
        }
        catch
        {
            _socket.Dispose();
            throw;
        }

        _handshakeTracker = new(options.Time);
        _stallCheck = options.Time.CreateTimer(
            static listener => ((DataListener)listener!).CloseStalledConnections(),
            this,
            StallCheckInterval,
            StallCheckInterval
        );
        Socket[] listening = options.LocalSockets ? [_socket, _local] : [_socket];
        _accepting = Task.WhenAll(listening.Select(socket => Task.Run(() => AcceptLoopAsync(socket))));
    }

    /// <summary>The bound address.</summary>
    public HostPort Address { get; }

    /// <summary>The number of open connections, including those still in their handshake.</summary>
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
    /// Closes the connections of clients that have been stalled in the middle of a payload since the previous call, if
    /// other clients are waiting for budget, and the connections that have had too weak a mode since then.
    /// </summary>
    internal void CloseStalledConnections()
    {
        lock (_lock)
        {
            foreach (DataConnection connection in _connections)
            {
                connection.CloseIfStalled();
                if (connection.Mode < _modeAtLastCheck && connection.HasOutdatedMode)
                {
                    connection.Close(new IOException(ModeChanged));
                }
            }

            _modeAtLastCheck = _options.RequiredMode;
        }
    }

    /// <summary>Closes the connections of peers that are no longer authorized.</summary>
    public void CloseUnauthorizedConnections()
    {
        lock (_lock)
        {
            foreach (DataConnection connection in _connections)
            {
                // Clients resend at once what was lost. OSDs do not, so they get time to replace their connections
                // without a loss.
                bool isTooWeak = !connection.Peer.IsOsd && connection.Mode < _options.RequiredMode;
                if ((isTooWeak ? ModeChanged : _options.RefusalReason(connection.Credential)) is { } reason)
                {
                    connection.Close(new IOException(reason));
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
                // Allow the same port to be bound after a restart, while the kernel still tracks old connections.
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
            throw new IOException($"cannot listen on {endPoint}: {e.Message}", e);
        }
    }

    private async Task AcceptLoopAsync(Socket listening)
    {
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                Socket socket = await listening.AcceptAsync(_stopping.Token).ConfigureAwait(false);
                if (Interlocked.Increment(ref _open) > _options.MaxConnections && !_handshakeTracker.TryCloseOldest())
                {
                    _options.RejectionLog.Record(
                        $"the limit of {_options.MaxConnections} data connections has been reached"
                    );
                    LogTooManyConnections(GetRemoteAddress(socket));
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
                // The process is out of file descriptors, or the peer aborted the connection. Keep accepting, but avoid
                // a busy loop.
                MessagingLog.AcceptFailed(_logger, Address, e);
                await Task.Delay(TimeSpan.FromMilliseconds(50), _options.Time).ConfigureAwait(false);
            }
        }
    }

    // A connecting Unix socket has no address, but it is always on this host.
    private HostPort GetRemoteAddress(Socket socket) =>
        socket.RemoteEndPoint is IPEndPoint remote ? HostPort.From(remote) : new HostPort(Address.Host, 0);

    private async Task ServeAsync(Socket socket)
    {
        HostPort remote = default;
        try
        {
            remote = GetRemoteAddress(socket);
            DataConnection connection = await AuthenticateAsync(socket, remote).ConfigureAwait(false);
            lock (_lock)
            {
                _connections.Add(connection);
            }

            connection.Start(_accept(connection));
            AcquireSlot(connection);
            if (_stopping.IsCancellationRequested)
            {
                connection.Close();
            }

            await connection.Closed.ConfigureAwait(false);
            _clients.Release(connection.Credential, connection);
            if (connection.CloseReason is FrameFormatException fault && _logLimiter.TryAcquire(_options.Time))
            {
                // This is the only place where client developers can see what was wrong.
                MessagingLog.ConnectionClosed(_logger, connection.Peer, remote, fault.Message);
            }

            lock (_lock)
            {
                _connections.Remove(connection);
            }
        }
        catch (Exception e)
            when (e
                    is IOException
                        or SocketException
                        or OperationCanceledException
                        or ObjectDisposedException
                        or TimeoutException
            )
        {
            if (!_stopping.IsCancellationRequested && _logLimiter.TryAcquire(_options.Time))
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

    /// <summary>
    /// Acquires a slot for a client's connection, if necessary by evicting a connection of a client that has more.
    /// </summary>
    private void AcquireSlot(DataConnection accepted)
    {
        void Evict(DataConnection victim)
        {
            LogTooManyConnections(victim.Remote);
            victim.Close(new IOException("too many connections"));
        }

        if (!accepted.Peer.IsOsd && !_clients.TryAcquire(accepted.Credential, accepted, Evict))
        {
            Evict(accepted);
        }
    }

    private void LogTooManyConnections(HostPort remote)
    {
        if (_logLimiter.TryAcquire(_options.Time))
        {
            MessagingLog.TooManyConnections(_logger, remote, _options.MaxConnections);
        }
    }

    private async Task<DataConnection> AuthenticateAsync(Socket socket, HostPort remote)
    {
        using TimeoutSource timeout = new(_options.ConnectTimeout, _options.Time, _stopping.Token);
        // Cancel on the timer thread, because the caller holds a lock.
        using IDisposable registration = _handshakeTracker.Begin(() => timeout.Restart(TimeSpan.Zero));
        if (socket.AddressFamily == AddressFamily.Unix)
        {
            LocalSocket.Configure(socket);
        }
        else
        {
            SocketConfigurator.Apply(socket, _options);
            LocalCongestionControl.DisablePacingIfLocal(socket);
        }

        Handshaker handshaker = new(
            new LoopChannel(socket, EventLoop.AcceptLoop) { StallTimeout = _options.UserTimeout },
            remote,
            _options
        );
        try
        {
            HandshakeResult handshake = await handshaker.AcceptAsync(timeout.Token).ConfigureAwait(false);
            handshake.Reader.Budget = _getBudget(handshake.Peer.Name)?.GetClientBudget(handshake.Peer);
            handshake.Reader.HasCapabilities = () => _options.HasCapabilities(handshake.Peer);
            return new DataConnection(handshake, _options, remote, isAccepted: true);
        }
        catch
        {
            if (handshaker.IsPeerModeTooWeak)
            {
                _options.RejectionLog.Record(
                    $"a client at {remote.Host} does not use the secure mode; set its ms_mode"
                );
            }

            handshaker.Abort();
            throw;
        }
    }
}
