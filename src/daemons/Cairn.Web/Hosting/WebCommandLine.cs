using System.CommandLine;
using System.Net;
using Cairn.Client;
using Cairn.Daemons;
using Cairn.Web.Api;
using Cairn.Web.Login;
using Cairn.Web.Queries;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using static Cairn.Daemons.ServiceCommand;

namespace Cairn.Web.Hosting;

/// <summary>The command line of <c>cairn-web</c>.</summary>
internal static class WebCommandLine
{
    private static readonly Option<string> Conf = CreateConfOption();
    private static readonly Option<string> Tls = CreateTlsOption(WebAdmin.Client);
    private static readonly Option<IPEndPoint[]> Https = CreateAddressOption(
        "--https",
        $"Serve HTTPS there. Default without --http: 127.0.0.1:{WebAdmin.DefaultPort}."
    );
    private static readonly Option<IPEndPoint[]> Http = CreateAddressOption(
        "--http",
        "Serve HTTP at this loopback address."
    );
    private static readonly Option<string> Certificate = new("--cert")
    {
        Description =
            "PEM file with the certificate and its chain. Changes apply without a restart. Default: the client's certificate.",
    };
    private static readonly Option<string> Key = new("--key")
    {
        Description = "PEM file with the certificate's key, unless it is in the same file.",
    };
    private static readonly Option<string> Oidc = new("--oidc")
    {
        Description = "JSON file that configures OpenID Connect.",
    };
    private static readonly Option<string> State = new("--state-dir")
    {
        Description = "Directory in which the history for the capacity forecast survives a restart.",
    };
    private static readonly Option<bool> OpenApi = new("--openapi")
    {
        Description = "Print the description of the JSON API, and exit.",
    };

    public static RootCommand Build() =>
        new RootCommand("Serve the web console.")
        {
            Conf,
            Tls,
            Https,
            Http,
            Certificate,
            Key,
            Oidc,
            State,
            OpenApi,
        }.RunsService("cairn-web", "Cairn.Web", RunAsync);

    private static async Task RunAsync(
        ParseResult parsed,
        ILogger logger,
        TimeProvider time,
        CancellationToken stopping
    )
    {
        if (parsed.GetValue(OpenApi))
        {
            await parsed.InvocationConfiguration.Output.WriteLineAsync(OpenApiDocument.Text);
            return;
        }

        // Without a timeout, requests would pile up during an outage.
        await using CairnAdmin admin = new(
            CairnClientOptions.FromFile(parsed.GetRequiredValue(Conf), WebAdmin.Client) with
            {
                OperationTimeout = TimeSpan.FromSeconds(30),
                TlsDirectory = parsed.GetValue(Tls),
            }
        );
        await using SessionRegistry sessions = new(admin, admin.Web.OpenGate(), time, logger);
        QueryCache cache = new(time);
        ClusterSampler sampler = new(admin, cache, parsed.GetValue(State), time, logger);
        OidcLogin? oidc = parsed.GetValue(Oidc) is { } path ? new(path, sessions, time, logger) : null;
        await using WebApplication server = CreateServer(parsed, admin.Auth.TlsDirectory, oidc, time, logger);
        server.Use(StaticAssets.ServeAsync);
        if (oidc is not null)
        {
            OidcLogin.AddTo(server);
        }

        server.Run(new ApiHandler(admin, sessions, cache, sampler, oidc is not null, time, logger).ServeAsync);
        await server.StartAsync(stopping);
        server.Urls.ToList().ForEach(logger.Listening);

        // If any of these fails, the process must exit, so that it is restarted.
        Task serving = server.WaitForShutdownAsync(stopping);
        Task first = await Task.WhenAny(serving, sampler.RunAsync(stopping), sessions.RunAsync(stopping));
        await (stopping.IsCancellationRequested ? serving : first);
    }

    private static WebApplication CreateServer(
        ParseResult parsed,
        string tlsDirectory,
        OidcLogin? oidc,
        TimeProvider time,
        ILogger logger
    )
    {
        IPEndPoint[] http = parsed.GetValue(Http) ?? [];
        IPEndPoint[] https =
            parsed.GetValue(Https) is [_, ..] given ? given
            : http.Length == 0 ? [new(IPAddress.Loopback, WebAdmin.DefaultPort)]
            : [];
        if (!http.All(static address => IPAddress.IsLoopback(address.Address)))
        {
            throw new AdminException(ErrorCode.Usage, "--http accepts only loopback addresses; use --https");
        }

        string own = Path.Combine(tlsDirectory, WebAdmin.Client);
        ServerCertificate? certificate =
            https.Length == 0 ? null
            : parsed.GetValue(Certificate) is { } path ? new(path, parsed.GetValue(Key) ?? path, logger)
            : new($"{own}.crt", $"{own}.key", logger);
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(
            new WebApplicationOptions { ApplicationName = "cairn" }
        );
        DaemonHost.AddLogging(builder.Logging, time);
        builder.Services.AddSystemdNotifications();
        builder.Services.Configure<HostOptions>(static host => host.ShutdownTimeout = TimeSpan.FromSeconds(3));
        oidc?.Register(builder);
        builder
            .WebHost.UseKestrelCore()
            .UseKestrelHttpsConfiguration()
            .UseSockets(static sockets => sockets.MaxReadBufferSize = 64 << 10);
        AddressLimiter limiter = new();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            (kestrel.Limits.MaxRequestBodySize, kestrel.Limits.MaxConcurrentConnections) = (64 << 10, 2048);
            (kestrel.Limits.RequestHeadersTimeout, kestrel.Limits.KeepAliveTimeout) = (
                TimeSpan.FromSeconds(10),
                TimeSpan.FromSeconds(20)
            );
            kestrel.ConfigureEndpointDefaults(listen =>
                listen.Use(next => connection => limiter.ServeAsync(connection, next))
            );
            Array.ForEach(http, kestrel.Listen);
            Array.ForEach(https, address => kestrel.Listen(address, listen => listen.UseHttps(certificate!.Tls)));
        });
        return builder.Build();
    }
}
