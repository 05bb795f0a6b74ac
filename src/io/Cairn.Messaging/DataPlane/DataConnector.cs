using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging.DataPlane.Handshake;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Messaging.DataPlane;

/// <summary>Opens data-plane connections to daemons.</summary>
/// <remarks>
/// Unless <see cref="ChooseLoop"/> is set, all of its connections share one thread, on which their handlers are
/// called.
/// </remarks>
public sealed class DataConnector(DataPlaneOptions options)
{
    private readonly EventLoop _loop = EventLoop.GetNextClientLoop();

    /// <summary>
    /// Returns the loop for a new connection. With several loops, receiving and decrypting are not limited to one core, and
    /// the handlers of different connections run concurrently.
    /// </summary>
    public Func<EventLoop>? ChooseLoop { get; init; }

    public TimeProvider Time => options.Time;

    public DataPlaneOptions Options => options;

    /// <summary>
    /// Defers sends while a connection's thread is running continuations (<see cref="EventLoop.RunInline"/>), so that
    /// they are sent in larger batches.
    /// </summary>
    /// <returns>
    /// False if the thread is not running continuations, in which case the caller must send immediately.
    /// </returns>
    public bool TryDeferSends(IDeferredSender sends)
    {
        EventLoop loop = EventLoop.RunningContinuation ?? _loop;
        return loop.TryDeferSends(sends);
    }

    /// <summary>Connects and authenticates. The handler may be called before this method returns.</summary>
    /// <param name="expected">The expected peer, or null to accept any peer.</param>
    /// <exception cref="HandshakeException">
    /// The peer has a different name, cluster, protocol version or mode.
    /// </exception>
    /// <exception cref="IOException">Nothing is listening at the address, or the connection failed.</exception>
    /// <exception cref="TimeoutException">Connecting took longer than <c>ms_connect_timeout</c>.</exception>
    public async Task<DataConnection> ConnectAsync(
        HostPort address,
        EntityName? expected,
        IFrameHandler handler,
        CancellationToken cancellationToken
    )
    {
        using TimeoutSource timeout = new(options.ConnectTimeout, Time, cancellationToken);
        Handshaker? handshaker = null;
        try
        {
            IPEndPoint endPoint = await address.ResolveAsync(timeout.Token).ConfigureAwait(false);
            LoopChannel channel = await ConnectSocketAsync(endPoint, timeout.Token).ConfigureAwait(false);

            handshaker = new Handshaker(channel, address, options);
            HandshakeResult handshake = await handshaker.InitiateAsync(expected, timeout.Token).ConfigureAwait(false);

            DataConnection connection = new(handshake, options, address, isAccepted: false);
            connection.Start(handler);
            return connection;
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            // The caller has not canceled, so the connect timeout has expired.
            handshaker?.Abort();
            throw new TimeoutException(
                $"{DescribePeer(expected, address)} did not respond within {options.ConnectTimeout.TotalSeconds} s"
            );
        }
        catch (SocketException e)
        {
            handshaker?.Abort();
            throw new IOException($"cannot connect to {DescribePeer(expected, address)}: {e.Message}", e);
        }
        catch
        {
            handshaker?.Abort();
            throw;
        }
    }

    private static string DescribePeer(EntityName? expected, HostPort address) =>
        $"{expected?.ToString() ?? "the peer"} at {address}";

    /// <summary>Connects over a Unix socket if the peer has one on this host, and otherwise over TCP.</summary>
    private async ValueTask<LoopChannel> ConnectSocketAsync(IPEndPoint endPoint, CancellationToken cancellationToken)
    {
        EventLoop loop = ChooseLoop?.Invoke() ?? _loop;
        if (options.LocalSockets && LocalSocket.IsLocalAddress(endPoint))
        {
            LoopChannel? local = await TryConnectUnixSocketAsync(endPoint, loop, cancellationToken)
                .ConfigureAwait(false);
            if (local is not null)
            {
                return local;
            }
        }

        Socket socket = new(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            SocketConfigurator.Apply(socket, options);
            LoopChannel channel = await LoopChannel
                .ConnectAsync(socket, endPoint, loop, cancellationToken)
                .ConfigureAwait(false);
            LocalCongestionControl.DisablePacingIfLocal(socket);
            return channel;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    /// <returns>The channel, or null if no process on this host is listening at the address.</returns>
    private async ValueTask<LoopChannel?> TryConnectUnixSocketAsync(
        IPEndPoint endPoint,
        EventLoop loop,
        CancellationToken cancellationToken
    )
    {
        Socket socket = LocalSocket.Create();
        try
        {
            LoopChannel channel = await LoopChannel
                .ConnectAsync(socket, LocalSocket.GetEndPoint(endPoint), loop, cancellationToken)
                .ConfigureAwait(false);
            channel.StallTimeout = options.SendTimeout;
            return channel;
        }
        catch (SocketException)
        {
            socket.Dispose();
            return null;
        }
    }
}
