using System.Net;
using System.Net.Sockets;
using Cairn.Client;
using Cairn.Common;
using Cairn.Linux;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>Accepts clients on the given sockets until it is stopped.</summary>
/// <param name="identity">
/// The TLS identity for remote clients, which must use TLS with a certificate from the cluster CA.
/// </param>
/// <param name="tls">Determines which clients must use TLS.</param>
internal sealed class NbdServer(
    ExportManager exportManager,
    RequestBudget budget,
    EntityIdentity identity,
    TlsPolicy tls,
    ILogger logger
)
{
    private static readonly TimeSpan ReportInterval = TimeSpan.FromSeconds(1);

    /// <summary>
    /// How long a shutdown waits for connections to end, which is about as long as systemd and administrators are
    /// willing to wait. Clients resend unanswered requests when they reconnect.
    /// </summary>
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(8);

    private static readonly TimeSpan InheritRetryDelay = TimeSpan.FromSeconds(5);

    /// <summary>Each connection has buffers of up to 200 KiB, in addition to its requests.</summary>
    private readonly ConnectionLimiter _limiter = new(
        maxConnections: static () => Math.Min(2048, OpenFileLimit.Max / 4),
        maxHandshakes: static () => Math.Min(1024, OpenFileLimit.Max / 8),
        identity.Time,
        logger
    );

    private readonly Lock _lock = new();
    private readonly HashSet<Task> _connections = [];

    /// <summary>
    /// Accepts clients until the server is stopped, and then waits a limited time for their connections to end.
    /// </summary>
    /// <param name="listening">The listening sockets, which this method closes.</param>
    public async Task RunAsync(IReadOnlyList<Listener> listening, CancellationToken stopping)
    {
        Task loggingBlockedVolumes = LogBlockedVolumesAsync(stopping);
        Task[] accepting =
        [
            .. listening.Select(listener => AcceptLoopAsync(listener.Socket, listener.Endpoint, stopping)),
        ];
        await Task.WhenAll(accepting).ConfigureAwait(false);

        // There may be no listening sockets at all, so wait for the stop explicitly.
        await Task.Delay(Timeout.InfiniteTimeSpan, identity.Time, stopping)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        logger.Stopping();

        Task[] connections;
        lock (_lock)
        {
            connections = [.. _connections];
        }

        await Task.WhenAll(connections)
            .WaitAsync(ShutdownTimeout, identity.Time, CancellationToken.None)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await loggingBlockedVolumes.ConfigureAwait(false);
    }

    /// <summary>Accepts connections on one socket until the server is stopped, and then closes the socket.</summary>
    private async Task AcceptLoopAsync(Socket listening, string endpoint, CancellationToken stopping)
    {
        string address = $"{listening.LocalEndPoint}";
        logger.Listening(address);

        if (listening.AddressFamily == AddressFamily.Unix)
        {
            Track(InheritGuestsAsync(endpoint, stopping));
        }

        using (listening)
        {
            while (!stopping.IsCancellationRequested)
            {
                try
                {
                    Socket socket = await listening.AcceptAsync(stopping).ConfigureAwait(false);
                    StartConnection(socket, endpoint, stopping);
                }
                catch (OperationCanceledException)
                {
                    return;
                }
                catch (SocketException e)
                {
                    // The process is out of file descriptors, or a client disconnected immediately. Keep accepting
                    // others.
                    _limiter.LogRejection("a client", e.Message);
                    await Task.Delay(ReportInterval, identity.Time, stopping)
                        .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                }
            }
        }
    }

    /// <summary>Reopens the volumes of the previous server's idle clients, and retries until that succeeds.</summary>
    private async Task InheritGuestsAsync(string endpoint, CancellationToken stopping)
    {
        while (true)
        {
            try
            {
                await exportManager.Guests.InheritAsync(endpoint).ConfigureAwait(false);
                return;
            }
            catch (CairnException e)
            {
                logger.CannotInheritGuests(e.Message);
            }

            await Task.Delay(InheritRetryDelay, identity.Time, stopping).ConfigureAwait(false);
        }
    }

    /// <summary>Configures an accepted socket, and starts serving it in the background.</summary>
    private void StartConnection(Socket socket, string endpoint, CancellationToken stopping)
    {
        ConfigureAcceptedSocket(socket);

        bool requiresTls = tls.IsRequired(socket.LocalEndPoint!);
        ConnectionLimiter.Ticket ticket = _limiter.BeginHandshake(PeerName.Of(socket), stopping);
        if (!requiresTls)
        {
            // Without TLS there is nothing to verify, so the peer name from the socket counts as the client's identity.
            ticket.SetAuthenticated(ticket.Client);
        }

        NbdConnection connection = new(
            socket,
            EventLoop.GetNextClientLoop(),
            identity: requiresTls ? identity : null,
            exportManager,
            endpoint,
            budget,
            ticket,
            logger
        );

        // The limiter cancels a handshake that times out or must make room for a newer one. Aborting then ends even a
        // send to a peer that does not read, and frees the descriptor before the next connection is accepted.
        ticket.HandshakeCanceled.Register(connection.Abort);
        Track(Task.Run(() => connection.RunAsync(stopping), CancellationToken.None));
    }

    private static void ConfigureAcceptedSocket(Socket socket)
    {
        if (socket.LocalEndPoint is IPEndPoint)
        {
            socket.NoDelay = true;
            socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        }
        else
        {
            // With the default buffer size, the reply to a large read is sent in many fragments.
            LocalSocket.Configure(socket);
        }
    }

    /// <summary>Records a task for which a shutdown has to wait.</summary>
    private void Track(Task running)
    {
        lock (_lock)
        {
            _connections.Add(running);
        }

        _ = RemoveWhenDoneAsync(running);
    }

    private async Task RemoveWhenDoneAsync(Task connection)
    {
        await connection.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (connection.Exception?.InnerException is InvariantException bug)
        {
            logger.InvariantViolated(bug);
        }

        lock (_lock)
        {
            _connections.Remove(connection);
        }
    }

    private async Task LogBlockedVolumesAsync(CancellationToken stopping)
    {
        using PeriodicTimer timer = new(ReportInterval, identity.Time);
        try
        {
            while (await timer.WaitForNextTickAsync(stopping).ConfigureAwait(false))
            {
                exportManager.LogBlockedVolumes();
            }
        }
        catch (OperationCanceledException)
        {
            // The server is shutting down.
        }
    }
}
