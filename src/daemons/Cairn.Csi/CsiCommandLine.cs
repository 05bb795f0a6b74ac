using System.CommandLine;
using System.CommandLine.Parsing;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Control;
using Cairn.Csi.Controller;
using Cairn.Csi.Enrollment;
using Cairn.Csi.Node;
using Cairn.Daemons;
using Cairn.Daemons.Services;
using Cairn.Hosting;
using Cairn.Maps.Stats;
using Cairn.Security;
using Cairn.Volumes;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Cairn.Csi;

/// <summary>The command line of <c>cairn-csi</c>.</summary>
internal static class CsiCommandLine
{
    private static readonly DaemonDescription Daemon = new("cairn-csi", "Cairn.Csi")
    {
        IsService = true,
        StopTimeout = TimeSpan.FromSeconds(5),
        GetErrorCode = static e => AdminException.From(e).Reason,
    };

    private static readonly Option<string> Conf = Daemon.Options.Conf;

    private static readonly Option<string> Name = CreateOption("--name", "Name of the driver.", "csi.cairn.storage");

    private static readonly Option<string> Socket = new("--socket")
    {
        Description = "Unix socket to listen on.",
        Required = true,
    };

    private static readonly Option<string> Id = new("--id")
    {
        Description = "Authenticate as client.ID.",
        Required = true,
    };

    private static readonly Option<string> Prefix = CreateOption(
        "--node-prefix",
        "Prefix of the nodes' client IDs.",
        "k8s-"
    );

    private static readonly Option<TimeSpan> Timeout = CreateDuration("--timeout", "Time limit for each call.", "100s");

    private static readonly Option<string[]> Pools = new("--pool")
    {
        Description = "Pool in which volumes can be created. Can be repeated; the first is the default.",
        Required = true,
    };

    private static readonly Option<TimeSpan> Retention = CreateDuration(
        "--trash-retention",
        "Time for which a deleted volume can be restored from the trash.",
        "0s"
    );

    private static readonly Option<string> Account = new("--node-account")
    {
        Description =
            "Issue certificates to the pods of this service account, given as system:serviceaccount:NAMESPACE:NAME.",
    };

    private static readonly Option<string> Registry = new("--registry")
    {
        Description = "Register with the kubelet that watches this directory.",
    };

    private static readonly Option<string> FileSystem = CreateOption(
            "--fs-type",
            "File system to create if the request names none.",
            "ext4"
        )
        .AcceptOnlyFromAmong("ext4", "xfs");

    private static readonly Argument<string> NodeName = new("node")
    {
        Description = "Name of this node in Kubernetes.",
    };

    public static RootCommand Build()
    {
        Command controller = new("controller", "Create, publish and snapshot volumes for the CSI sidecars.")
        {
            Conf,
            Id,
            Name,
            Socket,
            Timeout,
            Pools,
            Retention,
            Account,
            Prefix,
            Daemon.Options.Metrics,
            Daemon.Options.StateDirectory,
        };

        Command node = new("node", "Attach and mount volumes for the kubelet, through this node's cairn-nbd.")
        {
            Conf,
            Id,
            Name,
            Socket,
            Timeout,
            Registry,
            FileSystem,
            Daemon.Options.Metrics,
            Daemon.Options.StateDirectory,
        };

        Command enroll = new(
            "enroll",
            "Get this node's key from the controller unless it has one, and print its client ID."
        )
        {
            NodeName,
            Conf,
            Name,
            Prefix,
        };

        Daemon.RunsDaemon(controller, RunControllerAsync);
        Daemon.RunsDaemon(node, RunNodeAsync);
        enroll.SetAction((parsed, stopping) => Daemon.RunToolAsync(() => EnrollAsync(parsed, stopping)));

        RootCommand root = new("Provide Cairn volumes to Kubernetes through the Container Storage Interface.")
        {
            controller,
            node,
            enroll,
        };
        root.HelpName = Daemon.Program;
        return root;
    }

