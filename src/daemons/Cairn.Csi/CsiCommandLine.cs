using System.CommandLine;
using System.CommandLine.Parsing;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Control;
using Cairn.Csi.Controller;
using Cairn.Csi.Enrollment;
using Cairn.Csi.Node;
using Cairn.Daemons;
using Cairn.Hosting;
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
    private static readonly Option<string> Conf = CreateOption(
        "--conf",
        "Configuration file.",
        "/etc/cairn/cairn.conf"
    );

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

        SetAction(controller, RunControllerAsync);
        SetAction(node, RunNodeAsync);
        SetAction(enroll, EnrollAsync);

        RootCommand root = new("Provide Cairn volumes to Kubernetes through the Container Storage Interface.")
        {
            controller,
            node,
            enroll,
        };
        root.HelpName = "cairn-csi";
        return root;
    }

    /// <summary>Whether an exception is a failure of the cluster or the host, rather than a bug.</summary>
    public static bool IsExpected(Exception e) =>
        e is IOException or ConfigException or IdentityException or UnauthorizedAccessException;

    /// <summary>
    /// Serves the controller's CSI calls until it is stopped. With --node-account, it also issues certificates to
    /// nodes.
    /// </summary>
    private static async Task RunControllerAsync(ParseResult parsed, ILogger logger, CancellationToken stopping)
    {
        await using ServiceClient monitors = CreateServiceClient(parsed);
        string? nodeAccount = parsed.GetValue(Account);
        bool enrollsNodes = nodeAccount is not null;
        using KubernetesApi? api = enrollsNodes ? new() : null;

        await using WebApplication server = await ListenAsControllerAsync(parsed, monitors, logger);

        if (enrollsNodes)
        {
            await CreateEnrollment(parsed, api!).ServeAsync(monitors, nodeAccount!, logger, stopping);
        }
        else
        {
            await WaitUntilStoppedAsync(stopping);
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
    private static async Task RunNodeAsync(ParseResult parsed, ILogger logger, CancellationToken stopping)
    {
        await using ServiceClient monitors = CreateServiceClient(parsed);
        string socket = Path.GetFullPath(parsed.GetRequiredValue(Socket));

        string client = GetClientName(parsed);
        ClusterVolumes cluster = new(monitors);
        NodeDevices devices = new(client, cluster, new VolumeAttacher(), TimeProvider.System);
        FileSystems fileSystems = new(parsed.GetRequiredValue(FileSystem), logger);
        NodeService node = new(client, cluster, devices, fileSystems);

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
        await WaitUntilStoppedAsync(stopping);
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

    private static async Task EnrollAsync(ParseResult parsed, ILogger logger, CancellationToken stopping)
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
    }

    private static string GetClientName(ParseResult parsed) => $"client.{parsed.GetValue(Id)}";

    private static NodeEnrollment CreateEnrollment(ParseResult parsed, KubernetesApi api) =>
        new(api, parsed.GetRequiredValue(Name), parsed.GetRequiredValue(Prefix), TimeProvider.System);

    /// <summary>
    /// Creates the connection to the cluster, which may be down. A missing configuration or key is reported
    /// immediately.
    /// </summary>
    private static ServiceClient CreateServiceClient(ParseResult parsed)
    {
        string client = GetClientName(parsed);
        ServiceClient monitors = new(CairnClientOptions.FromFile(parsed.GetRequiredValue(Conf), client));

        // The identity is loaded only to verify that it can be.
        EntityIdentity.Load(monitors.TlsDirectory, Common.EntityName.Parse(client)).Dispose();
        return monitors;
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

        WebApplicationBuilder builder = DaemonHost.CreateLocalBuilder(socket, TimeProvider.System);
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

    private static async Task WaitUntilStoppedAsync(CancellationToken stopping) =>
        await Task.Delay(System.Threading.Timeout.InfiniteTimeSpan, TimeProvider.System, stopping)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    private static void SetAction(Command command, Func<ParseResult, ILogger, CancellationToken, Task> run) =>
        command.SetAction((parsed, stopping) => RunCommandAsync(parsed, run, stopping));

    /// <summary>Runs a command and returns its exit code. A failure that is not a bug is printed as one line.</summary>
    private static async Task<int> RunCommandAsync(
        ParseResult parsed,
        Func<ParseResult, ILogger, CancellationToken, Task> run,
        CancellationToken stopping
    )
    {
        using ILoggerFactory logging = LoggerFactory.Create(static builder =>
            DaemonHost.AddLogging(builder, TimeProvider.System)
        );
        try
        {
            await run(parsed, logging.CreateLogger("Cairn.Csi"), stopping);
            return 0;
        }
        catch (Exception e) when (IsExpected(e))
        {
            string message = AdminException.From(e).Reason.Format($"cairn-csi: {e.Message}");
            await parsed.InvocationConfiguration.Error.WriteLineAsync(message);
            return 1;
        }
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
