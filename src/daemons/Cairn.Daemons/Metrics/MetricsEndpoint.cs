using System.Net;
using System.Net.Sockets;
using Cairn.Configuration;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons.Metrics;

/// <summary>
/// Serves metrics over plain HTTP without authentication, as Prometheus expects. It has its own server, because the daemon must keep
/// running if this one can't listen. In that case it logs why, and retries.
/// </summary>
/// <param name="host">The host by which others reach this daemon.</param>
/// <param name="wanted">Returns where to listen, or null for nowhere. The answer may change at any time.</param>
/// <param name="pages">The pages by path, such as <c>/metrics</c>.</param>
public sealed class MetricsEndpoint(
    string host,
    Func<HostPort?> wanted,
    IReadOnlyDictionary<string, Func<CancellationToken, Task<MetricsReply>>> pages,
    TimeProvider time,
    ILogger logger)
{
    private const int ConnectionsMax = 64;

    private static readonly TimeSpan Round = TimeSpan.FromSeconds(2);

    /// <summary>A client that is still reading after this time can ask again.</summary>
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(1);

    private readonly Dictionary<string, KeptReply> _pages =
        pages.ToDictionary(static p => p.Key, p => new KeptReply(p.Value, time), StringComparer.Ordinal);
    private CancellationToken _stopping;
    private WebApplication? _server;

    /// <summary>HOST:PORT where Prometheus finds it; empty: nowhere.</summary>
    public string Address { get; private set; } = "";

    /// <summary>Why it does not listen, though it should; empty: it does.</summary>
    public string Problem { get; private set; } = "";

    /// <summary>Where a daemon is to serve metrics, by <c>metrics</c> and <c>metrics_addr</c>.</summary>
    /// <param name="grpc">Where it serves gRPC.</param>
    /// <param name="port">Its port for metrics, unless the configuration has another.</param>
    public static HostPort? AddressOf(CairnConfig config, HostPort grpc, int port) =>
        !config.GetFlag("metrics") ? null
        : config.IsSet("metrics_addr") ? config.GetAddress("metrics_addr")
        : DefaultOf(grpc, port);

    /// <summary>
    /// The default address. On loopback it uses any free port, because all daemons share that address, maybe even with other clusters.
    /// </summary>
    public static HostPort DefaultOf(HostPort grpc, int port)
    {
        bool isLoopback = grpc.Host == "localhost" || (IPAddress.TryParse(grpc.Host, out IPAddress? ip) && IPAddress.IsLoopback(ip));
        return grpc with { Port = isLoopback || port > ushort.MaxValue ? 0 : port };
    }

    /// <summary>Replaces a wildcard address, which nobody can connect to, with the host.</summary>
    public static HostPort SeenFromOutside(HostPort bound, string host) =>
        IPAddress.TryParse(bound.Host, out IPAddress? ip) && (ip.Equals(IPAddress.Any) || ip.Equals(IPAddress.IPv6Any))
            ? bound with { Host = host }
            : bound;

    /// <summary>Listens at the wanted address until it is told to stop.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        _stopping = stop;
        HostPort? at = null;
        using PeriodicTimer timer = new(Round, time);
        try
        {
            do
            {
                HostPort? next = wanted();
                if (next != at || (next is not null && _server is null))
                {
                    await CloseAsync();
                    Problem = next is { } address ? await TryListenAsync(address, stop) : "";
                    at = next;
                }
            }
            while (await timer.WaitForNextTickAsync(stop));
        }
        finally
        {
            await CloseAsync();
        }
    }

    /// <returns>Why it can't listen, or an empty string if it does.</returns>
    private async Task<string> TryListenAsync(HostPort address, CancellationToken stop)
    {
        try
        {
            _server = Build(await address.ResolveAsync(stop));
            await _server.StartAsync(stop);
            Address = SeenFromOutside(_server.BoundAddress(), host).ToString();
            logger.Listens(Address);
            return "";
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            await CloseAsync();
            string problem = $"can't listen at {address}: {(e.InnerException ?? e).Message}";
            if (problem != Problem)
            {
                logger.CanNotListen(problem);
            }

            return problem;
        }
    }

    private async Task CloseAsync()
    {
        if (_server is { } server)
        {
            _server = null;
            Address = "";
            using CancellationTokenSource limit = new(StopTimeout, time);
            await server.StopAsync(limit.Token);
            await server.DisposeAsync();
        }
    }

    private WebApplication Build(IPEndPoint address)
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions { ApplicationName = "cairn" });
        builder.WebHost.UseKestrelCore();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            kestrel.Limits.MaxConcurrentConnections = ConnectionsMax;
            kestrel.Limits.MaxRequestBodySize = 0;
            kestrel.Listen(address, static listen => listen.Protocols = HttpProtocols.Http1);
        });
        builder.Services.AddSingleton<IHostLifetime, OthersLifetime>();
        WebApplication server = builder.Build();
        server.Run(AnswerAsync);
        return server;
    }

    private async Task AnswerAsync(HttpContext context)
    {
        MetricsReply reply = !HttpMethods.IsGet(context.Request.Method)
            ? MetricsReply.Refuse(StatusCodes.Status405MethodNotAllowed, "there is only GET here")
            : _pages.TryGetValue(context.Request.Path.Value ?? "", out KeptReply? page) ? await page.GetAsync(_stopping)
            : MetricsReply.Refuse(StatusCodes.Status404NotFound, $"there is only {string.Join(" and ", _pages.Keys)} here");
        context.Response.StatusCode = reply.Status;
        context.Response.ContentType = reply.ContentType;
        context.Response.ContentLength = reply.Body.Length;
        await context.Response.Body.WriteAsync(reply.Body, context.RequestAborted);
    }

    /// <summary>Ignores signals. The daemon handles them, and stops this server itself.</summary>
    private sealed class OthersLifetime : IHostLifetime
    {
        public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
