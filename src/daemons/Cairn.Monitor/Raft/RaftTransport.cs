using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Threading.Channels;
using Cairn.Daemons;
using Cairn.Hosting.Listening;
using Cairn.Linux;
using Cairn.Messaging;
using Microsoft.AspNetCore.Connections;

namespace Cairn.Monitor.Raft;

/// <summary>
/// Opens and accepts Raft's connections, and passes them to DotNext once the peer has authenticated. DotNext's own TCP
/// transport has the same wire format, but it accepts any number of connections, and stops listening for good when the
/// process runs out of descriptors.
/// </summary>
internal sealed class RaftTransport(RaftTls tls, HandshakeLog log, TimeSpan unclaimedLifetime, TimeProvider time)
    : IConnectionFactory,
        IConnectionListenerFactory
{
    /// <summary>The maximum number of handshakes in progress. Each monitor needs only one at a time.</summary>
    public static readonly int MaxHandshakes = Math.Min(128, OpenFileLimit.Max / 16);

    private const int Backlog = 1024;

    private static readonly TimeSpan HandshakeTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan AcceptRetryDelay = TimeSpan.FromMilliseconds(100);

    private readonly AnonymousConnectionPool _handshakes = new(MaxHandshakes);

    /// <summary>The outgoing handshakes that Raft has stopped waiting for, which may have finished since.</summary>
    private readonly ConcurrentDictionary<EndPoint, Task<RaftConnection>> _abandonedHandshakes = new();

    /// <summary>How long the connection of a late handshake waits for Raft's next attempt.</summary>
    public TimeSpan UnclaimedLifetime { get; set; } = unclaimedLifetime;

    /// <summary>
    /// How long a peer may pause in the middle of a request. A follower neither votes nor stands for election while it
    /// receives entries, and DotNext's limit for the whole request is longer, because it must allow for a slow disk.
    /// </summary>
    public TimeSpan MaxSilenceInRequest { get; init; } = RaftSettings.DefaultRequestTimeout;

    /// <summary>
    /// Connects to a peer. Raft waits only briefly, so that a hung monitor does not delay an election. A handshake that
    /// takes longer continues in the background, and Raft's next attempt gets its connection.
    /// </summary>
    public async ValueTask<ConnectionContext> ConnectAsync(
        EndPoint endpoint,
        CancellationToken cancellationToken = default
    )
    {
        if (!_abandonedHandshakes.TryRemove(endpoint, out Task<RaftConnection>? handshake))
        {
            Socket socket = await ConnectSocketAsync(endpoint, cancellationToken);
            handshake = AuthenticateAsClientAsync(socket);
        }

        RaftConnection connection;
        try
        {
            connection = await handshake.WaitAsync(cancellationToken);
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            _ = KeepForNextAttemptAsync(endpoint, handshake);
            throw;
        }

        // A revocation closes only the outgoing connections that Raft has already received.
        if (!tls.IsStillAccepted(connection.Tls))
        {
            connection.Dispose();
            throw new AuthenticationException($"the certificate of the monitor at {endpoint} is no longer accepted");
        }

        return connection;
    }

    private static async Task<Socket> ConnectSocketAsync(EndPoint endpoint, CancellationToken cancellationToken)
    {
        Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        try
        {
            await socket.ConnectAsync(endpoint, cancellationToken);
            return socket;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    /// <summary>Performs the TLS handshake of an outgoing connection, and closes the socket if that fails.</summary>
    private async Task<RaftConnection> AuthenticateAsClientAsync(Socket socket)
    {
        RaftConnection? connection = null;
        try
        {
            connection = new RaftConnection(socket);
            using TimeoutSource timeout = new(HandshakeTimeout, time, CancellationToken.None);
            await connection.Tls.AuthenticateAsClientAsync(tls.Options.ClientOptions, timeout.Token);
            return connection;
        }
        catch
        {
            connection?.Dispose();
            socket.Dispose();
            throw;
        }
    }

    /// <summary>Offers a handshake to the next attempt, and closes its connection if none comes for it.</summary>
    private async Task KeepForNextAttemptAsync(EndPoint endpoint, Task<RaftConnection> handshake)
    {
        bool isOffered = _abandonedHandshakes.TryAdd(endpoint, handshake);

        // A failure needs no report here, because the next attempt starts over and reports its own.
        await ((Task)handshake).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (isOffered && handshake.IsCompletedSuccessfully)
        {
            await Task.Delay(UnclaimedLifetime, time);
        }

        bool isUnclaimed = !isOffered || _abandonedHandshakes.TryRemove(KeyValuePair.Create(endpoint, handshake));
        if (isUnclaimed && handshake.IsCompletedSuccessfully)
        {
            RaftConnection connection = await handshake;
            connection.Dispose();
        }
    }

    public ValueTask<IConnectionListener> BindAsync(EndPoint endpoint, CancellationToken cancellationToken = default)
    {
        Socket socket = new(endpoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            socket.Bind(endpoint);
            socket.Listen(Backlog);
        }
        catch
        {
            socket.Dispose();
            throw;
        }

        Channel<ConnectionContext> authenticated = Channel.CreateUnbounded<ConnectionContext>();
        _ = Task.Run(() => AcceptAllAsync(socket, authenticated.Writer), CancellationToken.None);
        return ValueTask.FromResult<IConnectionListener>(new Listener(socket, endpoint, authenticated));
    }

    /// <summary>Accepts connections until the listener is disposed, and authenticates each in the background.</summary>
    private async Task AcceptAllAsync(Socket listener, ChannelWriter<ConnectionContext> authenticated)
    {
        while (true)
        {
            try
            {
                Socket socket = await listener.AcceptAsync();
                _ = AuthenticateAsServerAsync(socket, authenticated);
            }
            catch (ObjectDisposedException)
            {
                return;
            }
            catch (SocketException e)
            {
                // The process is out of descriptors, or the listener was just closed.
                if (e.SocketErrorCode != SocketError.OperationAborted)
                {
                    log.Write(remote: null, e.Message);
                }

                await Task.Delay(AcceptRetryDelay, time);
            }
        }
    }

    /// <summary>Performs the TLS handshake, and passes the connection to the listener or else closes it.</summary>
    private async Task AuthenticateAsServerAsync(Socket socket, ChannelWriter<ConnectionContext> authenticated)
    {
        RaftConnection? connection = null;
        try
        {
            connection = new RaftConnection(socket);

            // The pool limits the handshakes in progress. It closes this socket if it needs room for another.
            using (_handshakes.Add(connection.RemoteEndPoint, socket.Dispose))
            {
                await Task.Yield(); // The handshake must not occupy the accept loop.
                using TimeoutSource timeout = new(HandshakeTimeout, time, CancellationToken.None);
                await connection.Tls.AuthenticateAsServerAsync(tls.Options.ServerOptions, timeout.Token);
            }

            connection.LimitSilenceInRequests(MaxSilenceInRequest, time);
            if (authenticated.TryWrite(connection))
            {
                return; // The listener now owns the connection.
            }
        }
        catch (Exception e)
        {
            log.Write(connection?.RemoteEndPoint, DescribeHandshakeFailure(e, socket));
        }

        // The handshake has failed, or the listener has been closed.
        connection?.Dispose();
        socket.Dispose();
    }

    private static string DescribeHandshakeFailure(Exception exception, Socket socket)
    {
        if (exception is OperationCanceledException)
        {
            return "the TLS handshake timed out";
        }

        // The pool of handshakes closes a socket when it needs room for another.
        if (socket.SafeHandle.IsClosed)
        {
            return "too many TLS handshakes are in progress";
        }

        return exception.Message;
    }

    private sealed class Listener(Socket socket, EndPoint endPoint, Channel<ConnectionContext> authenticated)
        : IConnectionListener
    {
        public EndPoint EndPoint => endPoint;

        public async ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default) =>
            await authenticated.Reader.ReadAsync(cancellationToken);

        public ValueTask UnbindAsync(CancellationToken cancellationToken = default) => DisposeAsync();

        public async ValueTask DisposeAsync()
        {
            socket.Dispose();
            authenticated.Writer.TryComplete();
            while (authenticated.Reader.TryRead(out ConnectionContext? connection))
            {
                await connection.DisposeAsync();
            }
        }
    }
}
