using System.Net;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Monitor.Accounts;
using Cairn.Monitor.Certificates;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.Workers;
using Cairn.Security;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Hosting;

/// <summary>Assembles a monitor and runs it until it is asked to stop.</summary>
internal static class MonitorHost
{
    /// <summary>The text of a CRUSH map with 10,000 OSDs, each on a host of its own, has less than half of this.</summary>
    private const int MaxCrushRequestBytes = 8 << 20;

    /// <summary>This holds a plan that moves 50,000 PGs. Parsing limits an OSD's report to about 6,000 PGs.</summary>
    private const int MaxBulkRequestBytes = 2 << 20;

    // systemd and `cairn dev down` wait 10 s before they kill the process.
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(8);

    /// <summary>Runs the monitor until it stops.</summary>
    public static async Task RunAsync(DaemonHost host, CairnConfig config, WorkerSettings workers)
    {
        MonitorSettings settings = MonitorSettings.From(config);
        if (MonitorDirectory.CanBootstrap(settings.DataDirectory))
        {
            // The configuration file's addresses are checked only for a new cluster. Later, they may be outdated.
            MonitorPeer.RequireDistinctAddresses(settings.Members);
        }

        IEnumerable<MonitorPeer> others = settings.Members.Where(member => member.Name != settings.Name);
        EntityIdentity identity = host.StartClusterMember(config, settings.DataDirectory, () =>
            others.Select(static member => member.Address)
        );
        await RunDaemonAsync(host, config, settings, identity, workers);
    }

    /// <summary>
    /// Locks the data directory, recovers the monitor's state, and serves gRPC calls until the monitor stops.
    /// </summary>
    private static async Task RunDaemonAsync(
        DaemonHost host,
        CairnConfig config,
        MonitorSettings settings,
        EntityIdentity identity,
        WorkerSettings workers
    )
    {
        ProcessIsolation.SetNonDumpableUnderSystemd();
        MonitorDirectory.ValidateIdentity(settings.DataDirectory, settings.Fsid, settings.Name);
        using DataDirectoryLock directoryLock = DataDirectoryLock.Acquire(settings.DataDirectory);
        settings = settings with { Relocation = MonitorRelocation.Load(settings.DataDirectory) };
        using CrashReporter crashes = CrashReporter.Start(settings.DataDirectory, identity.Name, identity.Time);
        IPEndPoint address = await ListenAddress.ResolveAsync(settings.Self.Address, "mon_addr", host.Stopping);

        GrpcClientLimiter clientLimiter = CreateClientLimiter(config, identity.Time);
        WebApplicationBuilder builder = ServerBuilder.CreateGrpc(
            address,
            identity,
            clientLimiter,
            CreateAuthInterceptor,
            allowAnonymous: true
        );

        // The log filter depends on the daemon, but must be registered before the daemon can be created.
        MonitorDaemon? daemon = null;
        builder.Logging.AddFilter("DotNext", level => IsRaftMessageLogged(level, daemon));
        AddServices(builder.Services, config, settings, identity, crashes);
        builder.Services.AddSingleton(host);
        builder.Services.AddSingleton(workers);

        await using WebApplication app = builder.Build();
        daemon = app.Services.GetRequiredService<MonitorDaemon>();
        await daemon.InitializeAsync(host.Stopping);

        ConfigureRequestPipeline(app, clientLimiter);
        app.Lifetime.ApplicationStarted.Register(host.NotifyReady);
        await app.RunAsync(host.Stopping);
    }

    private static GrpcClientLimiter CreateClientLimiter(CairnConfig config, TimeProvider time) =>
        new(config, time)
        {
            IsThrottled = true,
            Streams = [nameof(MonitorRpcService.SubscribeMaps), nameof(MonitorRpcService.Watch)],
            ExpensiveMethods = [nameof(MonitorRpcService.GetMaps), nameof(MonitorRpcService.Backup)],
        };

