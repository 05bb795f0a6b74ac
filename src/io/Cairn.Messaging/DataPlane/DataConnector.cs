using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging.DataPlane.Handshake;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Messaging.DataPlane;

/// <summary>Connects to the data plane of daemons.</summary>
/// <remarks>All its connections share one thread, in which their handlers are called.</remarks>
public sealed class DataConnector(DataPlaneOptions options)
{
    public TimeProvider Time => options.Time;

    private readonly EventLoop _loop = EventLoop.NextConnecting();

    public DataPlaneOptions Options => options;

    /// <summary>
    /// Holds sends back while the thread of these connections runs continuations (<see cref="EventLoop.RunInline"/>), so that more leaves
    /// at once.
    /// </summary>
    /// <returns>False: it runs none now, so the caller has to send by itself.</returns>
    public bool TryHold(IHeldSends sends) => _loop.TryHold(sends);

    /// <summary>Connects and authenticates. The handler is called from then on, possibly before this returns.</summary>
    /// <param name="expected">Whom we want to reach; null: whoever is there.</param>
    /// <exception cref="HandshakeException">Another entity, cluster, version or mode is there.</exception>
    /// <exception cref="IOException">Nobody is there, or the connection broke.</exception>
    /// <exception cref="TimeoutException">It took longer than <c>ms_connect_timeout</c>.</exception>
    public async Task<DataConnection> ConnectAsync(
        HostPort address, EntityName? expected, IFrameHandler handler, CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(options.ConnectTimeout, Time, cancellationToken);
        Socket? socket = null;
        Handshaker? handshaker = null;
        try
        {
            IPEndPoint endPoint = await address.ResolveAsync(limit.Token).ConfigureAwait(false);
            (socket, IByteChannel channel) = await OpenAsync(endPoint, limit.Token).ConfigureAwait(false);
            handshaker = new Handshaker(socket, channel, address, options);
            HandshakeResult handshake = await handshaker.InitiateAsync(expected, limit.Token).ConfigureAwait(false);
            DataConnection connection = new(handshake, options, address, isAccepted: false);
            connection.Start(handler);
            return connection;
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            Abandon(handshaker, socket);
            throw new TimeoutException(
                $"{expected?.ToString() ?? "the peer"} at {address} did not answer within {options.ConnectTimeout.TotalSeconds} s");
        }
        catch (SocketException e)
        {
            Abandon(handshaker, socket);
            throw new IOException($"can't connect to {expected?.ToString() ?? "the peer"} at {address}: {e.Message}", e);
        }
        catch
        {
            Abandon(handshaker, socket);
            throw;
        }
    }

    private async ValueTask<(Socket Socket, IByteChannel Channel)> OpenAsync(IPEndPoint endPoint, CancellationToken cancellationToken)
    {
        if (options.HasLocalSockets && LocalSocket.IsBeside(endPoint)
            && await TryOpenLocalAsync(endPoint, cancellationToken).ConfigureAwait(false) is { } local)
        {
            return local;
        }

        Socket socket = new(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            SocketSetup.Apply(socket, options);
            IByteChannel channel;
            if (options.Mode == DataPlaneMode.Crc)
            {
                channel = await LoopChannel.ConnectAsync(socket, endPoint, _loop, cancellationToken).ConfigureAwait(false);
            }
            else
            {
                // TLS needs the stream that .NET makes of a socket, and with it .NET's own way of waiting.
                await socket.ConnectAsync(endPoint, cancellationToken).ConfigureAwait(false);
                channel = new SocketChannel(socket);
            }

            LocalTraffic.DoNotPace(socket);
            return (socket, channel);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    /// <returns>Null: no process of this machine listens there.</returns>
    private async ValueTask<(Socket Socket, IByteChannel Channel)?> TryOpenLocalAsync(
        IPEndPoint endPoint, CancellationToken cancellationToken)
    {
        Socket socket = LocalSocket.Create();
        try
        {
            LoopChannel channel = await LoopChannel.ConnectAsync(
                socket, LocalSocket.Beside(endPoint), _loop, cancellationToken).ConfigureAwait(false);
            channel.StallTimeout = options.SendTimeout;
            return (socket, channel);
        }
        catch (SocketException)
        {
            socket.Dispose();
            return null;
        }
    }

    private static void Abandon(Handshaker? handshaker, Socket? socket)
    {
        handshaker?.Abandon();
        socket?.Dispose();
    }
}
