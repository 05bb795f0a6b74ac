using System.Net;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Monitor.Certificates;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Cairn.Monitor.State.Applying;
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
    // systemd and `cairn dev down` wait 10 s before they kill the process.
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(8);

    /// <summary>
    /// Runs the monitor until it stops. If it fails, the other monitors are notified of the reason, and a crash report
    /// is written if the failure is a bug.
    /// </summary>
    public static async Task RunAsync(CairnConfig config, CancellationToken cancellationToken)
    {
        MonitorSettings settings = MonitorSettings.From(config);
        if (MonitorDirectory.CanBootstrap(settings.DataDirectory))
        {
            // The configuration file's addresses are checked only for a new cluster. Later, they may be outdated.
            MonitorPeer.RequireDistinctAddresses(settings.Members);
        }

        using EntityIdentity identity = EntityIdentity.Load(
            config.TlsDirectory,
            EntityName.Monitor(settings.Name),
            settings.DataDirectory
        );
        try
        {
            await RunDaemonAsync(config, settings, identity, cancellationToken);
        }
        catch (Exception e) when (e is not (OperationCanceledException or DataDirectoryInUseException))
        {
            await ReportFailureAsync(e, settings, identity);
            throw;
        }
    }

    /// <summary>Notifies the other monitors of why this one exits, and writes a crash report for a bug.</summary>
    private static async Task ReportFailureAsync(Exception e, MonitorSettings settings, EntityIdentity identity)
    {
        IEnumerable<MonitorPeer> others = settings.Members.Where(member => member.Name != settings.Name);
        await ExitReasonReporter.ReportAsync(others.Select(static member => member.Address), identity, e.Message);

        bool isExpected =
            MonitorCommandLine.IsOperationalError(e) || e.GetBaseException() is UnsupportedFeatureLevelException;
        if (!isExpected)
        {
            CrashReporter.Write(settings.DataDirectory, identity.Name, e, identity.Time);
        }
    }

    /// <summary>
    /// Locks the data directory, recovers the monitor's state, and serves gRPC calls until the monitor stops.
    /// </summary>
    private static async Task RunDaemonAsync(
        CairnConfig config,
        MonitorSettings settings,
        EntityIdentity identity,
        CancellationToken cancellationToken
    )
    {
        ProcessIsolation.SetNonDumpable();
        MonitorDirectory.ValidateIdentity(settings.DataDirectory, settings.Fsid, settings.Name);
        using DataDirectoryLock directoryLock = DataDirectoryLock.Acquire(settings.DataDirectory);
        settings = settings with { Relocation = MonitorRelocation.Load(settings.DataDirectory) };
        using CrashReporter crashes = CrashReporter.Start(settings.DataDirectory, identity.Name, identity.Time);
        IPEndPoint address = await settings.Self.Address.ResolveAsync(cancellationToken);

        GrpcClientLimiter clientLimiter = CreateClientLimiter(config, identity.Time);
        WebApplicationBuilder builder = DaemonHost.CreateBuilder(
            HostPort.From(address),
            identity,
            clientLimiter,
            CreateAuthInterceptor,
            allowAnonymous: true
        );
        DaemonHost.SetMinimumLevel(config);

        // The log filter depends on the daemon, but must be registered before the daemon can be created.
        MonitorDaemon? daemon = null;
        builder.Logging.AddFilter("DotNext", level => IsRaftMessageLogged(level, daemon));
        AddServices(builder.Services, config, settings, identity, crashes);

        await using WebApplication app = builder.Build();
        daemon = app.Services.GetRequiredService<MonitorDaemon>();
        await daemon.InitializeAsync(cancellationToken);

        ConfigureRequestPipeline(app, clientLimiter);
        await app.RunAsync(cancellationToken);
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
        clientLimiter.AllowsLargeRequests = peer => CanSendLargeRequests(peer, feed.State.Map);
        app.Use(clientLimiter.ServeAsync);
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
        services.AddSystemdNotifications();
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

    private static PeerAuthInterceptor CreateAuthInterceptor(IServiceProvider services)
    {
        MonitorMembership members = services.GetRequiredService<MonitorMembership>();
        return new PeerAuthInterceptor(
            members.GetRejectionReason,
            nameof(MonitorRpcService.Probe),
            nameof(CertificateIssuer.Renew),
            nameof(CertificateIssuer.Redeem)
        )
        {
            // A volume heartbeat from a rejected client is passed on. The service rejects it too, but first records
            // that the process is alive and that its volumes are blocked.
            IsExemptClientRequest = IsVolumeHeartbeat,
        };
    }

    private static bool IsVolumeHeartbeat(object request) =>
        request is Maps.Commands.Command command && command.Volume?.Heartbeat is not null;

    private static bool CanReadMaps(Credential peer, OsdMap? map)
    {
        RpcCaller caller = new(peer);
        string? denialReason = RpcAuthorizer.GetDenialReason(caller, map, Access.Read, static caps => caps.CanReadMaps);
        return denialReason is null;
    }

    /// <summary>Whether the peer may send large requests, which CRUSH maps and statistics need.</summary>
    private static bool CanSendLargeRequests(Credential peer, OsdMap? map)
    {
        RpcCaller caller = new(peer);
        string? denialReason = RpcAuthorizer.GetDenialReason(caller, map, Access.Read | Access.Write, static caps =>
            caps.Has(Role.Operator | Role.Gateway)
        );
        return denialReason is null;
    }

    /// <summary>
    /// Filters DotNext's messages, unless debug logging is enabled. DotNext logs a warning for every failed heartbeat
    /// to a monitor that is down, and a stack trace for every heartbeat from a leader whose log has diverged. A health
    /// check reports either once.
    /// </summary>
    private static bool IsRaftMessageLogged(LogLevel level, MonitorDaemon? daemon)
    {
        if (DaemonHost.MinimumLevel <= LogLevel.Debug)
        {
            return level >= DaemonHost.MinimumLevel;
        }

        return level >= LogLevel.Error && daemon is not { HasDiverged: true };
    }
}