    /// <summary>Whether an exception is a failure of the cluster or the host, rather than a bug.</summary>
    public static bool IsExpected(Exception e) =>
        e is IOException or ConfigException or IdentityException or UnauthorizedAccessException;

    /// <summary>
    /// Serves the controller's CSI calls until it is stopped. With --node-account, it also issues certificates to
    /// nodes.
    /// </summary>
    private static async Task RunControllerAsync(DaemonHost host)
    {
        ParseResult parsed = host.Arguments;
        ILogger logger = host.Logger;
        HostedService service = host.StartService(GetClientName(parsed));
        await using ServiceClient monitors = CreateServiceClient(service.Config);
        string? nodeAccount = parsed.GetValue(Account);
        bool enrollsNodes = nodeAccount is not null;
        using KubernetesApi? api = enrollsNodes ? new() : null;

        await using WebApplication server = await ListenAsControllerAsync(parsed, monitors, logger);
        host.NotifyReady();
        service.Register(
            new ServiceDescription(ServiceKind.CsiController)
            {
                Addresses = [Path.GetFullPath(parsed.GetRequiredValue(Socket))],
            }
        );

        if (enrollsNodes)
        {
            await CreateEnrollment(parsed, api!).ServeAsync(monitors, nodeAccount!, logger, host.Stopping);
        }
        else
        {
            await host.WaitUntilStoppedAsync();
        }
    }

    /// <summary>Starts the server for the controller's CSI services.</summary>
    private static Task<WebApplication> ListenAsControllerAsync(
        ParseResult parsed,
        ServiceClient monitors,
        ILogger logger
    )
    {
        ClusterVolumes cluster = new(monitors);
        string[] pools = [.. parsed.GetRequiredValue(Pools).Distinct()];
        ControllerOptions options = new(pools, parsed.GetValue(Retention));
        CsiSnapshots snapshots = new(cluster, options);
        ControllerService controller = new(cluster, snapshots, options);
        GroupControllerService groupController = new(cluster, snapshots);

        return ListenAsync(
            parsed,
            parsed.GetRequiredValue(Socket),
            logger,
            addServices: services => services.AddSingleton(controller).AddSingleton(groupController),
            mapServices: static app =>
            {
                app.MapGrpcService<ControllerService>();
                app.MapGrpcService<GroupControllerService>();
            }
        );
    }

    /// <summary>Serves the node's CSI calls until it is stopped.</summary>
    private static async Task RunNodeAsync(DaemonHost host)
    {
        ParseResult parsed = host.Arguments;
        ILogger logger = host.Logger;
        string clientName = GetClientName(parsed);
        HostedService service = host.StartService(clientName);
        await using ServiceClient monitors = CreateServiceClient(service.Config);
        string socket = Path.GetFullPath(parsed.GetRequiredValue(Socket));

        ClusterVolumes cluster = new(monitors);
        NodeDevices devices = new(clientName, cluster, new VolumeAttacher(), TimeProvider.System);
        FileSystems fileSystems = new(parsed.GetRequiredValue(FileSystem), logger);
        NodeService node = new(clientName, cluster, devices, fileSystems);

        await using WebApplication server = await ListenAsync(
            parsed,
            socket,
            logger,
            addServices: services => services.AddSingleton(node),
            mapServices: static app => app.MapGrpcService<NodeService>()
        );

        // The registration comes last, because the kubelet allows about one second for it, and then backs off for up to
        // two minutes.
        await using WebApplication? registration = await ListenForKubeletAsync(parsed, socket, logger);
        host.NotifyReady();
        service.Register(new ServiceDescription(ServiceKind.CsiNode) { Addresses = [socket] });
        await host.WaitUntilStoppedAsync();
    }

    /// <summary>
    /// Starts the server that announces the driver to the kubelet, or returns null if there is no --registry.
    /// </summary>
    private static async Task<WebApplication?> ListenForKubeletAsync(
        ParseResult parsed,
        string driverSocket,
        ILogger logger
    )
    {
        string? registry = parsed.GetValue(Registry);
        if (registry is null)
        {
            return null;
        }

        string driverName = parsed.GetRequiredValue(Name);
        RegistrationService registration = new(driverName, driverSocket, logger);
        return await ListenAsync(
            parsed,
            Path.Combine(registry, $"{driverName}.sock"),
            logger,
            addServices: services => services.AddSingleton(registration),
            mapServices: static app => app.MapGrpcService<RegistrationService>()
        );
    }

