using System.CommandLine;
using System.Net;
using System.Text;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Certificates;
using Cairn.Daemons.Services;
using Cairn.Maps.Stats;
using Cairn.Web.Api;
using Cairn.Web.Login;
using Cairn.Web.Queries;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Net.Http.Headers;
using static Cairn.Daemons.DaemonOptions;

namespace Cairn.Web.Hosting;

/// <summary>The command line of <c>cairn-web</c>.</summary>
internal static class WebCommandLine
{
    /// <summary>This is high enough for a reverse proxy.</summary>
    public const int MaxConnectionsPerAddress = 256;

    private const int MaxReadBufferBytes = 64 << 10;
    private const int MaxRequestBodyBytes = 64 << 10;
    private const int MaxConnections = 2048;

    private static readonly DaemonDescription Daemon = new("cairn-web", "Cairn.Web")
    {
        IsService = true,
        StopTimeout = TimeSpan.FromSeconds(10),
        GetErrorCode = static e => AdminException.From(e).Reason,
    };

    private static readonly Option<HostPort[]> Https = CreateAddressOption(
        "--https",
        $"Serve HTTPS there. Default without --http: 127.0.0.1:{WebAdmin.DefaultPort}."
    );
    private static readonly Option<HostPort[]> Http = CreateAddressOption(
        "--http",
        "Serve HTTP at this loopback address."
    );
    private static readonly Option<string> Certificate = new("--cert")
    {
        Description =
            "PEM file with the certificate and its chain. Changes apply without a restart. "
            + "Default: the one that 'cairn web setup' has created.",
    };
    private static readonly Option<string> Key = new("--key")
    {
        Description = "PEM file with the certificate's key, unless it is in the same file.",
    };
    private static readonly Option<string> Oidc = new("--oidc")
    {
        Description = "JSON file that configures OpenID Connect.",
    };
    private static readonly Option<bool> OpenApi = new("--openapi")
    {
        Description = "Print the description of the JSON API, and exit.",
    };

    public static RootCommand Build()
    {
        RootCommand command = new("Serve the web console.")
        {
            Daemon.Options.Conf,
            Daemon.Options.TlsDirectory,
            Https,
            Http,
            Certificate,
            Key,
            Oidc,
            Daemon.Options.Metrics,
            Daemon.Options.StateDirectory,
            OpenApi,
        };
        Daemon.RunsDaemon(command, RunAsync);
        command.HelpName = Daemon.Program;
        return command;
    }

    /// <summary>
    /// Serves the console until it is stopped or fails. With --openapi, it only prints the API's description.
    /// </summary>
    private static async Task RunAsync(DaemonHost host)
    {
        ParseResult parsed = host.Arguments;
        if (parsed.GetValue(OpenApi))
        {
            string description = await ApiDescription.GenerateAsync();
            await parsed.InvocationConfiguration.Output.WriteLineAsync(description);
            return;
        }

        ILogger logger = host.Logger;
        TimeProvider time = host.Time;
        CancellationToken stopping = host.Stopping;
        HostedService service = host.StartService(WebAdmin.Client);

        await using CairnAdmin admin = new(CreateClientOptions(service.Config));
        await using SessionRegistry sessions = new(admin, admin.Web.OpenGate(), time, logger);
        QueryCache cache = new(time);
        ClusterSampler sampler = new(admin, cache, service.StateDirectory, time, logger);
        string? oidcPath = parsed.GetValue(Oidc);
        OidcLogin? oidc = oidcPath is null ? null : new OidcLogin(oidcPath, sessions, time, logger);
        ApiHandler api = new(admin, sessions, cache, sampler, hasOidc: oidc is not null, time, logger);

        HttpServerSettings serverSettings = await LoadServerSettingsAsync(parsed, service, stopping);
        await using WebApplication server = CreateServer(serverSettings, api, oidc, time);
        AddMiddlewareAndRoutes(server, api, oidc);

        await server.StartAsync(stopping);
        foreach (string url in server.Urls.ToList())
        {
            logger.Listening(url);
        }

        host.NotifyReady();
        service.Register(new ServiceDescription(ServiceKind.Web) { Addresses = [.. server.Urls] });
        await host.WaitUntilStoppedAsync(
            server.WaitForShutdownAsync(stopping),
            sampler.RunAsync(stopping),
            sessions.RunAsync(stopping)
        );
    }

