using System.CommandLine;
using System.Net;
using Cairn.Client;
using Cairn.Daemons;
using Cairn.Daemons.Certificates;
using Cairn.Web.Api;
using Cairn.Web.Login;
using Cairn.Web.Queries;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using static Cairn.Daemons.ServiceCommand;

namespace Cairn.Web.Hosting;

/// <summary>The command line of <c>cairn-web</c>.</summary>
internal static class WebCommandLine
{
    private const int MaxReadBufferBytes = 64 << 10;
    private const int MaxRequestBodyBytes = 64 << 10;
    private const int MaxConnections = 2048;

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
            "PEM file with the certificate and its chain. Changes apply without a restart. "
            + "Default: the client's certificate.",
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

    public static RootCommand Build()
    {
        RootCommand command = new("Serve the web console.")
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
        };
        return command.RunsService("cairn-web", "Cairn.Web", RunAsync);
    }

    /// <summary>
    /// Serves the console until it is stopped or fails. With --openapi, it only prints the API's description.
    /// </summary>
    private static async Task RunAsync(
        ParseResult parsed,
        ILogger logger,
        TimeProvider time,
        CancellationToken stopping
    )
    {
        if (parsed.GetValue(OpenApi))
        {
            string description = await ApiDescription.GenerateAsync();
            await parsed.InvocationConfiguration.Output.WriteLineAsync(description);
            return;
        }

        await using CairnAdmin admin = new(LoadClientOptions(parsed));
        await using SessionRegistry sessions = new(admin, admin.Web.OpenGate(), time, logger);
        QueryCache cache = new(time);
        ClusterSampler sampler = new(admin, cache, stateDirectory: parsed.GetValue(State), time, logger);
        string? oidcPath = parsed.GetValue(Oidc);
        OidcLogin? oidc = oidcPath is null ? null : new OidcLogin(oidcPath, sessions, time, logger);
        ApiHandler api = new(admin, sessions, cache, sampler, hasOidc: oidc is not null, time, logger);

        await using WebApplication server = await CreateServerAsync(parsed, admin.Auth.TlsDirectory, api, oidc, time, logger);
        AddMiddlewareAndRoutes(server, api, hasOidc: oidc is not null);

        await server.StartAsync(stopping);
        foreach (string url in server.Urls.ToList())
        {
            logger.Listening(url);
        }

        await RunUntilStoppedAsync(server, sampler, sessions, stopping);
    }

    private static CairnClientOptions LoadClientOptions(ParseResult parsed)
    {
        // Without a timeout, requests would pile up during an outage.
        return CairnClientOptions.FromFile(parsed.GetRequiredValue(Conf), WebAdmin.Client) with
        {
            OperationTimeout = TimeSpan.FromSeconds(30),
            TlsDirectory = parsed.GetValue(Tls),
        };
    }

    private static void AddMiddlewareAndRoutes(WebApplication server, ApiHandler api, bool hasOidc)
    {
        server.Use(StaticAssets.ServeAsync);
        if (hasOidc)
        {
            OidcLogin.AddTo(server);
        }

        server.UseRouting();
        server.Use(api.ServeAsync);
        ApiEndpoints.Map(server);
    }

    /// <summary>
    /// Runs the background loops next to the server. If any of the three fails, this method throws its exception, so
    /// that the process exits and is restarted.
    /// </summary>
    private static async Task RunUntilStoppedAsync(
        WebApplication server,
        ClusterSampler sampler,
        SessionRegistry sessions,
        CancellationToken stopping
    )
    {
        Task serving = server.WaitForShutdownAsync(stopping);
        Task sampling = sampler.RunAsync(stopping);
        Task checkingSessions = sessions.RunAsync(stopping);

        Task firstEnded = await Task.WhenAny(serving, sampling, checkingSessions);
        if (stopping.IsCancellationRequested)
        {
            // In an orderly stop, the loops are canceled, and the server gets time to finish its requests.
            await serving;
        }
        else
        {
            await firstEnded;
        }
    }

    /// <summary>Builds the web server. Without any address, it serves HTTPS on the loopback address.</summary>
    private static async Task<WebApplication> CreateServerAsync(
        ParseResult parsed,
        string tlsDirectory,
        ApiHandler api,
        OidcLogin? oidc,
        TimeProvider time,
        ILogger logger
    )
    {
        IPEndPoint[] http = parsed.GetValue(Http) ?? [];
        IPEndPoint[] https = parsed.GetValue(Https) ?? [];
        if (http.Length == 0 && https.Length == 0)
        {
            https = [new IPEndPoint(IPAddress.Loopback, WebAdmin.DefaultPort)];
        }

        if (!http.All(static address => IPAddress.IsLoopback(address.Address)))
        {
            throw new AdminException(ErrorCode.Usage, "--http accepts only loopback addresses; use --https");
        }

        ServerCertificate? certificate = https.Length == 0 ? null : await LoadCertificateAsync(parsed, tlsDirectory, logger);

        WebApplicationBuilder builder = CreateBuilderWithServices(api, oidc, time);

        builder.WebHost.UseKestrelCore();
        builder.WebHost.UseKestrelHttpsConfiguration();
        builder.WebHost.UseSockets(static sockets => sockets.MaxReadBufferSize = MaxReadBufferBytes);
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            SetLimits(kestrel);
            Listen(kestrel, http, https, certificate);
        });
        WebApplication server = builder.Build();
        _ = certificate?.RunAsync(time, server.Lifetime.ApplicationStopping);
        return server;
    }

    private static WebApplicationBuilder CreateBuilderWithServices(ApiHandler api, OidcLogin? oidc, TimeProvider time)
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(
            new WebApplicationOptions { ApplicationName = "cairn" }
        );
        DaemonHost.AddLogging(builder.Logging, time);
        builder.Services.AddSystemdNotifications();
        builder.Services.Configure<HostOptions>(static host => host.ShutdownTimeout = TimeSpan.FromSeconds(3));
        builder.Services.AddRoutingCore();
        builder.Services.AddSingleton(api);
        builder.Services.AddSingleton<AddressLimiter>();
        oidc?.Register(builder);
        return builder;
    }

    /// <summary>Loads the certificate that was given with --cert, or else that of the console's own client.</summary>
    private static Task<ServerCertificate> LoadCertificateAsync(ParseResult parsed, string tlsDirectory, ILogger logger)
    {
        string? path = parsed.GetValue(Certificate);
        if (path is not null)
        {
            string keyPath = parsed.GetValue(Key) ?? path;
            return ServerCertificate.LoadAsync(path, keyPath, logger);
        }

        string clientPath = Path.Combine(tlsDirectory, WebAdmin.Client);
        return ServerCertificate.LoadAsync($"{clientPath}.crt", $"{clientPath}.key", logger);
    }

    private static void SetLimits(KestrelServerOptions kestrel)
    {
        kestrel.Limits.MaxRequestBodySize = MaxRequestBodyBytes;
        kestrel.Limits.MaxConcurrentConnections = MaxConnections;
        kestrel.Limits.RequestHeadersTimeout = TimeSpan.FromSeconds(10);
        kestrel.Limits.KeepAliveTimeout = TimeSpan.FromSeconds(20);

        AddressLimiter limiter = kestrel.ApplicationServices.GetRequiredService<AddressLimiter>();
        kestrel.ConfigureEndpointDefaults(listen =>
            listen.Use(next => connection => limiter.ServeAsync(connection, next))
        );
    }

    private static void Listen(
        KestrelServerOptions kestrel,
        IPEndPoint[] http,
        IPEndPoint[] https,
        ServerCertificate? certificate
    )
    {
        foreach (IPEndPoint address in http)
        {
            kestrel.Listen(address);
        }

        foreach (IPEndPoint address in https)
        {
            kestrel.Listen(address, listen => listen.UseHttps(certificate!.Tls));
        }
    }
}
