using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Security;
using Grpc.Net.Client;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Makes gRPC channels to daemons of the cluster, authenticated both ways.</summary>
public static class GrpcChannels
{
    /// <summary>Largest message either way: a full map of a large cluster fits.</summary>
    public const int MessageBytesMax = 64 << 20;

    /// <param name="address">The daemon's address.</param>
    /// <param name="peerType">The type that the peer must have, so that a client can't mistake an OSD's answer for a monitor's.</param>
    public static GrpcChannel Create(HostPort address, EntityIdentity identity, EntityType peerType, TimeSpan? connectTimeout = null) =>
        Create(address, connectTimeout, new SslClientAuthenticationOptions
        {
            EnabledSslProtocols = SslProtocols.Tls13,
            // The handshake names no host: certificates are issued to entities.
            ClientCertificates = new X509CertificateCollection { identity.Certificate },
            LocalCertificateSelectionCallback = (_, _, _, _, _) => identity.Certificate,
            RemoteCertificateValidationCallback =
                identity.ValidatePeer(peer => peer.Name.Type == peerType && identity.ObjectionTo(peer) is null),
        });

    /// <summary>A channel to a monitor on which only the monitor proves who it is. It is good for getting certificates.</summary>
    /// <param name="identity">Who asks, if it has a certificate already. It may know that the monitor's was taken back.</param>
    public static GrpcChannel CreateAnonymous(HostPort monitor, Authorities trusted, EntityIdentity? identity = null) =>
        Create(monitor, null, new SslClientAuthenticationOptions
        {
            EnabledSslProtocols = SslProtocols.Tls13,
            RemoteCertificateValidationCallback = (_, certificate, _, _) => certificate is X509Certificate2 peer
                && EntityIdentity.TryVerify(trusted, peer, out Credential holder, out _) && holder.Name.Type == EntityType.Monitor
                && identity?.ObjectionTo(holder) is null,
        });

    private static GrpcChannel Create(HostPort address, TimeSpan? connectTimeout, SslClientAuthenticationOptions tls)
    {
        SocketsHttpHandler handler = new()
        {
            ConnectTimeout = connectTimeout ?? TimeSpan.FromSeconds(2),
            // With our own callback the channel does not connect before the first call. That avoids a hang in Grpc.Net.Client 2.85: after
            // connecting has failed for as long as ConnectTimeout, it sometimes waits for ever for an attempt that nobody makes.
            ConnectCallback = ConnectAsync,
            // If a monitor vanishes silently, its subscribers must notice quickly and move on.
            KeepAlivePingDelay = TimeSpan.FromSeconds(3),
            KeepAlivePingTimeout = TimeSpan.FromSeconds(3),
            KeepAlivePingPolicy = HttpKeepAlivePingPolicy.WithActiveRequests,
            EnableMultipleHttp2Connections = true,
            InitialHttp2StreamWindowSize = 2 << 20,
            UseProxy = false,
            SslOptions = tls,
        };
        return GrpcChannel.ForAddress($"https://{address}", new GrpcChannelOptions
        {
            HttpHandler = handler,
            DisposeHttpClient = true,
            MaxReceiveMessageSize = MessageBytesMax,
            MaxSendMessageSize = MessageBytesMax,
        });
    }

    /// <summary>A channel to a program of this machine, through its Unix socket.</summary>
    public static GrpcChannel CreateLocal(string socketPath)
    {
        SocketsHttpHandler handler = new()
        {
            ConnectCallback = async (_, cancellationToken) =>
            {
                Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
                try
                {
                    await socket.ConnectAsync(new UnixDomainSocketEndPoint(socketPath), cancellationToken).ConfigureAwait(false);
                    return new NetworkStream(socket, ownsSocket: true);
                }
                catch
                {
                    socket.Dispose();
                    throw;
                }
            },
            UseProxy = false,
        };
        return GrpcChannel.ForAddress("http://localhost", new GrpcChannelOptions { HttpHandler = handler, DisposeHttpClient = true });
    }

    private static async ValueTask<Stream> ConnectAsync(SocketsHttpConnectionContext context, CancellationToken cancellationToken)
    {
        Socket socket = new(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        try
        {
            await socket.ConnectAsync(context.DnsEndPoint, cancellationToken).ConfigureAwait(false);
            return new NetworkStream(socket, ownsSocket: true);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }
}