    private static CairnClientOptions CreateClientOptions(CairnConfig config)
    {
        // Without a timeout, requests would pile up during an outage.
        return CairnClientOptions.FromFile(config.Path!, WebAdmin.Client) with
        {
            OperationTimeout = TimeSpan.FromSeconds(30),
            TlsDirectory = config.TlsDirectory,
        };
    }

    private static void AddMiddlewareAndRoutes(WebApplication server, ApiHandler api, OidcLogin? oidc)
    {
        server.Use(StaticAssets.ServeAsync);
        oidc?.AddTo(server);
        server.UseRouting();
        server.Use(api.ServeAsync);
        ApiEndpoints.Map(server);
    }

    /// <summary>
    /// Resolves the addresses, and loads the certificate. Without any address, the console serves HTTPS on the loopback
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
            https = [new HostPort("127.0.0.1", WebAdmin.DefaultPort)];
        }

        IReadOnlyList<IPEndPoint> plainEndPoints = await ListenAddress.ResolveAllAsync(http, Http.Name, stopping);
        if (!plainEndPoints.All(static endPoint => IPAddress.IsLoopback(endPoint.Address)))
        {
            throw new AdminException(ErrorCode.Usage, "--http accepts only loopback addresses; use --https");
        }

        return new HttpServerSettings
        {
            Http = plainEndPoints,
            Https = await ListenAddress.ResolveAllAsync(https, Https.Name, stopping),
            Certificate = https.Length == 0 ? null : await LoadCertificateAsync(parsed, service),
            MaxConnections = MaxConnections,
            MaxConnectionsPerAddress = MaxConnectionsPerAddress,
            MaxReadBufferBytes = MaxReadBufferBytes,
            StopTimeout = TimeSpan.FromSeconds(3),
        };
    }

    /// <summary>Loads the certificate that was given with --cert, or else the one from the setup.</summary>
    private static Task<ServerCertificate> LoadCertificateAsync(ParseResult parsed, HostedService service)
    {
        string? path = parsed.GetValue(Certificate);
        if (path is not null)
        {
            return service.LoadCertificateAsync(path, keyPath: parsed.GetValue(Key) ?? path);
        }

        string directory = service.Config.TlsDirectory;
        string basePath = Path.Combine(directory, WebAdmin.CertificateName);
        if (!File.Exists($"{basePath}.crt"))
        {
            throw new AdminException(
                ErrorCode.NotFound,
                $"cannot serve HTTPS: {basePath}.crt does not exist; "
                    + $"run 'cairn web setup --output-dir {directory}', or pass --cert"
            );
        }

        return service.LoadCertificateAsync($"{basePath}.crt", $"{basePath}.key");
    }

    private static WebApplication CreateServer(
        HttpServerSettings settings,
        ApiHandler api,
        OidcLogin? oidc,
        TimeProvider time
    )
    {
        WebApplicationBuilder builder = ServerBuilder.CreateHttp(settings, time);
        builder.Services.AddRoutingCore();
        builder.Services.AddSingleton(api);
        oidc?.Register(builder);

        builder.WebHost.ConfigureKestrel(static kestrel =>
        {
            kestrel.Limits.MaxRequestBodySize = MaxRequestBodyBytes;
            kestrel.Limits.KeepAliveTimeout = TimeSpan.FromSeconds(20);

            // Other services of the host can set cookies, whose bytes must not make every request invalid.
            kestrel.RequestHeaderEncodingSelector = static name =>
                name.Equals(HeaderNames.Cookie, StringComparison.OrdinalIgnoreCase) ? Encoding.Latin1 : null;
        });
        WebApplication server = builder.Build();
        server.Use(AddressLimiter.ServeRequestAsync);
        return server;
    }
}
