using System.Net;
using System.Net.Sockets;
using Cairn.Configuration;
using Cairn.Hosting.Listening;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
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

    /// <summary>
    /// How long stopping the server waits for requests. A client that is cut off after this time can retry.
    /// </summary>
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
    public static HostPort? GetConfiguredAddress(CairnConfig config, HostPort grpc, int port)
    {
        if (!config.GetBool("metrics"))
        {
            return null;
        }

        return config.IsSet("metrics_addr") ? config.GetAddress("metrics_addr") : GetDefaultAddress(grpc, port);
    }

    /// <summary>
    /// Returns the default address. On loopback it uses any free port, because all daemons share that address, possibly
    /// with other clusters.
    /// </summary>
    public static HostPort GetDefaultAddress(HostPort grpc, int port)
    {
        bool usesAnyFreePort = ListenAddress.IsLoopback(grpc.Host) || port > ushort.MaxValue;
        return grpc with { Port = usesAnyFreePort ? 0 : port };
    }

    /// <summary>Replaces a wildcard address, which cannot be connected to, with the host.</summary>
    public static HostPort GetAdvertisedAddress(HostPort bound, string host) =>
        IsWildcard(bound.Host) ? new HostPort(host, bound.Port) : bound;

    /// <summary>
    /// Listens on the configured address until canceled. The address is polled, and the server is restarted if it has
    /// changed or if the last attempt to listen failed. A null address disables the server.
    /// </summary>
    public async Task RunAsync(CancellationToken stop)
    {
        _stopping = stop;
        HostPort? current = null;
        using PeriodicTimer timer = new(PollInterval, time);
        try
        {
            do
            {
                HostPort? wanted = getAddress();
                bool needsRetry = wanted is not null && _server is null;
                if (wanted != current || needsRetry)
                {
                    await RestartAsync(wanted, stop);
                    current = wanted;
                }
            } while (await timer.WaitForNextTickAsync(stop));
        }
        finally
        {
            await CloseAsync();
        }
    }

    /// <summary>
    /// Closes the server, starts it again unless the address is null, and updates <see cref="Problem"/>.
    /// </summary>
    private async Task RestartAsync(HostPort? address, CancellationToken stop)
    {
        await CloseAsync();
        Problem = address is null ? "" : await StartListeningAsync(address.Value, stop);
    }

    private static bool IsWildcard(string host)
    {
        if (!IPAddress.TryParse(host, out IPAddress? ip))
        {
            return false;
        }

        return ip.Equals(IPAddress.Any) || ip.Equals(IPAddress.IPv6Any);
    }

    private static void ConfigureListener(ListenOptions listen)
    {
        AnonymousConnectionPool connections = new(MaxConnections);
        listen.Protocols = HttpProtocols.Http1;
        listen.Use(next => connection => ServeConnectionAsync(connection, next));

        async Task ServeConnectionAsync(ConnectionContext connection, ConnectionDelegate serve)
        {
            using IDisposable slot = connections.Add(connection.RemoteEndPoint, connection.Abort);
            await serve(connection);
        }
    }

    /// <summary>Starts the server, and publishes its address in <see cref="Address"/>.</summary>
    /// <returns>The reason why it cannot listen, or an empty string on success.</returns>
    private async Task<string> StartListeningAsync(HostPort address, CancellationToken stop)
    {
        try
        {
            IPEndPoint endPoint = await address.ResolveAsync(stop);
            _server = BuildServer(endPoint);
            await _server.StartAsync(stop);

            Address = GetAdvertisedAddress(_server.GetBoundAddress(), host).ToString();
            logger.Listening(Address);
            return "";
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            await CloseAsync();

            // The attempt is repeated at every poll, so a problem is logged only when it changes.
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
        WebApplication? server = _server;
        if (server is null)
        {
            return;
        }

        _server = null;
        Address = "";

        using CancellationTokenSource timeout = new(StopTimeout, time);
        await server.StopAsync(timeout.Token);
        await server.DisposeAsync();
    }

    private WebApplication BuildServer(IPEndPoint address)
    {
        WebApplicationBuilder builder = ServerBuilder.CreateEmpty();
        builder.WebHost.UseKestrelCore();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;

            // Kestrel's own limit is higher, because it still counts an aborted connection for a moment.
            kestrel.Limits.MaxConcurrentConnections = 2 * MaxConnections;
            kestrel.Limits.MaxRequestBodySize = 0;
            kestrel.Listen(address, ConfigureListener);
        });

        WebApplication server = builder.Build();
        server.Run(HandleRequestAsync);
        return server;
    }

    private async Task HandleRequestAsync(HttpContext context)
    {
        MetricsReply reply = await GetReplyAsync(context.Request);
        context.Response.StatusCode = reply.Status;
        context.Response.ContentType = reply.ContentType;
        context.Response.ContentLength = reply.Body.Length;
        await context.Response.Body.WriteAsync(reply.Body, context.RequestAborted);
    }

    private async Task<MetricsReply> GetReplyAsync(HttpRequest request)
    {
        if (!HttpMethods.IsGet(request.Method))
        {
            return MetricsReply.FromError(StatusCodes.Status405MethodNotAllowed, "method not allowed; use GET");
        }

        if (!_pages.TryGetValue(request.Path.Value ?? "", out MetricsCache? page))
        {
            string paths = string.Join(" and ", _pages.Keys);
            return MetricsReply.FromError(StatusCodes.Status404NotFound, $"not found; available paths: {paths}");
        }

        return await page.GetAsync(_stopping);
    }
}
