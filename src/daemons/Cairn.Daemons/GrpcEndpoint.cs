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
        kestrel.Limits.MaxConcurrentConnections = OpenFileLimit.Max / 4;
        // HTTP/2's default windows of 64 KiB and 1 MiB throttle the streams of maps and objects.
        kestrel.Limits.Http2.InitialStreamWindowSize = 2 << 20;
        kestrel.Limits.Http2.InitialConnectionWindowSize = 8 << 20;
        kestrel.Limits.MaxRequestBodySize = RequestSizeLimiter.MaxSmallBytes;
        kestrel.Limits.MinRequestBodyDataRate = null;
        kestrel.Limits.MinResponseDataRate = null;
        kestrel.Limits.Http2.KeepAlivePingDelay = TimeSpan.FromSeconds(10);
        kestrel.Limits.Http2.KeepAlivePingTimeout = TimeSpan.FromSeconds(10);
        kestrel.Listen(endPoint, listen =>
        {
            listen.Protocols = HttpProtocols.Http2;
            GrpcConnectionManager connections = new(limiter, identity.Time);
            listen.Use(next => connection => connections.TrackHandshakeAsync(connection, next));
            HandshakeLog log = new(
                "gRPC",
                identity.Time,
                kestrel.ApplicationServices.GetRequiredService<ILoggerFactory>().CreateLogger("Cairn.Daemons")
            );
            bool Validate(X509Certificate? certificate, EndPoint? remote)
            {
                string error = "it presented no certificate";
                bool isValid = certificate is X509Certificate2 peer
                    ? identity.TryVerify(peer, out _, out error)
                    : allowAnonymous;
                if (!isValid)
                {
                    log.Write(remote, error);
                }

                return isValid;
            }

            // The options are created for each connection, because the certificate may have been renewed.
            listen.UseHttps(
                new TlsHandshakeCallbackOptions
                {
                    OnConnection = context =>
                        ValueTask.FromResult(
                            new SslServerAuthenticationOptions
                            {
                                ServerCertificateContext = identity.TlsContext,
                                ClientCertificateRequired = true,
                                EnabledSslProtocols = SslProtocols.Tls13,
                                CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
                                RemoteCertificateValidationCallback = (_, certificate, _, _) =>
                                    Validate(certificate, context.Connection.RemoteEndPoint),
                            }
                        ),
                }
            );
            listen.Use(next => connection => connections.ServeAsync(connection, next));
        });
    }

    /// <summary>Restricts peers without a certificate to one service, before any of their message is read.</summary>
    /// <param name="service">The full name of that service.</param>
    public static void RestrictAnonymousAccess(this IApplicationBuilder app, string service) =>
        app.Use(
            (context, next) =>
            {
                if (
                    context.Features.Get<PeerFeature>() is not null
                    || context.Request.Path.StartsWithSegments($"/{service}")
                )
                {
                    return next(context);
                }

                context.Response.StatusCode = StatusCodes.Status401Unauthorized;
                return Task.CompletedTask;
            }
        );

    /// <summary>Returns the authenticated caller.</summary>
    /// <exception cref="RpcException">The caller is not authenticated.</exception>
    public static EntityName GetPeerEntity(this ServerCallContext context) => context.GetPeerCredential().Name;

    /// <summary>Returns the credential from the caller's certificate.</summary>
    /// <exception cref="RpcException">The caller is not authenticated.</exception>
    public static Credential GetPeerCredential(this ServerCallContext context) =>
        context.GetHttpContext().Features.Get<PeerFeature>()?.Credential
        ?? throw new RpcException(
            new Status(StatusCode.Unauthenticated, "a client certificate issued by this cluster is required"),
            ErrorCode.CertificateUntrusted.ToTrailers()
        );

    /// <summary>
    /// Returns the client that the caller claims to act for, or null. The claim has not been authorized yet.
    /// </summary>
    /// <exception cref="RpcException">The name is not that of a client.</exception>
    public static EntityName? GetClaimedUser(this ServerCallContext context) =>
        context.RequestHeaders.GetValue(ActAs.Header) is not { } text ? null
        : EntityName.TryParse(text, out EntityName user) && user.Type == EntityType.Client ? user
        : throw new RpcException(new Status(StatusCode.InvalidArgument, "invalid user name: expected client.NAME"));

    /// <summary>Returns the caller's IP address, such as "10.0.0.5", or an empty string if it is unknown.</summary>
    public static string GetPeerAddress(this ServerCallContext context) =>
        context.GetHttpContext().Connection.RemoteIpAddress switch
        {
            null => "",
            { IsIPv4MappedToIPv6: true } mapped => mapped.MapToIPv4().ToString(),
            var address => address.ToString(),
        };
}
