using System.CommandLine;
using System.CommandLine.Parsing;
using System.Net;
using System.Text;
using Cairn.Client;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Control;
using Cairn.Daemons;
using Cairn.Daemons.Certificates;
using Cairn.Daemons.Metrics;
using Cairn.Hosting;
using Cairn.Maps.Auth;
using Cairn.Metrics;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.HttpOverrides;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using static Cairn.Daemons.ServiceCommand;

namespace Cairn.S3.Hosting;

/// <summary>The command line of <c>cairn-s3</c>.</summary>
internal static class S3CommandLine
{
    private const int DefaultHttpPort = 7480;
    private const int MaxReadBufferBytes = 128 << 10;
    private const int MaxRequestLineBytes = 16 << 10;

    private static readonly Option<string> Conf = CreateConfOption();
    private static readonly Option<string> Tls = CreateTlsOption(ClientCaps.S3Gateway);
    private static readonly Option<IPEndPoint[]> Http = CreateAddressOption(
        "--http",
        "Serve HTTP there. Default without --https: 127.0.0.1:7480."
    );
    private static readonly Option<IPEndPoint[]> Https = CreateAddressOption("--https", "Serve HTTPS there.");
    private static readonly Option<string> Certificate = new("--cert")
    {
        Description = "PEM file with the certificate and its chain. Changes apply without a restart.",
    };
    private static readonly Option<string> Key = new("--key")
    {
        Description = "PEM file with the certificate's key, unless it is in the same file.",
    };
    private static readonly Option<string[]> Domains = CreateListOption(
        "--domain",
        "NAME",
        "Treat BUCKET.NAME as a bucket.",
        static text => text.ToLowerInvariant()
    );

    private static readonly Option<System.Net.IPNetwork[]> Proxies = CreateListOption(
        "--trusted-proxy",
        "CIDR",
        "Believe X-Forwarded-For and X-Forwarded-Proto from this network.",
        System.Net.IPNetwork.Parse
    );

    private static readonly Option<IPEndPoint[]> Metrics = CreateAddressOption(
        "--metrics",
        "Serve Prometheus metrics there."
    );
    private static readonly Option<bool> Quiet = new("--no-access-log") { Description = "Do not log each request." };
    private static readonly Option<int> Connections = new("--max-connections")
    {
        Description = "Limit on connections. Each can take 400 KiB.",
        DefaultValueFactory = static _ => 2048,
    };
    private static readonly Option<TimeSpan> GarbageDelay = CreateDuration(
        "--gc-delay",
        "Time for which deleted data remains for downloads in progress.",
        "1h"
    );
    private static readonly Option<TimeSpan> Day = CreateDuration(
        "--test-day",
        "Length of a day for lifecycle rules and abandoned data.",
        "1d",
        isHidden: true
    );

    /// <summary>Defines the command line of cairn-s3.</summary>
    public static RootCommand Build()
    {
        RootCommand root = new("Serve the cluster's buckets through the S3 API.")
        {
            Conf,
            Tls,
            Http,
            Https,
            Certificate,
            Key,
            Domains,
            Proxies,
            Metrics,
            Quiet,
            Connections,
            GarbageDelay,
            Day,
        };
        root.Validators.Add(static result =>
        {
            bool hasHttps = result.GetResult(Https) is not null;
            bool hasCertificate = result.GetResult(Certificate) is not null;
            if (hasHttps != hasCertificate)
            {
                result.AddError("--https and --cert must be used together.");
            }
        });
        return root.RunsService("cairn-s3", "Cairn.S3", RunAsync);
    }

