using System.Net;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Linux;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons;

/// <summary>
/// Configures how daemons serve gRPC: HTTP/2 over TLS 1.3, with peers authenticated by their certificates.
/// </summary>
public static class GrpcEndpoint
{
    // HTTP/2's default windows of 64 KiB and 1 MiB throttle the streams of maps and objects.
    private const int StreamWindowBytes = 2 << 20;
    private const int ConnectionWindowBytes = 8 << 20;

    /// <summary>Listens for gRPC with mutual TLS.</summary>
    /// <param name="allowAnonymous">
    /// Whether peers without a certificate may connect. <see cref="RestrictAnonymousAccess"/> determines what they may
    /// call.
    /// </param>
    public static void ListenGrpc(
        this KestrelServerOptions kestrel,
        IPEndPoint endPoint,
        EntityIdentity identity,
        GrpcClientLimiter? limiter = null,
        bool allowAnonymous = false
    )
    {
        kestrel.AddServerHeader = false;
        SetLimits(kestrel.Limits);
        kestrel.Listen(endPoint, listen =>
        {
            ILogger logger = kestrel
                .ApplicationServices.GetRequiredService<ILoggerFactory>()
                .CreateLogger("Cairn.Daemons");
            MutualTls tls = new(identity, allowAnonymous, new HandshakeLog("gRPC", identity.Time, logger));
            GrpcConnectionManager connections = new(limiter, identity.Time);

            // Each connection passes through these steps in order.
            listen.Protocols = HttpProtocols.Http2;
            listen.Use(next => connection => connections.TrackHandshakeAsync(connection, next));
            listen.UseHttps(new TlsHandshakeCallbackOptions { OnConnection = tls.CreateOptionsAsync });
            listen.Use(next => connection => connections.ServeAsync(connection, next));
        });
    }

    /// <summary>Restricts peers without a certificate to one service, before any of their message is read.</summary>
    /// <param name="service">The full name of that service.</param>
    public static void RestrictAnonymousAccess(this IApplicationBuilder app, string service)
    {
        app.Use(RejectOtherServices);

        Task RejectOtherServices(HttpContext context, RequestDelegate next)
        {
            bool isAuthenticated = context.Features.Get<PeerFeature>() is not null;
            if (isAuthenticated || context.Request.Path.StartsWithSegments($"/{service}"))
            {
                return next(context);
            }

            context.Response.StatusCode = StatusCodes.Status401Unauthorized;
            return Task.CompletedTask;
        }
    }

    /// <summary>Returns the authenticated caller.</summary>
    /// <exception cref="RpcException">The caller is not authenticated.</exception>
    public static EntityName GetPeerEntity(this ServerCallContext context) => context.GetPeerCredential().Name;

    /// <summary>Returns the credential from the caller's certificate.</summary>
    /// <exception cref="RpcException">The caller is not authenticated.</exception>
    public static Credential GetPeerCredential(this ServerCallContext context)
    {
        PeerFeature? peer = context.GetHttpContext().Features.Get<PeerFeature>();
        if (peer is null)
        {
            Status status = new(StatusCode.Unauthenticated, "a client certificate issued by this cluster is required");
            throw new RpcException(status, ErrorCode.CertificateUntrusted.ToTrailers());
        }

        return peer.Credential;
    }

    /// <summary>Returns the credential from the peer's certificate, or null if the peer is anonymous.</summary>
    public static Credential? FindPeerCredential(this HttpContext call) => call.Features.Get<PeerFeature>()?.Credential;

    /// <summary>
    /// Returns the client that the caller claims to act for, or null. The claim has not been authorized yet.
    /// </summary>
    /// <exception cref="RpcException">The name is not that of a client.</exception>
    public static EntityName? GetClaimedUser(this ServerCallContext context)
    {
        string? text = context.RequestHeaders.GetValue(ActAs.Header);
        if (text is null)
        {
            return null;
        }

        if (!EntityName.TryParse(text, out EntityName user) || user.Type != EntityType.Client)
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, "invalid user name: expected client.NAME"));
        }

        return user;
    }

    /// <summary>Returns the certificate with which a gateway claims to have admitted its user, or null.</summary>
    /// <exception cref="RpcException">The claim is malformed.</exception>
    public static Credential? GetClaimedLoginKey(this ServerCallContext context)
    {
        // Without a user, the caller is not a gateway.
        string? text = context.RequestHeaders.GetValue(ActAs.LoginKeyHeader);
        if (text is null || context.GetClaimedUser() is null)
        {
            return null;
        }

        if (!ActAs.TryParseLoginKey(text, out Credential key))
        {
            const string Problem = "invalid login key: expected an entity, a generation and a key ID";
            throw new RpcException(new Status(StatusCode.InvalidArgument, Problem));
        }

        return key;
    }

    /// <summary>Returns the caller's IP address, such as "10.0.0.5", or an empty string if it is unknown.</summary>
    public static string GetPeerAddress(this ServerCallContext context)
    {
        IPAddress? address = context.GetHttpContext().Connection.RemoteIpAddress;
        if (address is null)
        {
            return "";
        }

        return address.IsIPv4MappedToIPv6 ? address.MapToIPv4().ToString() : address.ToString();
    }

    private static void SetLimits(KestrelServerLimits limits)
    {
        limits.MaxConcurrentConnections = OpenFileLimit.Max / 4;
        limits.MaxRequestBodySize = RequestSizeLimiter.MaxSmallBytes;
        limits.MinRequestBodyDataRate = null;
        limits.MinResponseDataRate = null;

        limits.Http2.InitialStreamWindowSize = StreamWindowBytes;
        limits.Http2.InitialConnectionWindowSize = ConnectionWindowBytes;
        limits.Http2.KeepAlivePingDelay = TimeSpan.FromSeconds(10);
        limits.Http2.KeepAlivePingTimeout = TimeSpan.FromSeconds(10);
    }

    /// <summary>The server's side of the TLS handshake.</summary>
    private sealed class MutualTls(EntityIdentity identity, bool allowAnonymous, HandshakeLog log)
    {
        /// <summary>
        /// Creates the options for one connection. They are not shared, because the certificate may be renewed.
        /// </summary>
        public ValueTask<SslServerAuthenticationOptions> CreateOptionsAsync(TlsHandshakeCallbackContext context)
        {
            SslServerAuthenticationOptions options = PeerTls.CreateServerOptions(identity, (_, certificate, _, _) =>
                ValidatePeer(certificate, context.Connection.RemoteEndPoint)
            );
            return ValueTask.FromResult(options);
        }

        /// <summary>Returns whether a peer may connect. If it may not, the reason is logged.</summary>
        private bool ValidatePeer(X509Certificate? certificate, EndPoint? remote)
        {
            if (certificate is not X509Certificate2 presented)
            {
                if (!allowAnonymous)
                {
                    log.Write(remote, "it presented no certificate");
                }

                return allowAnonymous;
            }

            if (!identity.TryVerify(presented, out _, out string error))
            {
                log.Write(remote, error);
                return false;
            }

            return true;
        }
    }
}
