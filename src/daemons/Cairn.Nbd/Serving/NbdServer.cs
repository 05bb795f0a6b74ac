using System.Net;
using System.Net.Sockets;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>Accepts clients on the given sockets until it is stopped.</summary>
/// <param name="identity">The TLS identity for remote clients, which must use TLS with a certificate from the cluster CA.</param>
/// <param name="requiresTlsLocally">Whether local clients must also use TLS.</param>
internal sealed class NbdServer(
    ExportManager exportManager, RequestBudget budget, EntityIdentity identity, bool requiresTlsLocally, ILogger logger)
{
    private static readonly TimeSpan ReportInterval = TimeSpan.FromSeconds(1);

    /// <summary>
    /// About as long as systemd and administrators are willing to wait. Clients resend unanswered requests when they reconnect.
    /// </summary>
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(8);

    private readonly Lock _lock = new();
    private readonly HashSet<Task> _connections = [];

    /// <param name="listening">The listening sockets, which this method closes.</param>
    public async Task RunAsync(IReadOnlyList<Socket> listening, CancellationToken stopping)
    {
        Task report = LogBlockedVolumesAsync(stopping);
        Task[] accepting = [.. listening.Select(socket => AcceptLoopAsync(socket, stopping))];
        await Task.WhenAll(accepting).ConfigureAwait(false);
        // There may be no listening sockets at all, so wait for the stop explicitly.
        await Task.Delay(Timeout.InfiniteTimeSpan, identity.Time, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        logger.Stopping();
        Task[] connections;
        lock (_lock)
        {
            connections = [.. _connections];
        }

        await Task.WhenAll(connections).WaitAsync(ShutdownTimeout, identity.Time, CancellationToken.None)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await report.ConfigureAwait(false);
    }

    private async Task AcceptLoopAsync(Socket listening, CancellationToken stopping)
    {
        logger.Listening(listening.LocalEndPoint!.ToString()!);
        using (listening)
        {
            while (!stopping.IsCancellationRequested)
            {
                try
                {
                    StartConnection(await listening.AcceptAsync(stopping).ConfigureAwait(false), stopping);
                }
                catch (OperationCanceledException)
                {
                    return;
                }
                catch (SocketException e)
                {
                    // The process is out of file descriptors, or a client disconnected immediately. Keep accepting others.
                    logger.ClientRejected("a client", e.Message);
                    await Task.Delay(ReportInterval, identity.Time, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                }
            }
        }
    }

    private void StartConnection(Socket socket, CancellationToken stopping)
    {
        bool isLocal = socket.LocalEndPoint is UnixDomainSocketEndPoint
            || (socket.LocalEndPoint is IPEndPoint ip && IPAddress.IsLoopback(ip.Address));
        if (socket.LocalEndPoint is IPEndPoint)
        {
            socket.NoDelay = true;
            socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        }
        else
        {
            LocalSocket.Configure(socket); // With the default buffer size, the reply to a large read is sent in many fragments.
        }

        NbdConnection connection = new(
            socket, EventLoop.GetNextClientLoop(), isLocal && !requiresTlsLocally ? null : identity, exportManager, budget, identity.Time,
            logger);
        Task running = Task.Run(() => connection.RunAsync(stopping), CancellationToken.None);
        lock (_lock)
        {
            _connections.Add(running);
        }

        _ = RemoveWhenDoneAsync(running);
    }

    private async Task RemoveWhenDoneAsync(Task connection)
    {
        await connection.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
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
