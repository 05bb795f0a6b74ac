using System.Net;
using System.Text;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons.Certificates;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Grpc.AspNetCore.Server;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Cairn.Daemons;

/// <summary>
/// Creates the builders of a daemon's servers. The servers ignore signals, because <see cref="DaemonHost"/> handles
/// those.
/// </summary>
public static class ServerBuilder
{
    /// <summary>Creates a server that serves gRPC at the address. The caller adds services and maps them.</summary>
    /// <param name="guard">Creates the guard that checks each call.</param>
    /// <param name="allowAnonymous">Whether some calls are served to peers without a certificate.</param>
    public static WebApplicationBuilder CreateGrpc(
        IPEndPoint endPoint,
        EntityIdentity identity,
        GrpcClientLimiter limiter,
        Func<IServiceProvider, AuthorizationInterceptor> guard,
        bool allowAnonymous = false
    )
    {
        WebApplicationBuilder builder = CreateEmpty();
        builder.WebHost.UseKestrelCore().UseKestrelHttpsConfiguration();
        builder.WebHost.ConfigureKestrel(kestrel => kestrel.ListenGrpc(endPoint, identity, limiter, allowAnonymous));

        builder.Services.AddSingleton(limiter);
        DaemonLogging.AddLogging(builder.Logging, identity.Time);
        builder.Services.AddRouting();
        builder.Services.AddSingleton(guard);
        builder.Services.AddGrpc(grpc =>
        {
            grpc.MaxReceiveMessageSize = GrpcChannelFactory.MaxMessageBytes;
            grpc.MaxSendMessageSize = GrpcChannelFactory.MaxMessageBytes;
            grpc.Interceptors.Add<AuthorizationInterceptor>();
        });

        // Cairn never uses compression. An attacker could otherwise make a daemon decompress a thousand times what was
        // sent before the caller is authorized. PostConfigure runs after AddGrpc has set its defaults.
        builder.Services.PostConfigure<GrpcServiceOptions>(static grpc => grpc.CompressionProviders.Clear());
        return builder;
    }

    /// <summary>
    /// Creates a server that serves gRPC to local processes over a Unix socket. The file's permissions control access.
    /// </summary>
    public static WebApplicationBuilder CreateLocalGrpc(string socketPath, TimeProvider time)
    {
        WebApplicationBuilder builder = CreateEmpty();
        builder.WebHost.UseKestrelCore();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.RequestHeaderEncodingSelector = static name =>
                name == ":authority" ? LocalhostEncoding.Instance : null;
            kestrel.ListenUnixSocket(socketPath, static listen => listen.Protocols = HttpProtocols.Http2);
        });

        DaemonLogging.AddLogging(builder.Logging, time);
        builder.Services.AddRouting();
        builder.Services.AddGrpc();
        return builder;
    }

    /// <summary>
    /// Creates a server for HTTP and HTTPS. The caller adds its own limits and handlers, and must report each request
    /// to its <see cref="LimitedConnection"/>, as <see cref="AddressLimiter.ServeRequestAsync"/> does.
    /// </summary>
    public static WebApplicationBuilder CreateHttp(HttpServerSettings settings, TimeProvider time)
    {
        WebApplicationBuilder builder = CreateEmpty();
        DaemonLogging.AddLogging(builder.Logging, time);
        builder.Services.Configure<HostOptions>(host => host.ShutdownTimeout = settings.StopTimeout);
        AddressLimiter limiter = new(
            settings.MaxConnections,
            settings.MaxConnectionsPerAddress,
            settings.TrustedProxies,
            time
        );
        builder.Services.AddSingleton(limiter);

        builder.WebHost.UseKestrelCore().UseKestrelHttpsConfiguration();
        builder.WebHost.UseSockets(sockets => sockets.MaxReadBufferSize = settings.MaxReadBufferBytes);
        builder.WebHost.ConfigureKestrel(kestrel => ConfigureHttp(kestrel, settings, limiter));
        return builder;
    }

    /// <summary>Returns the address that a started server listens on.</summary>
    public static HostPort GetBoundAddress(this WebApplication host)
    {
        IServer server = host.Services.GetRequiredService<IServer>();
        IServerAddressesFeature bound = server.Features.Get<IServerAddressesFeature>()!;
        Uri uri = new(bound.Addresses.First());
        return new HostPort(uri.IdnHost, uri.Port);
    }

    /// <summary>Creates a server without default services or configuration sources.</summary>
    internal static WebApplicationBuilder CreateEmpty()
    {
        // The default content root is the working directory, which a server that has changed its user may not reach.
        WebApplicationOptions options = new() { ApplicationName = "cairn", ContentRootPath = "/" };
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(options);
        builder.Services.AddSingleton<IHostLifetime, NoopHostLifetime>();
        return builder;
    }

    private static void ConfigureHttp(KestrelServerOptions kestrel, HttpServerSettings settings, AddressLimiter limiter)
    {
        // Kestrel's limit on connections is not used, because it refuses the new ones instead of evicting idle ones.
        kestrel.AddServerHeader = false;
        kestrel.Limits.RequestHeadersTimeout = TimeSpan.FromSeconds(10);
        kestrel.ConfigureEndpointDefaults(listen => listen.Protocols = settings.Protocols);

        foreach (IPEndPoint address in settings.Http)
        {
            kestrel.Listen(address, listen =>
                listen.Use(next => connection => limiter.ServeAsync(connection, isTls: false, next))
            );
        }

        ServerCertificate? certificate = settings.Certificate;
        foreach (IPEndPoint address in settings.Https)
        {
            Invariant.Require(certificate is not null, "HTTPS needs a certificate");
            kestrel.Listen(address, listen =>
            {
                listen.Use(next => connection => limiter.ServeAsync(connection, isTls: true, next));
                listen.UseHttps(certificate.Tls);
            });
        }
    }

    private sealed class NoopHostLifetime : IHostLifetime
    {
        public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
    }

    /// <summary>
    /// Decodes anything as "localhost". The kubelet sends the socket's path as the host name, which Kestrel rejects.
    /// </summary>
    private sealed class LocalhostEncoding : Encoding
    {
        private const string Host = "localhost";

        public static LocalhostEncoding Instance { get; } = new();

        public override int GetCharCount(byte[] bytes, int index, int count) => Host.Length;

        public override int GetMaxCharCount(int byteCount) => Host.Length;

        public override int GetChars(byte[] bytes, int byteIndex, int byteCount, char[] chars, int charIndex)
        {
            Host.CopyTo(chars.AsSpan(charIndex));
            return Host.Length;
        }

        public override int GetByteCount(char[] chars, int index, int count) => throw new NotSupportedException();

        public override int GetMaxByteCount(int charCount) => throw new NotSupportedException();

        public override int GetBytes(char[] chars, int charIndex, int charCount, byte[] bytes, int byteIndex) =>
            throw new NotSupportedException();
    }
}
