using System.Net;
using System.Text;
using Cairn.Configuration;
using Cairn.Hosting.Listening;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Grpc.AspNetCore.Server;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Console;

namespace Cairn.Daemons;

/// <summary>
/// The hosting code common to all daemons: gRPC over mutual TLS, and structured logging to stderr for the journal.
/// </summary>
public static class DaemonHost
{
    /// <summary>Creates a host that serves gRPC at the address. The caller adds services and maps them.</summary>
    /// <param name="guard">Creates the guard that checks each call.</param>
    /// <param name="allowAnonymous">Whether some calls are served to peers without a certificate.</param>
    public static WebApplicationBuilder CreateBuilder(
        HostPort grpcAddress,
        EntityIdentity identity,
        GrpcClientLimiter limiter,
        Func<IServiceProvider, PeerAuthInterceptor> guard,
        bool allowAnonymous = false
    )
    {
        WebApplicationBuilder builder = CreateEmptyBuilder();
        builder.WebHost.UseKestrelCore().UseKestrelHttpsConfiguration();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            IPEndPoint endPoint = new(IPAddress.Parse(grpcAddress.Host), grpcAddress.Port);
            kestrel.ListenGrpc(endPoint, identity, limiter, allowAnonymous);
        });

        builder.Services.AddSingleton(limiter);
        AddLogging(builder.Logging, identity.Time);
        builder.Services.AddRouting();
        builder.Services.AddSingleton(guard);
        builder.Services.AddGrpc(grpc =>
        {
            grpc.MaxReceiveMessageSize = GrpcChannelFactory.MaxMessageBytes;
            grpc.MaxSendMessageSize = GrpcChannelFactory.MaxMessageBytes;
            grpc.Interceptors.Add<PeerAuthInterceptor>();
        });

        // Cairn never uses compression. An attacker could otherwise make a daemon decompress a thousand times what was
        // sent before the caller is authorized. PostConfigure runs after AddGrpc has set its defaults.
        builder.Services.PostConfigure<GrpcServiceOptions>(static grpc => grpc.CompressionProviders.Clear());
        return builder;
    }

    /// <summary>
    /// Creates a host that serves gRPC to local processes over a Unix socket. The file's permissions control access.
    /// </summary>
    public static WebApplicationBuilder CreateLocalBuilder(string socketPath, TimeProvider time)
    {
        WebApplicationBuilder builder = CreateEmptyBuilder();
        builder.WebHost.UseKestrelCore();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.RequestHeaderEncodingSelector = static name =>
                name == ":authority" ? LocalhostEncoding.Instance : null;
            kestrel.ListenUnixSocket(socketPath, static listen => listen.Protocols = HttpProtocols.Http2);
        });

        AddLogging(builder.Logging, time);
        builder.Services.AddRouting();
        builder.Services.AddGrpc();
        return builder;
    }

    /// <summary>Returns the address that a started host listens on.</summary>
    public static HostPort GetBoundAddress(this WebApplication host)
    {
        IServer server = host.Services.GetRequiredService<IServer>();
        IServerAddressesFeature bound = server.Features.Get<IServerAddressesFeature>()!;
        Uri uri = new(bound.Addresses.First());
        return new HostPort(uri.IdnHost, uri.Port);
    }

    /// <summary>The minimum log level of this process. It may change at any time.</summary>
    public static LogLevel MinimumLevel { get; private set; } = LogLevel.Information;

    /// <summary>Applies the <c>log_level</c> option.</summary>
    public static void SetMinimumLevel(CairnConfig config) =>
        MinimumLevel = config.GetText("log_level") switch
        {
            "trace" => LogLevel.Trace,
            "debug" => LogLevel.Debug,
            "warning" => LogLevel.Warning,
            "error" => LogLevel.Error,
            _ => LogLevel.Information,
        };

    /// <summary>Sets up logging to stderr, in the journal's format.</summary>
    public static void AddLogging(ILoggingBuilder logging, TimeProvider time)
    {
        logging.SetMinimumLevel(LogLevel.Trace);
        logging.AddFilter(static level => level >= MinimumLevel);
        logging.AddFilter("Microsoft", LogLevel.Warning);

        // Kestrel warns about each connection that exceeds its limit, which anyone can cause.
        LogRateLimiter limiter = new();
        logging.AddFilter("Microsoft.AspNetCore.Server.Kestrel", level =>
            level >= LogLevel.Warning && limiter.TryAcquire(time)
        );

        logging.AddFilter("Grpc", LogLevel.Warning);
        logging.AddFilter("System", LogLevel.Warning);

        logging.AddProvider(new RecentLogBuffer(time));
        logging.AddSystemdConsole(static options => options.TimestampFormat = "yyyy-MM-ddTHH:mm:ss.fff ");

        // stdout is reserved for output that the user requested.
        logging.Services.Configure<ConsoleLoggerOptions>(static options =>
            options.LogToStandardErrorThreshold = LogLevel.Trace
        );
    }

    /// <summary>Creates a host without default services or configuration sources.</summary>
    internal static WebApplicationBuilder CreateEmptyBuilder() =>
        WebApplication.CreateEmptyBuilder(new WebApplicationOptions { ApplicationName = "cairn" });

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
