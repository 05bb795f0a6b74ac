using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Handshake;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Hosting.Listening;

/// <summary>
/// Accepts data-plane connections over TCP and over a Unix socket, authenticates their peers, and passes them to a
/// handler. When the connection limit is reached, a new connection replaces the oldest overdue handshake or is
/// rejected. Clients share only a part of the limit, so they cannot lock out the OSDs.
/// </summary>
public sealed class DataListener : IAsyncDisposable
{
    private const int Backlog = 1024;
    private const string ModeChanged = "the cluster now requires secure connections";

    /// <summary>
    /// An OSD needs one connection for PG messages, and a few for heartbeats and probes. The rest is for connections that
    /// it has abandoned, which remain open until they time out.
    /// </summary>
    private const int MaxConnectionsPerOsd = 32;

    /// <summary>The header of an OSD's frame has a few numbers, and the padding of a ping.</summary>
    private const int MaxOsdHeaderBytes = 8 << 10;

    /// <summary>The number of pings from all OSDs whose replies have not been sent yet.</summary>
    private const int MaxUnansweredPings = 4096;

    /// <summary>
    /// While other clients are waiting for budget, a client must send a chunk of its payload (up to 512 KiB) within
    /// this time.
    /// </summary>
    private static readonly TimeSpan StallCheckInterval = TimeSpan.FromSeconds(5);

    private static readonly TimeSpan AcceptRetryDelay = TimeSpan.FromMilliseconds(50);

    private readonly DataPlaneOptions _options;
    private readonly Func<DataConnection, IFrameHandler> _accept;
    private readonly Func<EntityName, ReceiveBudget?> _getBudget;
    private readonly ReceiveBudget _heartbeatBudget;
    private readonly ILogger _logger;
    private readonly Socket _tcpSocket;
    private readonly Socket _unixSocket;
    private readonly CancellationTokenSource _stopping = new();
    private readonly Lock _lock = new();
    private readonly HashSet<DataConnection> _connections = [];
    private readonly ClientSlotPool<DataConnection> _clientSlots;
    private readonly HandshakeTracker _handshakeTracker;
    private readonly ConnectionPacer _pacer;
    private readonly LogRateLimiter _logLimiter = new();
    private readonly Task _accepting;
    private readonly ITimer _stallCheck;
    private int _connectionCount;
    private DataPlaneMode _modeAtLastCheck = DataPlaneMode.Crc;

    /// <summary>Binds the TCP and Unix sockets, and starts accepting connections in the background.</summary>
    /// <param name="endPoint">
    /// The address to listen on. Port 0 selects any free port; see <see cref="Address"/>.
    /// </param>
    /// <param name="accept">Returns the handler for a new connection. The peer has already been authenticated.</param>
    /// <param name="getBudget">Returns the budget for a peer's requests or PG messages, or null for no limit.</param>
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
        _heartbeatBudget = new ReceiveBudget(maxBytes: long.MaxValue, MaxUnansweredPings, options.Time);
        _logger = logger;

        // A quarter of the connection slots is reserved for OSDs.
        int maxClientConnections = options.MaxConnections - (options.MaxConnections / 4);
        _clientSlots = new(maxClientConnections, "data connections", options.HasCapabilities, options.RejectionLog);

        Socket unbound = new(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        _tcpSocket = Bind(unbound, endPoint, listens: true);
        var address = (IPEndPoint)_tcpSocket.LocalEndPoint!;
        Address = HostPort.From(address);
        try
        {
            // Bind the Unix socket name even if it is unused. Otherwise another process could bind it, and clients
            // would connect to that process.
            _unixSocket = Bind(LocalSocket.Create(), LocalSocket.GetEndPoint(address), listens: options.LocalSockets);
        }
        catch
        {
            _tcpSocket.Dispose();
            throw;
        }

        _handshakeTracker = new(options.Time);
        _pacer = new(options.RejectionLog, options.Time);
        _stallCheck = StartStallCheck();
        _accepting = StartAcceptLoopsAsync();
    }

    /// <summary>The bound address.</summary>
    public HostPort Address { get; }

    /// <summary>The number of open connections, including those still in their handshake.</summary>
    public int ConnectionCount => Volatile.Read(ref _connectionCount);

