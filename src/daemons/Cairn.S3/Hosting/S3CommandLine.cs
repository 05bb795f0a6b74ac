using System.CommandLine;
using System.Net;
using System.Text;
using Cairn.Admin;
using Cairn.Admin.S3;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Metrics;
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
    private static readonly Option<string> Conf = CreateConfOption();
    private static readonly Option<string> Tls = CreateTlsOption(S3Admin.Client);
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
            if (result.GetResult(Https) is null != result.GetResult(Certificate) is null)
            {
                result.AddError("--https and --cert must be used together.");
            }
        });
        return root.RunsService("cairn-s3", "Cairn.S3", RunAsync);
    }

    private static async Task RunAsync(
        ParseResult parsed,
        ILogger logger,
        TimeProvider time,
        CancellationToken stopping
    )
    {
        // Without a timeout, requests would pile up during an outage. Clients retry a 503.
        CairnClientOptions cluster = CairnClientOptions.FromFile(parsed.GetRequiredValue(Conf), S3Admin.Client) with
        {
            OperationTimeout = TimeSpan.FromSeconds(30),
            TlsDirectory = parsed.GetValue(Tls),
        };

        // Only the client follows new keys, CAs and monitors, and records them. Each of the rare calls to the monitors
        // starts from those.
        CairnAdmin Connect() => new(cluster);
        S3Metrics metrics = new();
        MajorityClock clock = new(time);
        ProblemReporter problems = new(
            Connect,
            S3MaintenanceLoop.GetInterval(parsed.GetValue(GarbageDelay), parsed.GetValue(Day)),
            time,
            logger
        );
        BucketOptions options = new()
        {
            GarbageDelay = parsed.GetValue(GarbageDelay),
            PendingTimeout = parsed.GetValue(Day),
            GetNowMs = () => clock.NowMs,
            OnDeferred = (what, e) =>
            {
                metrics.CountDeferred();
                problems.Add(what, e);
                logger.Deferred(what, e.Message);
            },
        };
        await using CairnClient client = await CairnClient.ConnectAsync(cluster, stopping);
        BucketStore store = await BucketStore.OpenAsync(client, options, stopping);
        while (!clock.IsSet)
        {
            await using CairnAdmin admin = Connect();
            clock.Update(await admin.S3.GetMonitorTimesAsync(stopping));
            if (!clock.IsSet)
            {
                logger.Deferred("get the time", "most monitors in mon_host do not answer");
                await Task.Delay(TimeSpan.FromSeconds(2), time, stopping);
            }
        }

        using MasterKeys keys = new(Connect, store.Catalog);
        using S3Gateway gateway = new(
            store,
            keys,
            metrics,
            problems,
            parsed.GetValue(Domains) ?? [],
            !parsed.GetValue(Quiet),
            time,
            logger
        );
        ServerCertificate? certificate = parsed.GetValue(Certificate) is { } path
            ? new(path, parsed.GetValue(Key) ?? path, logger)
            : null;
        await using WebApplication server = CreateServer(parsed, certificate, time);
        server.Run(gateway.ServeAsync);
        await server.StartAsync(stopping);
        server.Urls.ToList().ForEach(logger.Listening);
        await Task.WhenAll([
            server.WaitForShutdownAsync(stopping),
            problems.RunAsync(CheckAsync, stopping),
            new S3MaintenanceLoop(store, options, (long)parsed.GetValue(Day).TotalMilliseconds, time, logger).RunAsync(
                stopping
            ),
            .. (parsed.GetValue(Metrics) ?? []).Select(address =>
                ServeMetricsAsync(address, metrics, time, logger, stopping)
            ),
        ]);

        async Task<string?[]> CheckAsync(CairnAdmin admin)
        {
            clock.Update(await admin.S3.GetMonitorTimesAsync(stopping));
            await keys.RefreshAsync(admin.Secrets, stopping);
            return [clock.Problem, certificate?.FindProblem(DateTimeOffset.FromUnixTimeMilliseconds(clock.NowMs))];
        }
    }

    private static WebApplication CreateServer(ParseResult parsed, ServerCertificate? certificate, TimeProvider time)
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(
            new WebApplicationOptions { ApplicationName = "cairn" }
        );
        DaemonHost.AddLogging(builder.Logging, time);
        builder.Services.AddSystemdNotifications();
        builder.Services.Configure<HostOptions>(static host => host.ShutdownTimeout = TimeSpan.FromSeconds(8));
        builder
            .WebHost.UseKestrelCore()
            .UseKestrelHttpsConfiguration()
            .UseSockets(static sockets => sockets.MaxReadBufferSize = 128 << 10);
        builder.Services.AddSingleton<IMemoryPoolFactory<byte>>(new SocketBufferPool());
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            kestrel.RequestHeaderEncodingSelector = kestrel.ResponseHeaderEncodingSelector = static _ =>
                Encoding.Latin1;
            (kestrel.Limits.MaxRequestBodySize, kestrel.Limits.MaxConcurrentConnections) = (
                null,
                Math.Max(1, parsed.GetValue(Connections))
            );
            (kestrel.Limits.MaxRequestLineSize, kestrel.Limits.RequestHeadersTimeout) = (
                16 << 10,
                TimeSpan.FromSeconds(10)
            );
            kestrel.Limits.MinRequestBodyDataRate = kestrel.Limits.MinResponseDataRate = new(
                1024,
                TimeSpan.FromSeconds(20)
            );
            kestrel.ConfigureEndpointDefaults(static listen => listen.Protocols = HttpProtocols.Http1);
            Array.ForEach(
                parsed.GetValue(Http) is [_, ..] given ? given
                    : certificate is null ? [new(IPAddress.Loopback, 7480)]
                    : [],
                kestrel.Listen
            );
            Array.ForEach(parsed.GetValue(Https) ?? [], address =>
                kestrel.Listen(address, listen => listen.UseHttps(certificate!.Tls))
            );
        });
        WebApplication server = builder.Build();
        if (parsed.GetValue(Proxies) is [_, ..] proxies)
        {
            ForwardedHeadersOptions forwarded = new()
            {
                ForwardedHeaders = ForwardedHeaders.XForwardedFor | ForwardedHeaders.XForwardedProto,
            };
            forwarded.KnownProxies.Clear();
            forwarded.KnownIPNetworks.Clear();
            Array.ForEach(proxies, forwarded.KnownIPNetworks.Add);
            server.UseForwardedHeaders(forwarded);
        }

        return server;
    }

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
        Task<MetricsReply> Collect(CancellationToken _)
        {
            MetricPage page = new(("ceph_daemon", $"rgw.{host}"), ("instance_id", host));
            page.AddGauge("ceph_rgw_metadata", "Identifies the gateway.").Add(1, ("hostname", host));
            metrics.AddTo(page);
            ProcessMetrics.AddTo(page, $"rgw.{host}");
            return Task.FromResult(MetricsReply.FromPages(page));
        }

        Dictionary<string, Func<CancellationToken, Task<MetricsReply>>> pages = new() { ["/metrics"] = Collect };
        return new MetricsEndpoint(listen.Host, () => listen, pages, time, logger).RunAsync(stopping);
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
            CustomParser = result =>
            {
                TimeSpan? parsed = QuantityParser.ParseDuration(result.Tokens[0].Value);
                if (!(parsed > TimeSpan.Zero))
                {
                    result.AddError(
                        $"Invalid {name} '{result.Tokens[0].Value}': expected a duration such as 30s or 7d."
                    );
                }

                return parsed ?? default;
            },
        };
}