    /// <summary>
    /// Installs the access restrictions and limits that apply to each call, and maps the gRPC services.
    /// </summary>
    private static void ConfigureRequestPipeline(WebApplication app, GrpcClientLimiter clientLimiter)
    {
        StateFeed feed = app.Services.GetRequiredService<StateFeed>();
        app.RestrictAnonymousAccess("cairn.certificates.CertificateService");
        clientLimiter.HasCapabilities = peer => CanReadMaps(peer, feed.State.Map);
        clientLimiter.GetMaxRequestBytes = peer => GetMaxRequestBytes(peer, feed.State.Map);

        TimeProvider time = app.Services.GetRequiredService<TimeProvider>();
        ClientThrottle throttle = new(feed, clientLimiter.HasCapabilities, clientLimiter.RejectionLog, time);
        app.Use(clientLimiter.ServeAsync);
        app.Use(throttle.ServeAsync);
        app.Use(LargeReplyLimiter.ServeAsync);
        app.MapGrpcService<MonitorRpcService>();
        app.MapGrpcService<CertificateIssuer>();
    }

    private static void AddServices(
        IServiceCollection services,
        CairnConfig config,
        MonitorSettings settings,
        EntityIdentity identity,
        CrashReporter crashes
    )
    {
        services.Configure<HostOptions>(options => options.ShutdownTimeout = StopTimeout);
        services.AddSingleton(identity.Time);
        services.AddSingleton(config);
        services.AddSingleton(settings);
        services.AddSingleton<MonitorSettingsProvider>();
        services.AddSingleton(identity);
        services.AddSingleton(crashes);
        services.AddSingleton<StateFeed>();
        services.AddSingleton<MonitorMembership>();
        services.AddSingleton<CertificateIssuer>();
        services.AddSingleton<EventFeed>();
        services.AddSingleton<LeaderState>();
        services.AddSingleton<MonitorDaemon>();
        services.AddSingleton(provider => provider.GetRequiredService<MonitorDaemon>().Rpc);
        services.AddHostedService(provider => provider.GetRequiredService<MonitorDaemon>());
    }

    private static AuthorizationInterceptor CreateAuthInterceptor(IServiceProvider services)
    {
        RpcAuthorizer authorizer = services.GetRequiredService<MonitorDaemon>().Authorizer;
        return new AuthorizationInterceptor(authorizer.AuthorizeAsync, authorizer.CheckDelivery);
    }

    private static bool CanReadMaps(Credential peer, OsdMap? map) =>
        RpcAuthorizer.GetDenialReason(new RpcCaller(peer), map, Right.ReadMaps) is null;

    /// <summary>Returns the size of the largest request that a key needs.</summary>
    private static int GetMaxRequestBytes(Credential peer, OsdMap? map)
    {
        if (!CanReadMaps(peer, map))
        {
            return GrpcClientLimiter.DefaultMaxRequestBytes;
        }

        if (peer.Name.IsOsd)
        {
            return MaxBulkRequestBytes;
        }

        Principal client = Principal.Find(map, peer.Name);
        if (client.HasAny(Right.Write))
        {
            return MaxCrushRequestBytes;
        }

        bool sendsBulkRequests = client.HasAny(Right.Operator) || client.MonCaps.Has(Role.Gateway);
        return sendsBulkRequests ? MaxBulkRequestBytes : GrpcClientLimiter.DefaultMaxRequestBytes;
    }

    /// <summary>
    /// Filters DotNext's messages, unless debug logging is enabled. DotNext logs a warning for every failed heartbeat
    /// to a monitor that is down, and a stack trace for every heartbeat from a leader whose log has diverged. A health
    /// check reports either once.
    /// </summary>
    private static bool IsRaftMessageLogged(LogLevel level, MonitorDaemon? daemon)
    {
        if (DaemonLogging.MinimumLevel <= LogLevel.Debug)
        {
            return level >= DaemonLogging.MinimumLevel;
        }

        return level >= LogLevel.Error && daemon is not { HasDiverged: true };
    }
}
