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

namespace Cairn.Daemons;

/// <summary>How daemons serve gRPC: HTTP/2 over TLS 1.3, peers authenticated by their certificate.</summary>
public static class GrpcEndpoint
{
    /// <summary>Listens for gRPC with mutual TLS.</summary>
    /// <param name="admitsStrangers">Peers without a certificate may connect. <see cref="UseStrangers"/> says what they may call.</param>
    public static void ListenGrpc(
        this KestrelServerOptions kestrel,
        IPEndPoint endPoint,
        EntityIdentity identity,
        ClientShares? shares = null,
        bool admitsStrangers = false)
    {
        kestrel.AddServerHeader = false;
        kestrel.Limits.MaxConcurrentConnections = OpenFiles.Max / 4;
        // HTTP/2's default windows of 64 KiB and 1 MiB throttle the streams of maps and objects.
        kestrel.Limits.Http2.InitialStreamWindowSize = 2 << 20;
        kestrel.Limits.Http2.InitialConnectionWindowSize = 8 << 20;
        kestrel.Limits.MaxRequestBodySize = RequestSizes.SmallBytesMax;
        kestrel.Limits.MinRequestBodyDataRate = null;
        kestrel.Limits.MinResponseDataRate = null;
        kestrel.Limits.Http2.KeepAlivePingDelay = TimeSpan.FromSeconds(10);
        kestrel.Limits.Http2.KeepAlivePingTimeout = TimeSpan.FromSeconds(10);
        kestrel.Listen(endPoint, listen =>
        {
            listen.Protocols = HttpProtocols.Http2;
            PeerConnections connections = new(shares, identity.Time);
            listen.Use(next => connection => connections.BeginAsync(connection, next));
            RemoteCertificateValidationCallback isOfCluster = identity.ValidatePeer(static _ => true);
            // The options are made for each connection, since the certificate may have been renewed.
            listen.UseHttps(new TlsHandshakeCallbackOptions
            {
                OnConnection = _ => ValueTask.FromResult(new SslServerAuthenticationOptions
                {
                    ServerCertificateContext = identity.TlsContext,
                    ClientCertificateRequired = true,
                    EnabledSslProtocols = SslProtocols.Tls13,
                    CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
                    RemoteCertificateValidationCallback = (sender, certificate, chain, errors) =>
                        certificate is null ? admitsStrangers : isOfCluster(sender, certificate, chain, errors),
                }),
            });
            listen.Use(next => connection => connections.ServeAsync(connection, next));
        });
    }

    /// <summary>Restricts peers without a certificate to one service, before any of their message is read.</summary>
    /// <param name="service">The full name of that service.</param>
    public static void UseStrangers(this IApplicationBuilder app, string service) => app.Use((context, next) =>
    {
        if (context.Features.Get<PeerFeature>() is not null || context.Request.Path.StartsWithSegments($"/{service}"))
        {
            return next(context);
        }

        context.Response.StatusCode = StatusCodes.Status401Unauthorized;
        return Task.CompletedTask;
    });

    /// <summary>The authenticated caller.</summary>
    /// <exception cref="RpcException">Unauthenticated.</exception>
    public static EntityName GetPeerEntity(this ServerCallContext context) => context.GetPeerCredential().Name;

    /// <summary>What the caller's certificate says.</summary>
    /// <exception cref="RpcException">Unauthenticated.</exception>
    public static Credential GetPeerCredential(this ServerCallContext context) =>
        context.GetHttpContext().Features.Get<PeerFeature>()?.Credential
            ?? throw new RpcException(
                new Status(StatusCode.Unauthenticated, "no certificate of this cluster"), ErrorCode.CertificateUntrusted.ToTrailers());

    /// <summary>The caller's IP address, such as "10.0.0.5". Empty if it is not known.</summary>
    public static string GetPeerAddress(this ServerCallContext context) =>
        context.GetHttpContext().Connection.RemoteIpAddress switch
        {
            null => "",
            { IsIPv4MappedToIPv6: true } mapped => mapped.MapToIPv4().ToString(),
            var address => address.ToString(),
        };
}