    /// <summary>Stops listening and closes all connections.</summary>
    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync().ConfigureAwait(false);
        await _stallCheck.DisposeAsync().ConfigureAwait(false);
        _tcpSocket.Dispose();
        _unixSocket.Dispose();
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
    /// other clients are waiting for budget, and the connections whose mode was already too weak at the previous call.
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
                // Clients immediately resend what was lost with a connection. OSDs take longer, so they get time to
                // replace their connections without a loss.
                bool isTooWeak = !connection.Peer.IsOsd && connection.Mode < _options.RequiredMode;
                string? reason = isTooWeak ? ModeChanged : _options.RefusalReason(connection.Credential);
                if (reason is not null)
                {
                    connection.Close(new IOException(reason));
                }
            }
        }
    }

    /// <summary>Binds a socket and returns it. If that fails, the socket is disposed.</summary>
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

    private ITimer StartStallCheck() =>
        _options.Time.CreateTimer(
            _ => CloseStalledConnections(),
            state: null,
            dueTime: StallCheckInterval,
            period: StallCheckInterval
        );

    /// <returns>A task that completes when the loops of all listening sockets have ended.</returns>
    private Task StartAcceptLoopsAsync()
    {
        Socket[] listening = _options.LocalSockets ? [_tcpSocket, _unixSocket] : [_tcpSocket];
        return Task.WhenAll(listening.Select(socket => Task.Run(() => AcceptLoopAsync(socket))));
    }

    /// <summary>Accepts connections on one socket until the listener is disposed.</summary>
    private async Task AcceptLoopAsync(Socket listening)
    {
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                Socket socket = await listening.AcceptAsync(_stopping.Token).ConfigureAwait(false);
                AdmitOrReject(socket);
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
                await Task.Delay(AcceptRetryDelay, _options.Time).ConfigureAwait(false);
            }
        }
    }

    /// <summary>
    /// Starts serving a new connection, unless the limit has been reached and no handshake is overdue.
    /// </summary>
    private void AdmitOrReject(Socket socket)
    {
        int connectionCount = Interlocked.Increment(ref _connectionCount);
        if (connectionCount > _options.MaxConnections)
        {
            bool hasMadeRoom = _handshakeTracker.TryCloseOldest();
            if (!hasMadeRoom)
            {
                _options.RejectionLog.Record(
                    $"the limit of {_options.MaxConnections} data connections has been reached"
                );
                LogTooManyConnections(GetRemoteAddress(socket));
                Interlocked.Decrement(ref _connectionCount);
                socket.Dispose();
                return;
            }
        }

        _ = ServeAsync(socket);
    }

    // A connecting Unix socket has no address, but it is always on this host.
    private HostPort GetRemoteAddress(Socket socket) =>
        socket.RemoteEndPoint is IPEndPoint remote ? HostPort.From(remote) : new HostPort(Address.Host, 0);

    /// <summary>Serves a connection from its handshake until it has closed.</summary>
    private async Task ServeAsync(Socket socket)
    {
        HostPort remote = default;
        try
        {
            remote = GetRemoteAddress(socket);
            DataConnection connection = await AuthenticateAsync(socket, remote).ConfigureAwait(false);
            await AcquireSlotOrCloseAsync(connection).ConfigureAwait(false);
            RegisterAndStart(connection);

            await connection.Closed.ConfigureAwait(false);
            Unregister(connection, remote);
        }
        catch (Exception e) when (IsConnectionFailure(e))
        {
            LogHandshakeFailure(remote, e);
            socket.Dispose();
        }
        finally
        {
            Interlocked.Decrement(ref _connectionCount);
        }
    }

    /// <summary>Passes a connection to its handler. One that is already closed then releases its resources.</summary>
    private void RegisterAndStart(DataConnection connection)
    {
        lock (_lock)
        {
            _connections.Add(connection);
        }

        IFrameHandler handler = _accept(connection);
        connection.Start(handler);
        if (connection.Peer.IsOsd)
        {
            CloseIdlestIfTooMany(connection.Peer);
        }

        // The listener may have closed its connections for shutdown just before this one was added.
        if (_stopping.IsCancellationRequested)
        {
            connection.Close();
        }
    }

    /// <summary>Releases the slot of a closed connection, and removes it from the open ones.</summary>
    private void Unregister(DataConnection connection, HostPort remote)
    {
        _clientSlots.Release(connection.Credential, connection);
        _pacer.Refund(connection.Credential with { User = null }, remote.Host);
        LogIfFrameWasMalformed(connection, remote);

        lock (_lock)
        {
            _connections.Remove(connection);
        }
    }

    private static bool IsConnectionFailure(Exception e) =>
        e
            is IOException
                or SocketException
                or OperationCanceledException
                or ObjectDisposedException
                or TimeoutException;

    /// <summary>
    /// Acquires a slot for a client's connection, if necessary by evicting a connection of a client that has more. If
    /// that fails, it closes the new connection after a delay.
    /// </summary>
    private async Task AcquireSlotOrCloseAsync(DataConnection accepted)
    {
        if (accepted.Peer.IsOsd)
        {
            // An OSD is never refused, because its other connections may all be abandoned. It would immediately reopen
            // the connection that this one replaces, so the delay limits the rate of handshakes.
            if (GetOpenConnections(accepted.Peer).Length >= MaxConnectionsPerOsd)
            {
                await _handshakeTracker.DelayRefusalAsync(_stopping.Token).ConfigureAwait(false);
            }

            return;
        }

        bool hasSlot = _clientSlots.TryAcquire(accepted.Credential, accepted, Evict);
        if (!hasSlot)
        {
            await _handshakeTracker.DelayRefusalAsync(_stopping.Token).ConfigureAwait(false);
            Evict(accepted);
        }
    }

    private DataConnection[] GetOpenConnections(EntityName peer)
    {
        lock (_lock)
        {
            return [.. _connections.Where(connection => connection.Peer == peer && !connection.IsClosed)];
        }
    }

    /// <summary>Closes the connection of an OSD that has been idle longest, if that OSD has too many.</summary>
    private void CloseIdlestIfTooMany(EntityName osd)
    {
        lock (_lock)
        {
            DataConnection[] open = GetOpenConnections(osd);
            if (open.Length <= MaxConnectionsPerOsd)
            {
                return;
            }

            _options.RejectionLog.RecordExcess(osd, "data connections");
            DataConnection idlest = open.MinBy(static connection => connection.LastActiveTimestamp)!;
            idlest.Close(new IOException($"{osd} has more than {MaxConnectionsPerOsd} connections"));
        }
    }

    private void Evict(DataConnection victim)
    {
        LogTooManyConnections(victim.Remote);
        victim.Close(new IOException("too many connections"));
    }

    /// <summary>
    /// This log message is the only place where client developers can see what was wrong with a frame.
    /// </summary>
    private void LogIfFrameWasMalformed(DataConnection closed, HostPort remote)
    {
        if (closed.CloseReason is not FrameFormatException fault)
        {
            return;
        }

        if (_logLimiter.TryAcquire(_options.Time))
        {
            MessagingLog.ConnectionClosed(_logger, closed.Peer, remote, fault.Message);
        }
    }

    private void LogHandshakeFailure(HostPort remote, Exception error)
    {
        if (_stopping.IsCancellationRequested)
        {
            return;
        }

        if (_logLimiter.TryAcquire(_options.Time))
        {
            MessagingLog.HandshakeFailed(_logger, remote, error.Message);
        }
    }

    private void LogTooManyConnections(HostPort remote)
    {
        if (_logLimiter.TryAcquire(_options.Time))
        {
            MessagingLog.TooManyConnections(_logger, remote, _options.MaxConnections);
        }
    }

    /// <summary>Performs the handshake on an accepted socket, within the connect timeout.</summary>
    /// <returns>The authenticated connection, which has not been started yet.</returns>
    private async Task<DataConnection> AuthenticateAsync(Socket socket, HostPort remote)
    {
        using TimeoutSource timeout = new(_options.ConnectTimeout, _options.Time, _stopping.Token);

        // When connections run out, the tracker closes the oldest handshake by calling this callback under its lock.
        // Canceling there would run other code under that lock, so the callback makes the timeout expire at once
        // instead.
        using IDisposable registration = _handshakeTracker.Begin(close: () => timeout.Restart(TimeSpan.Zero));

        ConfigureSocket(socket);
        LoopChannel channel = new(socket, EventLoop.AcceptLoop) { StallTimeout = _options.UserTimeout };
        bool wasDelayed = false;
        Handshaker handshaker = new(channel, remote, _options)
        {
            BeforeReply = _options.PacesConnections ? PaceAsync : null,
        };
        try
        {
            HandshakeResult handshake = await handshaker.AcceptAsync(timeout.Token).ConfigureAwait(false);

            if (wasDelayed)
            {
                _pacer.ReportDelay(handshake.Peer);
            }

            ApplyLimits(handshake.Reader, handshake.Peer);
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

        async Task PaceAsync(Credential claimed, CancellationToken cancellationToken)
        {
            // All users for whom a gateway acts share the account of its key.
            Credential key = claimed with { User = null };
            wasDelayed = await _pacer.WaitForTurnAsync(key, remote.Host, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Subjects the frames of an authenticated peer to its memory budget and its capabilities.</summary>
    private void ApplyLimits(FrameReader reader, Credential peer)
    {
        reader.Budget = _getBudget(peer.Name)?.GetClientBudget(peer);
        reader.HasCapabilities = () => _options.HasCapabilities(peer);
        if (peer.Name.IsOsd)
        {
            reader.HeartbeatBudget = _heartbeatBudget.GetClientBudget(peer);
            reader.MaxHeader = MaxOsdHeaderBytes;
        }
    }

    private void ConfigureSocket(Socket socket)
    {
        if (socket.AddressFamily == AddressFamily.Unix)
        {
            LocalSocket.Configure(socket);
        }
        else
        {
            SocketConfigurator.Apply(socket, _options);
            LocalCongestionControl.DisablePacingIfLocal(socket);
        }
    }
}
