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
using Cairn.Daemons.Services;
using Cairn.Hosting;
using Cairn.Maps.Auth;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.S3.Events;
using Cairn.S3.Limits;
using Cairn.S3.Maintenance;
using Cairn.S3.Sessions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.HttpOverrides;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using static Cairn.Daemons.DaemonOptions;

namespace Cairn.S3.Hosting;

/// <summary>The command line of <c>cairn-s3</c>.</summary>
internal static class S3CommandLine
{
    private const int DefaultHttpPort = 7480;
    private const int MaxReadBufferBytes = 128 << 10;
    private const int MaxRequestLineBytes = 16 << 10;

    private static readonly DaemonDescription Daemon = new("cairn-s3", "Cairn.S3")
    {
        IsService = true,
        StopTimeout = TimeSpan.FromSeconds(10),
        GetErrorCode = static e => AdminException.From(e).Reason,
    };

    private static readonly Option<HostPort[]> Http = CreateAddressOption(
        "--http",
        "Serve HTTP there. Default without --https: 127.0.0.1:7480."
    );
    private static readonly Option<HostPort[]> Https = CreateAddressOption("--https", "Serve HTTPS there.");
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

    private static readonly Option<bool> LegacyDefaults = new("--legacy-defaults")
    {
        Description = "Enable ACLs in new buckets, and accept Allow statements that can never apply.",
    };

