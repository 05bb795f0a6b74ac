using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Creates mutually authenticated gRPC channels to the cluster's daemons.</summary>
public static class GrpcChannelFactory
{
    /// <summary>
    /// The maximum message size in either direction. It is large enough for the full map of a large cluster.
    /// </summary>
    public const int MaxMessageBytes = 64 << 20;

    /// <summary>
    /// The kernel accepts a connection however busy the daemon is, so this detects only a host that is unreachable.
    /// </summary>
    private static readonly TimeSpan TcpConnectTimeout = TimeSpan.FromSeconds(2);

    /// <summary>
    /// This timeout includes the TLS handshake. If callers abandoned it early and started again, a busy daemon would
    /// complete none. It is shorter than the usual deadline of 10 s, so that a hung daemon is reported as unavailable.
    /// </summary>
    private static readonly TimeSpan DefaultConnectTimeout = TimeSpan.FromSeconds(8);

    /// <summary>Creates a channel to a daemon on which both sides authenticate.</summary>
    /// <param name="address">The daemon's address.</param>
    /// <param name="peerType">
    /// The required type of the peer, so that a client cannot mistake an OSD's reply for a monitor's.
    /// </param>
    public static GrpcChannel Create(
        HostPort address,
        EntityIdentity identity,
        EntityType peerType,
        TimeSpan? connectTimeout = null
    ) => Create(address, identity, peer => peer.Name.Type == peerType, connectTimeout);

    /// <summary>Creates a channel on which both sides authenticate, to a daemon that the caller chooses.</summary>
    /// <param name="address">The daemon's address.</param>
    /// <param name="accept">Called for each connection, with the peer's verified credential.</param>
    public static GrpcChannel Create(
        HostPort address,
        EntityIdentity identity,
        Func<Credential, bool> accept,
        TimeSpan? connectTimeout = null
    )
    {
        bool IsAcceptable(Credential peer) => identity.GetRefusalReason(peer) is null && accept(peer);

        SslClientAuthenticationOptions tls = PeerTls.CreateClientOptions(identity.CreatePeerValidator(IsAcceptable));

        // The certificate is selected for each connection, because the channel can outlive its renewal.
        tls.ClientCertificates = [identity.Certificate];
        tls.LocalCertificateSelectionCallback = (_, _, _, _, _) => identity.Certificate;
        return Create(address, connectTimeout, tls);
    }

    /// <summary>Creates a channel on which only the monitor authenticates. It is used to obtain certificates.</summary>
    /// <param name="identity">
    /// The caller's identity, if it already has a certificate. It is used to check whether the monitor's certificate
    /// has been revoked.
    /// </param>
    public static GrpcChannel CreateAnonymous(HostPort monitor, TrustedCas trusted, EntityIdentity? identity = null)
    {
        SslClientAuthenticationOptions tls = PeerTls.CreateClientOptions(
            (_, certificate, _, _) => IsTrustedMonitor(certificate, trusted, identity)
        );
        return Create(monitor, connectTimeout: null, tls);
    }

    private static bool IsTrustedMonitor(X509Certificate? certificate, TrustedCas trusted, EntityIdentity? identity)
    {
        if (certificate is not X509Certificate2 peer)
        {
            return false;
        }

        if (!EntityIdentity.TryVerify(trusted, peer, out Credential credential, out _))
        {
            return false;
        }

        return credential.Name.Type == EntityType.Monitor && identity?.GetRefusalReason(credential) is null;
    }

    private static GrpcChannel Create(HostPort address, TimeSpan? connectTimeout, SslClientAuthenticationOptions tls)
    {
        SocketsHttpHandler handler = new()
        {
            ConnectTimeout = connectTimeout ?? DefaultConnectTimeout,
            // With a custom callback, the channel does not connect before the first call. This avoids a hang in
            // Grpc.Net.Client 2.85: once connecting has failed for the duration of ConnectTimeout, it sometimes waits
            // forever for an attempt that is never started.
            ConnectCallback = ConnectAsync,
            // If a monitor disappears silently, its subscribers must notice quickly and fail over.
            KeepAlivePingDelay = TimeSpan.FromSeconds(3),
            KeepAlivePingTimeout = TimeSpan.FromSeconds(3),
            KeepAlivePingPolicy = HttpKeepAlivePingPolicy.WithActiveRequests,
            EnableMultipleHttp2Connections = true,
            InitialHttp2StreamWindowSize = 2 << 20,
            UseProxy = false,
            SslOptions = tls,
        };
        GrpcChannelOptions options = new()
        {
            HttpHandler = new ConnectTimeoutTranslator(handler),
            DisposeHttpClient = true,
            MaxReceiveMessageSize = MaxMessageBytes,
            MaxSendMessageSize = MaxMessageBytes,
        };
        return GrpcChannel.ForAddress($"https://{address}", options);
    }

    /// <summary>Creates a channel to a process on this host over its Unix socket.</summary>
    public static GrpcChannel CreateLocal(string socketPath)
    {
        SocketsHttpHandler handler = new()
        {
            ConnectCallback = (_, cancellationToken) => ConnectLocalAsync(socketPath, cancellationToken),
            UseProxy = false,
        };
        GrpcChannelOptions options = new() { HttpHandler = handler, DisposeHttpClient = true };
        return GrpcChannel.ForAddress("http://localhost", options);
    }

    private static async ValueTask<Stream> ConnectLocalAsync(string socketPath, CancellationToken cancellationToken)
    {
        Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            UnixDomainSocketEndPoint endPoint = new(socketPath);
            await socket.ConnectAsync(endPoint, cancellationToken).ConfigureAwait(false);
            return new NetworkStream(socket, ownsSocket: true);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Opens the TCP connection for the HTTP handler, and gives up after <see cref="TcpConnectTimeout"/>.
    /// </summary>
    private static async ValueTask<Stream> ConnectAsync(
        SocketsHttpConnectionContext context,
        CancellationToken cancellationToken
    )
    {
        Socket socket = new(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        using TimeoutSource limit = new(TcpConnectTimeout, TimeProvider.System, cancellationToken);
        try
        {
            await socket.ConnectAsync(context.DnsEndPoint, limit.Token).ConfigureAwait(false);
            return new NetworkStream(socket, ownsSocket: true);
        }
        catch (OperationCanceledException)
        {
            socket.Dispose();

            // If the HTTP handler canceled the attempt, the exception must carry its token, or it would report an
            // internal error. Otherwise, the TCP timeout has expired.
            cancellationToken.ThrowIfCancellationRequested();
            throw new SocketException((int)SocketError.TimedOut);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Makes a connect timeout <c>Unavailable</c>. gRPC would report it as a cancellation without a message.
    /// </summary>
    private sealed class ConnectTimeoutTranslator(HttpMessageHandler inner) : DelegatingHandler(inner)
    {
        protected override async Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request,
            CancellationToken cancellationToken
        )
        {
            try
            {
                return await base.SendAsync(request, cancellationToken).ConfigureAwait(false);
            }
            catch (OperationCanceledException e)
                when (e.InnerException is TimeoutException && !cancellationToken.IsCancellationRequested)
            {
                TimeoutException cause = new($"timed out connecting to {request.RequestUri!.Authority}");
                throw new RpcException(new Status(StatusCode.Unavailable, cause.Message, cause));
            }
        }
    }
}