    /// <summary>
    /// Connects to the cluster, and then serves requests and runs the background loops until the gateway is stopped.
    /// </summary>
    private static async Task RunAsync(
        ParseResult parsed,
        ILogger logger,
        TimeProvider time,
        CancellationToken stopping
    )
    {
        CairnClientOptions cluster = LoadClientOptions(parsed);

        // Calls to the monitors are rare, so each gets a new connection. It starts from the keys, CAs and monitors
        // that the long-lived client below follows and records.
        ServiceClient Connect() => new(cluster);

        TimeSpan garbageDelay = parsed.GetValue(GarbageDelay);

        // This is the length of a day for lifecycle rules and for the timeout of pending work.
        TimeSpan day = parsed.GetValue(Day);
        S3Metrics metrics = new();
        MajorityClock clock = new(time);
        ProblemReporter problems = new(Connect, S3MaintenanceLoop.GetInterval(garbageDelay, day), time, logger);
        BucketOptions options = new()
        {
            GarbageDelay = garbageDelay,
            PendingTimeout = day,
            GetNowMs = () => clock.NowMs,
            OnDeferred = (what, failure) => ReportDeferredWork(metrics, problems, logger, what, failure),
        };

        await using CairnClient client = await CairnClient.ConnectAsync(cluster, stopping);
        BucketStore store = await BucketStore.OpenAsync(client, options, stopping);
        await SetClockAsync(clock, Connect, time, logger, stopping);

        // The key is fetched before the first request, so that authentication never depends on a quorum.
        ServiceKeyring keyring = new(ServiceKeyOwner.S3, Connect, time);
        await keyring.GetCurrentAsync(stopping);

        string[] domains = parsed.GetValue(Domains) ?? [];
        bool logsAccess = !parsed.GetValue(Quiet);
        using MasterKeys keys = new(Connect, store.Catalog);
        using S3Gateway gateway = new(store, keys, keyring, metrics, problems, domains, logsAccess, time, logger);

        ServerCertificate? certificate = await LoadCertificateAsync(parsed, logger);
        await using WebApplication server = CreateServer(parsed, certificate, time);
        await StartServerAsync(server, gateway, logger, stopping);

        S3MaintenanceLoop maintenance = new(store, keyring, options, (long)day.TotalMilliseconds, time, logger);
        List<Task> tasks =
        [
            server.WaitForShutdownAsync(stopping),
            problems.RunAsync(
                check: monitors => RefreshAndFindProblemsAsync(monitors, clock, keys, certificate, stopping),
                stopping
            ),
            maintenance.RunAsync(stopping),
            certificate?.RunAsync(time, stopping) ?? Task.CompletedTask,
        ];
        foreach (IPEndPoint address in parsed.GetValue(Metrics) ?? [])
        {
            tasks.Add(ServeMetricsAsync(address, metrics, time, logger, stopping));
        }

        await Task.WhenAll(tasks);
    }

    /// <summary>Counts, reports and logs a failure of background work that will be retried.</summary>
    private static void ReportDeferredWork(
        S3Metrics metrics,
        ProblemReporter problems,
        ILogger logger,
        string what,
        Exception failure
    )
    {
        metrics.CountDeferred();
        problems.Add(what, failure);
        LogDeferredWork(logger, what, failure);
    }

    /// <summary>Refreshes the clock and the master keys from the monitors.</summary>
    /// <returns>The problem of the clock and that of the certificate. Each is null if there is none.</returns>
    private static async Task<string?[]> RefreshAndFindProblemsAsync(
        ServiceClient monitors,
        MajorityClock clock,
        MasterKeys keys,
        ServerCertificate? certificate,
        CancellationToken stopping
    )
    {
        IReadOnlyList<DateTimeOffset> monitorTimes = await monitors.GetMonitorTimesAsync(stopping);
        clock.Update(monitorTimes);
        await keys.RefreshAsync(monitors.Secrets, stopping);
        return [clock.Problem, certificate?.Problem];
    }

    /// <summary>
    /// Logs the failure of background work. A violated invariant is a bug, so it is logged with its exception.
    /// </summary>
    private static void LogDeferredWork(ILogger logger, string what, Exception failure)
    {
        if (failure is InvariantException bug)
        {
            logger.InvariantViolated(what, bug);
        }
        else
        {
            logger.Deferred(what, failure.Message);
        }
    }

