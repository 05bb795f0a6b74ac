using System.CommandLine;
using Cairn.Admin;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Csi.Controller;
using Cairn.Csi.Enrollment;
using Cairn.Csi.Node;
using Cairn.Daemons;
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

    private static async Task RunControllerAsync(ParseResult parsed, ILogger logger, CancellationToken stopping)
    {
        await using CairnAdmin admin = CreateAdmin(parsed);
        using KubernetesApi? api = parsed.GetValue(Account) is null ? null : new();
        ClusterVolumes cluster = new(admin);
        ControllerOptions options = new([.. parsed.GetRequiredValue(Pools).Distinct()], parsed.GetValue(Retention));
        CsiSnapshots snapshots = new(cluster, options);
        await using WebApplication server = await ListenAsync(
            parsed,
            parsed.GetRequiredValue(Socket),
            logger,
            services =>
                services
                    .AddSingleton(new ControllerService(cluster, snapshots, options))
                    .AddSingleton(new GroupControllerService(cluster, snapshots)),
            static app =>
            {
                app.MapGrpcService<ControllerService>();
                app.MapGrpcService<GroupControllerService>();
            }
        );
        await (
            api is null
                ? WaitUntilStoppedAsync(stopping)
                : CreateEnrollment(parsed, api).ServeAsync(admin, parsed.GetValue(Account)!, logger, stopping)
        );
    }

    private static async Task RunNodeAsync(ParseResult parsed, ILogger logger, CancellationToken stopping)
    {
        await using CairnAdmin admin = CreateAdmin(parsed);
        (string name, string socket) = (
            parsed.GetRequiredValue(Name),
            Path.GetFullPath(parsed.GetRequiredValue(Socket))
        );
        NodeService node = new(
            $"client.{parsed.GetValue(Id)}",
            new ClusterVolumes(admin),
            new VolumeAttacher(),
            new FileSystems(parsed.GetRequiredValue(FileSystem), logger),
            TimeProvider.System
        );
        await using WebApplication server = await ListenAsync(
            parsed,
            socket,
            logger,
            services => services.AddSingleton(node),
            static app => app.MapGrpcService<NodeService>()
        );

        // This comes last, because the kubelet allows about one second for the registration, and then backs off for up
        // to two minutes.
        await using WebApplication? registration = parsed.GetValue(Registry) is not { } registry
            ? null
            : await ListenAsync(
                parsed,
                Path.Combine(registry, $"{name}.sock"),
                logger,
                services => services.AddSingleton(new RegistrationService(name, socket, logger)),
                static app => app.MapGrpcService<RegistrationService>()
            );
        await WaitUntilStoppedAsync(stopping);
    }

    private static async Task EnrollAsync(ParseResult parsed, ILogger logger, CancellationToken stopping)
    {
        string client = NodeEnrollment.GetClientName(
            parsed.GetRequiredValue(Prefix),
            parsed.GetRequiredValue(NodeName)
        );
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(parsed.GetRequiredValue(Conf), client));
        if (!File.Exists(Path.Combine(admin.Auth.TlsDirectory, $"{client}.crt")))
        {
            using KubernetesApi api = new();
            await CreateEnrollment(parsed, api)
                .RequestAsync(parsed.GetRequiredValue(NodeName), admin.Auth.TlsDirectory, stopping);
        }

        await parsed.InvocationConfiguration.Output.WriteLineAsync(client["client.".Length..]);
    }

    private static NodeEnrollment CreateEnrollment(ParseResult parsed, KubernetesApi api) =>
        new(api, parsed.GetRequiredValue(Name), parsed.GetRequiredValue(Prefix), TimeProvider.System);

    /// <summary>Fails now if the configuration or the key is missing. The cluster itself may be down.</summary>
    private static CairnAdmin CreateAdmin(ParseResult parsed)
    {
        string client = $"client.{parsed.GetValue(Id)}";
        CairnAdmin admin = new(CairnClientOptions.FromFile(parsed.GetRequiredValue(Conf), client));
        EntityIdentity.Load(admin.Auth.TlsDirectory, Common.EntityName.Parse(client)).Dispose();
        return admin;
    }

    private static async Task<WebApplication> ListenAsync(
        ParseResult parsed,
        string socket,
        ILogger logger,
        Action<IServiceCollection> add,
        Action<IEndpointRouteBuilder> map
    )
    {
        socket = Path.GetFullPath(socket);
        Directory.CreateDirectory(Path.GetDirectoryName(socket)!);
        File.Delete(socket);
        WebApplicationBuilder builder = DaemonHost.CreateLocalBuilder(socket, TimeProvider.System);
        builder.Services.AddSingleton(new CallInterceptor(parsed.GetValue(Timeout), TimeProvider.System, logger));
        builder.Services.AddSingleton(new IdentityService(parsed.GetRequiredValue(Name)));
        builder.Services.AddGrpc(static grpc => grpc.Interceptors.Add<CallInterceptor>());
        add(builder.Services);
        WebApplication server = builder.Build();
        server.MapGrpcService<IdentityService>();
        map(server);
        await server.StartAsync();
        logger.Listening(socket);
        return server;
    }

    private static async Task WaitUntilStoppedAsync(CancellationToken stopping) =>
        await Task.Delay(System.Threading.Timeout.InfiniteTimeSpan, TimeProvider.System, stopping)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    private static void SetAction(Command command, Func<ParseResult, ILogger, CancellationToken, Task> run) =>
        command.SetAction(
            async (parsed, stopping) =>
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
                    await parsed.InvocationConfiguration.Error.WriteLineAsync(
                        AdminException.From(e).Reason.Format($"cairn-csi: {e.Message}")
                    );
                    return 1;
                }
            }
        );

    private static Option<string> CreateOption(string name, string description, string value) =>
        new(name) { Description = description, DefaultValueFactory = _ => value };

    private static Option<TimeSpan> CreateDuration(string name, string description, string value) =>
        new(name)
        {
            Description = description,
            DefaultValueFactory = _ => QuantityParser.ParseDuration(value)!.Value,
            CustomParser = result =>
            {
                TimeSpan? parsed = QuantityParser.ParseDuration(result.Tokens[0].Value);
                if (parsed is null)
                {
                    result.AddError(
                        $"Invalid {name} '{result.Tokens[0].Value}': expected a duration such as 30s or 7d."
                    );
                }

                return parsed ?? default;
            },
        };
}