    private static async Task<int> EnrollAsync(ParseResult parsed, CancellationToken stopping)
    {
        string node = parsed.GetRequiredValue(NodeName);
        string client = NodeEnrollment.GetClientName(parsed.GetRequiredValue(Prefix), node);
        await using ServiceClient monitors = new(CairnClientOptions.FromFile(parsed.GetRequiredValue(Conf), client));

        string tlsDirectory = monitors.TlsDirectory;
        bool isEnrolled = File.Exists(Path.Combine(tlsDirectory, $"{client}.crt"));
        if (!isEnrolled)
        {
            using KubernetesApi api = new();
            await CreateEnrollment(parsed, api).RequestAsync(node, tlsDirectory, stopping);
        }

        string clientId = client["client.".Length..];
        await parsed.InvocationConfiguration.Output.WriteLineAsync(clientId);
        return 0;
    }

    private static string GetClientName(ParseResult parsed) => $"client.{parsed.GetValue(Id)}";

    private static NodeEnrollment CreateEnrollment(ParseResult parsed, KubernetesApi api) =>
        new(api, parsed.GetRequiredValue(Name), parsed.GetRequiredValue(Prefix), TimeProvider.System);

    /// <summary>
    /// Creates the connection to the cluster, which may be down. A missing configuration or key is reported
    /// immediately.
    /// </summary>
    private static ServiceClient CreateServiceClient(CairnConfig config)
    {
        // The identity is loaded only to verify that it can be.
        EntityIdentity.Load(config.TlsDirectory, config.Entity).Dispose();
        return new ServiceClient(CairnClientOptions.FromFile(config.Path!, config.Entity.ToString()));
    }

    /// <summary>Starts a server on a Unix socket, with the identity service and the given services.</summary>
    private static async Task<WebApplication> ListenAsync(
        ParseResult parsed,
        string socket,
        ILogger logger,
        Action<IServiceCollection> addServices,
        Action<IEndpointRouteBuilder> mapServices
    )
    {
        socket = Path.GetFullPath(socket);
        Directory.CreateDirectory(Path.GetDirectoryName(socket)!);
        File.Delete(socket); // An earlier process may have left its socket behind.

        WebApplicationBuilder builder = ServerBuilder.CreateLocalGrpc(socket, TimeProvider.System);
        builder.Services.AddSingleton(new CallInterceptor(parsed.GetValue(Timeout), TimeProvider.System, logger));
        builder.Services.AddSingleton(new IdentityService(parsed.GetRequiredValue(Name)));
        builder.Services.AddGrpc(static grpc => grpc.Interceptors.Add<CallInterceptor>());
        addServices(builder.Services);

        WebApplication server = builder.Build();
        server.MapGrpcService<IdentityService>();
        mapServices(server);

        await server.StartAsync();
        logger.Listening(socket);
        return server;
    }

    private static Option<string> CreateOption(string name, string description, string defaultValue) =>
        new(name) { Description = description, DefaultValueFactory = _ => defaultValue };

    private static Option<TimeSpan> CreateDuration(string name, string description, string defaultValue) =>
        new(name)
        {
            Description = description,
            DefaultValueFactory = _ => QuantityParser.ParseDuration(defaultValue)!.Value,
            CustomParser = result => ParseDuration(result, name),
        };

    private static TimeSpan ParseDuration(ArgumentResult result, string optionName)
    {
        string text = result.Tokens[0].Value;
        TimeSpan? duration = QuantityParser.ParseDuration(text);
        if (duration is null)
        {
            result.AddError($"Invalid {optionName} '{text}': expected a duration such as 30s or 7d.");
            return default;
        }

        return duration.Value;
    }
}
