using System.Net;
using System.Net.Sockets;
using Cairn.Configuration;
using Cairn.Hosting.Listening;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons.Metrics;

/// <summary>
/// Serves metrics over plain HTTP without authentication, as Prometheus expects. It has its own server, because the
/// daemon must keep running if this one cannot listen. In that case it logs the reason and retries.
/// </summary>
/// <param name="host">The host name or address at which others reach this daemon.</param>
/// <param name="getAddress">
/// Returns the address to listen on, or null to disable the endpoint. The result may change at any time.
/// </param>
/// <param name="pages">The pages by path, such as <c>/metrics</c>.</param>
public sealed class MetricsEndpoint(
    string host,
    Func<HostPort?> getAddress,
    IReadOnlyDictionary<string, Func<CancellationToken, Task<MetricsReply>>> pages,
    TimeProvider time,
    ILogger logger
)
{
    private const int MaxConnections = 64;

    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(2);

    /// <summary>A client that is still reading after this time can retry.</summary>
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(1);

    private readonly Dictionary<string, MetricsCache> _pages = pages.ToDictionary(
        static p => p.Key,
        p => new MetricsCache(p.Value, time),
        StringComparer.Ordinal
    );
    private CancellationToken _stopping;
    private WebApplication? _server;

    /// <summary>The HOST:PORT for Prometheus to scrape, or an empty string if the endpoint is not listening.</summary>
    public string Address { get; private set; } = "";

    /// <summary>The reason why the endpoint cannot listen, or an empty string if there is no problem.</summary>
    public string Problem { get; private set; } = "";

    /// <summary>
    /// Returns the address on which a daemon should serve metrics, according to <c>metrics</c> and <c>metrics_addr</c>.
    /// </summary>
    /// <param name="grpc">The daemon's gRPC address.</param>
    /// <param name="port">The daemon's default metrics port.</param>
    public static HostPort? GetConfiguredAddress(CairnConfig config, HostPort grpc, int port) =>
        !config.GetBool("metrics") ? null
        : config.IsSet("metrics_addr") ? config.GetAddress("metrics_addr")
        : GetDefaultAddress(grpc, port);

    /// <summary>
    /// Returns the default address. On loopback it uses any free port, because all daemons share that address, possibly
    /// with other clusters.
    /// </summary>
    public static HostPort GetDefaultAddress(HostPort grpc, int port)
    {
        bool isLoopback =
            grpc.Host == "localhost" || (IPAddress.TryParse(grpc.Host, out IPAddress? ip) && IPAddress.IsLoopback(ip));
        return grpc with { Port = isLoopback || port > ushort.MaxValue ? 0 : port };
    }

    /// <summary>Replaces a wildcard address, which cannot be connected to, with the host.</summary>
    public static HostPort GetAdvertisedAddress(HostPort bound, string host) =>
        IPAddress.TryParse(bound.Host, out IPAddress? ip) && (ip.Equals(IPAddress.Any) || ip.Equals(IPAddress.IPv6Any))
            ? bound with
            {
                Host = host,
            }
            : bound;

    /// <summary>Listens on the configured address until canceled.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        _stopping = stop;
        HostPort? current = null;
        using PeriodicTimer timer = new(PollInterval, time);
        try
        {
            do
            {
                HostPort? next = getAddress();
                if (next != current || (next is not null && _server is null))
                {
                    await CloseAsync();
                    Problem = next is { } address ? await StartListeningAsync(address, stop) : "";
                    current = next;
                }
            } while (await timer.WaitForNextTickAsync(stop));
        }
        finally
        {
            await CloseAsync();
        }
    }

    /// <returns>The reason why it cannot listen, or an empty string on success.</returns>
    private async Task<string> StartListeningAsync(HostPort address, CancellationToken stop)
    {
        try
        {
            _server = BuildServer(await address.ResolveAsync(stop));
            await _server.StartAsync(stop);
            Address = GetAdvertisedAddress(_server.GetBoundAddress(), host).ToString();
            logger.Listening(Address);
            return "";
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            await CloseAsync();
            string problem = $"cannot listen on {address}: {(e.InnerException ?? e).Message}";
            if (problem != Problem)
            {
                logger.ListenFailed(problem);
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
            using CancellationTokenSource timeout = new(StopTimeout, time);
            await server.StopAsync(timeout.Token);
            await server.DisposeAsync();
        }
    }

    private WebApplication BuildServer(IPEndPoint address)
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(
            new WebApplicationOptions { ApplicationName = "cairn" }
        );
        builder.WebHost.UseKestrelCore();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;

            // A connection that was aborted still counts for a moment.
            kestrel.Limits.MaxConcurrentConnections = 2 * MaxConnections;
            kestrel.Limits.MaxRequestBodySize = 0;
            kestrel.Listen(address, static listen =>
            {
                listen.Protocols = HttpProtocols.Http1;
                AnonymousConnectionPool connections = new(MaxConnections);
                listen.Use(next =>
                    async connection =>
                    {
                        using IDisposable slot = connections.Add(connection.RemoteEndPoint, connection.Abort);
                        await next(connection);
                    }
                );
            });
        });
        builder.Services.AddSingleton<IHostLifetime, NoopHostLifetime>();
        WebApplication server = builder.Build();
        server.Run(HandleRequestAsync);
        return server;
    }

    private async Task HandleRequestAsync(HttpContext context)
    {
        MetricsReply reply =
            !HttpMethods.IsGet(context.Request.Method)
                ? MetricsReply.FromError(StatusCodes.Status405MethodNotAllowed, "method not allowed; use GET")
            : _pages.TryGetValue(context.Request.Path.Value ?? "", out MetricsCache? page)
                ? await page.GetAsync(_stopping)
            : MetricsReply.FromError(
                StatusCodes.Status404NotFound,
                $"not found; available paths: {string.Join(" and ", _pages.Keys)}"
            );
        context.Response.StatusCode = reply.Status;
        context.Response.ContentType = reply.ContentType;
        context.Response.ContentLength = reply.Body.Length;
        await context.Response.Body.WriteAsync(reply.Body, context.RequestAborted);
    }

    /// <summary>Ignores signals. The daemon handles them, and stops this server itself.</summary>
    private sealed class NoopHostLifetime : IHostLifetime
    {
        public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