    private static CairnClientOptions LoadClientOptions(ParseResult parsed)
    {
        // Without a timeout, requests would pile up during an outage. Clients retry a 503.
        return CairnClientOptions.FromFile(parsed.GetRequiredValue(Conf), ClientCaps.S3Gateway) with
        {
            OperationTimeout = TimeSpan.FromSeconds(30),
            TlsDirectory = parsed.GetValue(Tls),
        };
    }

    private static async Task StartServerAsync(
        WebApplication server,
        S3Gateway gateway,
        ILogger logger,
        CancellationToken stopping
    )
    {
        server.Run(gateway.ServeAsync);
        await server.StartAsync(stopping);
        foreach (string url in server.Urls.ToList())
        {
            logger.Listening(url);
        }
    }

    /// <summary>Asks the monitors for the time until enough of them answer.</summary>
    private static async Task SetClockAsync(
        MajorityClock clock,
        Func<ServiceClient> connect,
        TimeProvider time,
        ILogger logger,
        CancellationToken stopping
    )
    {
        while (!clock.IsSet)
        {
            await using ServiceClient monitors = connect();
            IReadOnlyList<DateTimeOffset> monitorTimes = await monitors.GetMonitorTimesAsync(stopping);
            clock.Update(monitorTimes);
            if (!clock.IsSet)
            {
                logger.Deferred("get the time", "most monitors in mon_host do not answer");
                await Task.Delay(TimeSpan.FromSeconds(2), time, stopping);
            }
        }
    }

    /// <returns>Null if the gateway does not serve HTTPS.</returns>
    private static async Task<ServerCertificate?> LoadCertificateAsync(ParseResult parsed, ILogger logger)
    {
        string? path = parsed.GetValue(Certificate);
        if (path is null)
        {
            return null;
        }

        string keyPath = parsed.GetValue(Key) ?? path;
        return await ServerCertificate.LoadAsync(path, keyPath, logger);
    }

