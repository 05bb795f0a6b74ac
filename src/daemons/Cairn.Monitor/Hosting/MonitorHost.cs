using System.Net;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting;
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

    public static async Task RunAsync(CairnConfig config, CancellationToken cancellationToken)
    {
        MonitorSettings settings = MonitorSettings.From(config);
        if (MonitorDirectory.CanBootstrap(settings.DataDirectory))
        {
            // Once the cluster exists, the file's sections may be outdated.
            MonitorPeer.RequireDistinctAddresses(settings.Members);
        }

        using EntityIdentity identity = EntityIdentity.Load(
            config.TlsDirectory,
            EntityName.Monitor(settings.Name),
            settings.DataDirectory
        );
        try
        {
            await RunAsync(config, settings, identity, cancellationToken);
        }
        catch (Exception e) when (e is not (OperationCanceledException or DataDirectoryInUseException))
        {
            await ExitReasonReporter.ReportAsync(
                settings.Members.Where(m => m.Name != settings.Name).Select(m => m.Address),
                identity,
                e.Message
            );
            if (
                !MonitorCommandLine.IsOperationalError(e)
                && e.GetBaseException() is not UnsupportedFeatureLevelException
            )
            {
                CrashReporter.Write(settings.DataDirectory, identity.Name, e, identity.Time);
            }

            throw;
        }
    }

    private static async Task RunAsync(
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

        GrpcClientLimiter clientLimiter = new(config, identity.Time)
        {
            IsThrottled = true,
            Streams = [nameof(MonitorRpcService.SubscribeMaps), nameof(MonitorRpcService.Watch)],
            ExpensiveMethods = [nameof(MonitorRpcService.GetMaps), nameof(MonitorRpcService.Backup)],
        };
        WebApplicationBuilder builder = DaemonHost.CreateBuilder(
            HostPort.From(address),
            identity,
            clientLimiter,
            static services => new PeerAuthInterceptor(
                services.GetRequiredService<MonitorMembership>().GetRejectionReason,
                nameof(MonitorRpcService.Probe),
                nameof(CertificateIssuer.Renew),
                nameof(CertificateIssuer.Redeem)
            )
            {
                // The service rejects it too, but first records that the process is alive and that its volumes are
                // blocked.
                IsExemptClientRequest = static request =>
                    request is Maps.Commands.Command { Volume.Heartbeat: not null },
            },
            allowAnonymous: true
        );
        DaemonHost.SetMinimumLevel(config);
        MonitorDaemon? daemon = null;
        builder.Logging.AddFilter("DotNext", level => IsRaftMessageLogged(level, daemon));
        builder.Services.AddSystemdNotifications();
        builder.Services.Configure<HostOptions>(o => o.ShutdownTimeout = StopTimeout);
        builder.Services.AddSingleton(identity.Time);
        builder.Services.AddSingleton(config);
        builder.Services.AddSingleton(settings);
        builder.Services.AddSingleton<MonitorSettingsProvider>();
        builder.Services.AddSingleton(identity);
        builder.Services.AddSingleton(crashes);
        builder.Services.AddSingleton<StateFeed>();
        builder.Services.AddSingleton<MonitorMembership>();
        builder.Services.AddSingleton<CertificateIssuer>();
        builder.Services.AddSingleton<EventFeed>();
        builder.Services.AddSingleton<LeaderState>();
        builder.Services.AddSingleton<MonitorDaemon>();
        builder.Services.AddSingleton(services => services.GetRequiredService<MonitorDaemon>().Rpc);
        builder.Services.AddHostedService(services => services.GetRequiredService<MonitorDaemon>());

        await using WebApplication app = builder.Build();
        daemon = app.Services.GetRequiredService<MonitorDaemon>();
        await daemon.InitializeAsync(cancellationToken);
        StateFeed feed = app.Services.GetRequiredService<StateFeed>();
        app.RestrictAnonymousAccess("cairn.certificates.CertificateService");
        clientLimiter.HasCapabilities = peer =>
            RpcAuthorizer.GetDenialReason(new RpcCaller(peer), feed.State.Map, Access.Read, static caps =>
                caps.CanReadMaps
            )
                is null;
        // CRUSH maps and statistics need large requests.
        clientLimiter.AllowsLargeRequests = peer =>
            RpcAuthorizer.GetDenialReason(
                new RpcCaller(peer),
                feed.State.Map,
                Access.Read | Access.Write,
                static caps => caps.Has(Role.Operator | Role.Gateway)
            )
                is null;
        app.Use(clientLimiter.ServeAsync);
        app.Use(LargeReplyLimiter.ServeAsync);
        app.MapGrpcService<MonitorRpcService>();
        app.MapGrpcService<CertificateIssuer>();
        await app.RunAsync(cancellationToken);
    }

    /// <summary>
    /// DotNext logs a warning for every failed heartbeat to a monitor that is down, and a stack trace for every
    /// heartbeat from a leader whose log has diverged. A health check reports either once.
    /// </summary>
    private static bool IsRaftMessageLogged(LogLevel level, MonitorDaemon? daemon) =>
        DaemonHost.MinimumLevel <= LogLevel.Debug
            ? level >= DaemonHost.MinimumLevel
            : level >= LogLevel.Error && daemon is not { HasDiverged: true };
}