    private static readonly Option<bool> Quiet = new("--no-access-log") { Description = "Do not log each request." };
    private static readonly Option<int> Connections = new("--max-connections")
    {
        Description = "Limit on the connections of all clients.",
        DefaultValueFactory = static _ => 2048,
    };
    private static readonly Option<TimeSpan> GarbageDelay = CreateDuration(
        "--gc-delay",
        "Time for which deleted data remains for downloads in progress.",
        "1h"
    );
    private static readonly Option<uint> EventBacklog = new("--max-event-backlog")
    {
        Description = "Undelivered events of one bucket for one endpoint at which writes get SlowDown.",
        DefaultValueFactory = static _ => 100_000,
    };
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
            Daemon.Options.Conf,
            Daemon.Options.TlsDirectory,
            Http,
            Https,
            Certificate,
            Key,
            Domains,
            Proxies,
            Daemon.Options.Metrics,
            Daemon.Options.StateDirectory,
            Quiet,
            LegacyDefaults,
            Connections,
            GarbageDelay,
            EventBacklog,
            Day,
        };
        foreach (Option limit in LimitSettings.Options)
        {
            root.Add(limit);
        }

        root.Validators.Add(static result =>
        {
            bool hasHttps = result.GetResult(Https) is not null;
            bool hasCertificate = result.GetResult(Certificate) is not null;
            if (hasHttps != hasCertificate)
            {
                result.AddError("--https and --cert must be used together.");
            }
        });
        Daemon.RunsDaemon(root, RunAsync);
        root.HelpName = Daemon.Program;
        return root;
    }

    /// <summary>
    /// Connects to the cluster, and then serves requests and runs the background loops until the gateway is stopped.
    /// </summary>
    private static async Task RunAsync(DaemonHost host)
    {
        ParseResult parsed = host.Arguments;
        ILogger logger = host.Logger;
        TimeProvider time = host.Time;
        CancellationToken stopping = host.Stopping;

        HostedService service = host.StartService(ClientCaps.S3Gateway);
        HttpServerSettings serverSettings = await LoadServerSettingsAsync(parsed, service, stopping);
        CairnClientOptions cluster = CreateClientOptions(service.Config);

        // Calls to the monitors are rare, so each gets a new connection. The long-lived client below keeps the recorded
        // keys, CAs and monitor addresses up to date for those connections.
        ServiceClient Connect() => new(cluster);

        TimeSpan garbageDelay = parsed.GetValue(GarbageDelay);

        // This is the length of a day for lifecycle rules and for the timeout of pending work.
        TimeSpan day = parsed.GetValue(Day);
        S3Metrics metrics = new();

        // Expiry cannot be undone, so it uses the time on which most monitors and this host agree.
        MajorityClock clock = new(time);
        TimeSpan maintenanceInterval = MaintenanceSettings.GetInterval(garbageDelay, day);
        ProblemReporter problems = new(Connect, maintenanceInterval, time, logger);
        using EventDispatcher events = new(Math.Max(1, parsed.GetValue(EventBacklog)), time, logger, stopping);
        BucketOptions options = new()
        {
            EventListener = events,
            GarbageDelay = garbageDelay,
            PendingTimeout = day,
            GetNowMs = () => clock.NowMs,
            OnDeferred = (what, failure) => ReportDeferredWork(metrics, problems, logger, what, failure),
        };

        await using CairnClient client = await CairnClient.ConnectAsync(cluster, stopping);
        BucketStore store = await BucketStore.OpenAsync(client, options, stopping);
        await SetClockAsync(clock, Connect, time, logger, stopping);
        MaintenanceSettings maintenanceSettings = new(store, options, () => clock.ExpiryTimeMs, time, logger);
        BacklogReporter backlog = new(maintenanceSettings);
        metrics.Backlog = backlog;

        // The service key unseals the secrets of access keys. It is fetched before the first request, so that
        // authentication never depends on a quorum.
        ServiceKeyring keyring = new(ServiceKeyOwner.S3, Connect, time);
        ServiceKey serviceKey = await keyring.GetCurrentAsync(stopping);

        events.Attach(store, keyring.TryUnsealAsync);
        EventSurvey eventSurvey = new(store, events, keyring.TryUnsealAsync, maintenanceInterval, time);

        string[] domains = parsed.GetValue(Domains) ?? [];
        bool logsAccess = !parsed.GetValue(Quiet);

        // Master keys protect encrypted objects, whereas the keyring protects the secrets of access keys.
        using MasterKeys masterKeys = new(Connect, store.Catalog);
        using S3Gateway gateway = new(store, masterKeys, keyring, metrics, problems, domains, logsAccess, time, logger)
        {
            HasLegacyDefaults = parsed.GetValue(LegacyDefaults),
            Sessions = new SessionTokens(serviceKey),
            ProviderKeys = new ProviderKeyCache(
                provider => ProviderDiscovery.GetKeysAsync(provider, time),
                problems.Add,
                time
            ),
        };

        using SocketBufferPool sockets = new();
        await using WebApplication server = CreateServer(parsed, serverSettings, sockets, time);
        AddressLimiter connections = server.Services.GetRequiredService<AddressLimiter>();
        using RequestLimiter limiter = new(LimitSettings.From(parsed), connections, sockets, store, time);
        server.Use(limiter.ServeAsync);
        HealthProbes probes = new(store.Catalog.GetViewAsync, domains, time, stopping);
        server.Use(probes.Intercept);
        await StartServerAsync(server, gateway, logger, stopping);
        host.NotifyReady();
        service.Register(Describe(server, problems, metrics, eventSurvey, limiter));

        MonitorOperationChannel operations = MonitorOperationChannel.For(client);
        using S3MaintenanceLoop maintenance = new(maintenanceSettings, operations, backlog);
        await host.WaitUntilStoppedAsync(
            server.WaitForShutdownAsync(stopping),
            eventSurvey.RunAsync(stopping),
            store.Catalog.RepairMirrorsAsync(stopping),
            problems.RunAsync(
                check: monitors => RefreshAndFindProblemsAsync(monitors, clock, masterKeys, backlog, stopping),
                stopping
            ),
            maintenance.RunAsync(keyring, stopping)
        );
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
    /// <returns>The problem of the clock, which is null if there is none, and the overdue maintenance.</returns>
    private static async Task<string?[]> RefreshAndFindProblemsAsync(
        ServiceClient monitors,
        MajorityClock clock,
        MasterKeys keys,
        BacklogReporter backlog,
        CancellationToken stopping
    )
    {
        IReadOnlyList<DateTimeOffset> monitorTimes = await monitors.GetMonitorTimesAsync(stopping);
        clock.Update(monitorTimes);
        await keys.RefreshAsync(monitors.Secrets, stopping);
        return [clock.Problem, .. backlog.ListProblems()];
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

    private static CairnClientOptions CreateClientOptions(CairnConfig config)
    {
        // Without a timeout, requests would pile up during an outage. Clients retry a 503.
        return CairnClientOptions.FromFile(config.Path!, ClientCaps.S3Gateway) with
        {
            UsesAllCores = true,
            OperationTimeout = TimeSpan.FromSeconds(30),
            TlsDirectory = config.TlsDirectory,

            // With the usual limits, the requests that wait for one dead PG would make all others queue behind them. The
            // gateway limits its connections and buffers itself, and a read of an index reserves far more than it gets.
            Settings = new Dictionary<string, string>
            {
                ["objecter_inflight_ops"] = "65536",
                ["objecter_inflight_op_bytes"] = "8GiB",
            },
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

    /// <summary>
    /// Resolves the addresses, and loads the certificate. Without any address, the gateway serves HTTP on the loopback
    /// address.
    /// </summary>
    private static async Task<HttpServerSettings> LoadServerSettingsAsync(
        ParseResult parsed,
        HostedService service,
        CancellationToken stopping
    )
    {
        HostPort[] http = parsed.GetValue(Http) ?? [];
        HostPort[] https = parsed.GetValue(Https) ?? [];
        if (http.Length == 0 && https.Length == 0)
        {
            http = [new HostPort("127.0.0.1", DefaultHttpPort)];
        }

        ServerCertificate? certificate = null;
        string? certificatePath = parsed.GetValue(Certificate);
        if (certificatePath is not null)
        {
            certificate = await service.LoadCertificateAsync(certificatePath, parsed.GetValue(Key) ?? certificatePath);
        }

        return new HttpServerSettings
        {
            Http = await ListenAddress.ResolveAllAsync(http, Http.Name, stopping),
            Https = await ListenAddress.ResolveAllAsync(https, Https.Name, stopping),
            Certificate = certificate,
            Protocols = HttpProtocols.Http1,
            MaxConnections = Math.Max(1, parsed.GetValue(Connections)),
            MaxConnectionsPerAddress = LimitSettings.From(parsed).MaxConnectionsPerAddress,
            TrustedProxies = parsed.GetValue(Proxies) ?? [],
            MaxReadBufferBytes = MaxReadBufferBytes,
            StopTimeout = TimeSpan.FromSeconds(8),
        };
    }

    /// <summary>Builds the web server, with the trusted proxies from the command line.</summary>
    private static WebApplication CreateServer(
        ParseResult parsed,
        HttpServerSettings settings,
        SocketBufferPool sockets,
        TimeProvider time
    )
    {
        WebApplicationBuilder builder = ServerBuilder.CreateHttp(settings, time);
        builder.Services.AddSingleton<IMemoryPoolFactory<byte>>(sockets);
        builder.WebHost.ConfigureKestrel(ConfigureHttp);

        // If this category logs at any level, the server creates an activity and a logging scope for each request.
        builder.Logging.AddFilter("Microsoft.AspNetCore.Hosting.Diagnostics", LogLevel.None);

        WebApplication server = builder.Build();
        System.Net.IPNetwork[] proxies = parsed.GetValue(Proxies) ?? [];
        if (proxies.Length > 0)
        {
            TrustProxies(server, proxies);
        }

        return server;
    }

    private static void ConfigureHttp(KestrelServerOptions kestrel)
    {
        kestrel.ResponseHeaderEncodingSelector = static _ => Encoding.Latin1;
        kestrel.RequestHeaderEncodingSelector = static _ => Encoding.Latin1;

        kestrel.Limits.MaxRequestBodySize = null;
        kestrel.Limits.MaxRequestLineSize = MaxRequestLineBytes;

        MinDataRate minRate = new(bytesPerSecond: 1024, gracePeriod: TimeSpan.FromSeconds(20));
        kestrel.Limits.MinResponseDataRate = minRate;
        kestrel.Limits.MinRequestBodyDataRate = minRate;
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

    /// <summary>Describes the gateway. Its metrics have the labels of Ceph's RGW.</summary>
    private static ServiceDescription Describe(
        WebApplication server,
        ProblemReporter problems,
        S3Metrics metrics,
        EventSurvey events,
        RequestLimiter limiter
    )
    {
        string hostName = Dns.GetHostName();
        return new ServiceDescription(ServiceKind.S3)
        {
            Addresses = [.. server.Urls],
            GetProblems = () => events.ListProblems().Concat(problems.ListProblems()),
            GetClientExcesses = () => limiter.Excesses,
            CollectMetrics = () => CollectMetrics(metrics, events, limiter, hostName),
            MetricsName = $"rgw.{hostName}",
        };
    }

    private static MetricPage CollectMetrics(S3Metrics metrics, EventSurvey events, RequestLimiter limiter, string host)
    {
        MetricPage page = new(("ceph_daemon", $"rgw.{host}"), ("instance_id", host));
        page.AddGauge("ceph_rgw_metadata", "Identifies the gateway.").Add(1, ("hostname", host));
        metrics.AddTo(page);
        events.AddTo(page);
        limiter.AddTo(page);
        return page;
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
