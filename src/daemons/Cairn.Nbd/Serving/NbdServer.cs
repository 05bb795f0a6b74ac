using System.Net;
using System.Net.Sockets;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>Accepts clients on all sockets that it is given, until it is stopped.</summary>
/// <param name="identity">
/// The identity for clients that come over a network. They need TLS, and a certificate from the cluster's CA.
/// </param>
/// <param name="needsTlsEverywhere">Local clients need TLS too.</param>
internal sealed class NbdServer(Exports exports, RequestBudget budget, EntityIdentity identity, bool needsTlsEverywhere, ILogger logger)
{
    private static readonly TimeSpan s_reportInterval = TimeSpan.FromSeconds(1);

    /// <summary>Systemd and people wait about this long. Clients resend unanswered requests when they reconnect.</summary>
    private static readonly TimeSpan s_stopMax = TimeSpan.FromSeconds(8);

    private readonly Lock _lock = new();
    private readonly HashSet<Task> _connections = [];

    /// <param name="listening">The listening sockets, which this method closes.</param>
    public async Task RunAsync(IReadOnlyList<Socket> listening, CancellationToken stopping)
    {
        Task report = ReportAsync(stopping);
        Task[] accepting = [.. listening.Select(socket => AcceptAsync(socket, stopping))];
        await Task.WhenAll(accepting).ConfigureAwait(false);
        // There may be no listening sockets at all, so wait for the stop explicitly.
        await Task.Delay(Timeout.InfiniteTimeSpan, identity.Time, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        logger.Stopping();
        Task[] connections;
        lock (_lock)
        {
            connections = [.. _connections];
        }

        await Task.WhenAll(connections).WaitAsync(s_stopMax, identity.Time, CancellationToken.None)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await report.ConfigureAwait(false);
    }

    private async Task AcceptAsync(Socket listening, CancellationToken stopping)
    {
        logger.Listening(listening.LocalEndPoint!.ToString()!);
        using (listening)
        {
            while (!stopping.IsCancellationRequested)
            {
                try
                {
                    Serve(await listening.AcceptAsync(stopping).ConfigureAwait(false), stopping);
                }
                catch (OperationCanceledException)
                {
                    return;
                }
                catch (SocketException e)
                {
                    // File descriptors ran out, or a client left at once. Keep accepting others.
                    logger.ClientRefused("a client", e.Message);
                    await Task.Delay(s_reportInterval, identity.Time, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                }
            }
        }
    }

    private void Serve(Socket socket, CancellationToken stopping)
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
            LocalSocket.SetUp(socket); // With the default buffer, the answer to a large read leaves in many pieces.
        }

        NbdConnection connection = new(
            socket, EventLoop.NextConnecting(), isLocal && !needsTlsEverywhere ? null : identity, exports, budget, identity.Time, logger);
        Task running = Task.Run(() => connection.RunAsync(stopping), CancellationToken.None);
        lock (_lock)
        {
            _connections.Add(running);
        }

        _ = ForgetAsync(running);
    }

    private async Task ForgetAsync(Task connection)
    {
        await connection.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        lock (_lock)
        {
            _connections.Remove(connection);
        }
    }

    private async Task ReportAsync(CancellationToken stopping)
    {
        using PeriodicTimer timer = new(s_reportInterval, identity.Time);
        try
        {
            while (await timer.WaitForNextTickAsync(stopping).ConfigureAwait(false))
            {
                exports.Report();
            }
        }
        catch (OperationCanceledException)
        {
            // The server stops.
        }
    }
}