    /// <summary>Builds the web server with the addresses, limits and trusted proxies from the command line.</summary>
    private static WebApplication CreateServer(ParseResult parsed, ServerCertificate? certificate, TimeProvider time)
    {
        WebApplicationOptions options = new() { ApplicationName = "cairn" };
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(options);
        DaemonHost.AddLogging(builder.Logging, time);
        builder.Services.AddSystemdNotifications();
        builder.Services.Configure<HostOptions>(static host => host.ShutdownTimeout = TimeSpan.FromSeconds(8));

        builder.WebHost.UseKestrelCore();
        builder.WebHost.UseKestrelHttpsConfiguration();
        builder.WebHost.UseSockets(static sockets => sockets.MaxReadBufferSize = MaxReadBufferBytes);
        builder.Services.AddSingleton<IMemoryPoolFactory<byte>>(new SocketBufferPool());
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            ConfigureHttp(kestrel, parsed.GetValue(Connections));
            ConfigureEndpoints(kestrel, parsed, certificate);
        });

        WebApplication server = builder.Build();
        System.Net.IPNetwork[] proxies = parsed.GetValue(Proxies) ?? [];
        if (proxies.Length > 0)
        {
            TrustProxies(server, proxies);
        }

        return server;
    }

    private static void ConfigureHttp(KestrelServerOptions kestrel, int maxConnections)
    {
        kestrel.AddServerHeader = false;
        kestrel.ResponseHeaderEncodingSelector = static _ => Encoding.Latin1;
        kestrel.RequestHeaderEncodingSelector = static _ => Encoding.Latin1;

        kestrel.Limits.MaxRequestBodySize = null;
        kestrel.Limits.MaxConcurrentConnections = Math.Max(1, maxConnections);
        kestrel.Limits.MaxRequestLineSize = MaxRequestLineBytes;
        kestrel.Limits.RequestHeadersTimeout = TimeSpan.FromSeconds(10);

        MinDataRate minRate = new(bytesPerSecond: 1024, gracePeriod: TimeSpan.FromSeconds(20));
        kestrel.Limits.MinResponseDataRate = minRate;
        kestrel.Limits.MinRequestBodyDataRate = minRate;
    }

    /// <summary>Listens on the given addresses or, if there are none, serves HTTP on the loopback address.</summary>
    private static void ConfigureEndpoints(
        KestrelServerOptions kestrel,
        ParseResult parsed,
        ServerCertificate? certificate
    )
    {
        kestrel.ConfigureEndpointDefaults(static listen => listen.Protocols = HttpProtocols.Http1);

        IPEndPoint[] httpAddresses = parsed.GetValue(Http) ?? [];
        if (httpAddresses.Length == 0 && certificate is null)
        {
            httpAddresses = [new IPEndPoint(IPAddress.Loopback, DefaultHttpPort)];
        }

        foreach (IPEndPoint address in httpAddresses)
        {
            kestrel.Listen(address);
        }

        foreach (IPEndPoint address in parsed.GetValue(Https) ?? [])
        {
            Invariant.Require(certificate is not null, "--https is accepted only together with a certificate");
            kestrel.Listen(address, listen => listen.UseHttps(certificate.Tls));
        }
    }

    /// <summary>Accepts the client's address and scheme from proxies in these networks, and from no others.</summary>
    private static void TrustProxies(WebApplication server, System.Net.IPNetwork[] networks)
    {
        ForwardedHeadersOptions forwarded = new()
        {
            ForwardedHeaders = ForwardedHeaders.XForwardedFor | ForwardedHeaders.XForwardedProto,
        };
        forwarded.KnownProxies.Clear();
        forwarded.KnownIPNetworks.Clear();
        foreach (System.Net.IPNetwork network in networks)
        {
            forwarded.KnownIPNetworks.Add(network);
        }

        server.UseForwardedHeaders(forwarded);
    }

    /// <summary>
    /// Serves Prometheus metrics at an address, with the labels of Ceph's RGW, until the gateway is stopped.
    /// </summary>
    private static Task ServeMetricsAsync(
        IPEndPoint address,
        S3Metrics metrics,
        TimeProvider time,
        ILogger logger,
        CancellationToken stopping
    )
    {
        HostPort listen = new($"{address.Address}", address.Port);
        string host = Dns.GetHostName();

        Dictionary<string, Func<CancellationToken, Task<MetricsReply>>> pages = new()
        {
            ["/metrics"] = _ => Task.FromResult(CollectMetrics(metrics, host)),
        };
        return new MetricsEndpoint(listen.Host, () => listen, pages, time, logger).RunAsync(stopping);
    }

    private static MetricsReply CollectMetrics(S3Metrics metrics, string host)
    {
        MetricPage page = new(("ceph_daemon", $"rgw.{host}"), ("instance_id", host));
        page.AddGauge("ceph_rgw_metadata", "Identifies the gateway.").Add(1, ("hostname", host));
        metrics.AddTo(page);
        ProcessMetrics.AddTo(page, $"rgw.{host}");
        return MetricsReply.FromPages(page);
    }

    private static Option<TimeSpan> CreateDuration(
        string name,
        string description,
        string value,
        bool isHidden = false
    ) =>
        new(name)
        {
            Description = description,
            Hidden = isHidden,
            DefaultValueFactory = _ => QuantityParser.ParseDuration(value)!.Value,
            CustomParser = result => ParseDuration(name, result),
        };

    private static TimeSpan ParseDuration(string optionName, ArgumentResult result)
    {
        string text = result.Tokens[0].Value;
        TimeSpan duration = QuantityParser.ParseDuration(text) ?? TimeSpan.Zero;
        if (duration <= TimeSpan.Zero)
        {
            result.AddError($"Invalid {optionName} '{text}': expected a duration such as 30s or 7d.");
        }

        return duration;
    }
}
