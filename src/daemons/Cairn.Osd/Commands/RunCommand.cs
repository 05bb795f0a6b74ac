using System.Net;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting;
using Cairn.Linux;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Osd.Admin;
using Cairn.Osd.Gateway;
using Cairn.Osd.Memory;
using Cairn.Security;
using Cairn.Store;
using Cairn.Store.Rings;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Commands;

/// <summary><c>cairn-osd --id N</c>: runs the OSD until it is stopped.</summary>
internal static class RunCommand
{
    // gRPC calls that wait for a primary may wait forever, but systemd and `cairn dev down` do not wait forever for the
    // OSD to stop.
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(4);

    /// <summary>
    /// Starts the OSD, serves until it is asked to stop, and shuts it down. After a fatal error, or if the OSD must
    /// restart, the process ends without returning from this method.
    /// </summary>
    public static async Task RunAsync(DaemonHost host, CairnConfig localConfig, int id)
    {
        CancellationToken stopping = host.Stopping;
        EntityIdentity identity = host.StartClusterMember(localConfig, localConfig.GetText("osd_data"), () =>
            GetMonitorAddresses(localConfig)
        );
        MonitorSession monitors = CreateMonitorSession(localConfig, identity, host.Loggers);

        // The central configuration is fetched first, because it also applies to the store. The host's boot must not
        // wait for a quorum, so systemd is notified if that takes long.
        var configTracker = new OsdConfigTracker(localConfig, monitors, host.Logger) { OnWaiting = host.NotifyReady };
        await configTracker.StartAsync(stopping);
        CairnConfig config = configTracker.Options.Config;
        DaemonLogging.SetMinimumLevel(config);

        IPEndPoint dataAddress = await ResolveOwnAddressAsync(config, "osd_addr", stopping);
        IPEndPoint adminAddress = await ResolveOwnAddressAsync(config, "osd_admin_addr", stopping);
        OsdOptions options = OsdOptions.From(config, id) with
        {
            DataAddress = HostPort.From(dataAddress),
            AdminAddress = HostPort.From(adminAddress),
        };

        ObjectStore store = await OpenStoreAsync(options, host.Logger, stopping);
        using CrashReporter crashes = CrashReporter.Start(options.DataDirectory, identity.Name, identity.Time);

        // The server creates the daemon, so that the gRPC services receive it through dependency injection.
        GrpcClientLimiter clientLimiter = new(config, identity.Time);
        WebApplicationBuilder builder = ServerBuilder.CreateGrpc(
            adminAddress,
            identity,
            clientLimiter,
            CreateAuthInterceptor
        );
        builder.Services.Configure<HostOptions>(static o => o.ShutdownTimeout = StopTimeout);
        builder.Services.AddSingleton(CreateDaemon);
        WebApplication server = builder.Build();
        MapGrpcServices(server, server.Services.GetRequiredService<OsdDaemon>(), clientLimiter);

        await RunServerAsync(host, server, options.DataDirectory, monitors, crashes, ReportExitReasonAsync);

        Task ReportExitReasonAsync(string reason) =>
            ExitReasonReporter.ReportAsync(GetMonitorAddresses(localConfig), identity, reason);

        OsdDaemon CreateDaemon(IServiceProvider services)
        {
            var memory = new OsdMemoryManager(store, options.MemoryTarget, identity.Time);
            DataPlaneOptions dataPlane = DataPlaneOptions.From(config, identity) with
            {
                RejectionLog = clientLimiter.RejectionLog,
            };
            ILoggerFactory loggers = services.GetRequiredService<ILoggerFactory>();
            return new OsdDaemon(
                options,
                configTracker,
                store,
                memory,
                identity,
                monitors,
                dataPlane,
                ReportExitReasonAsync,
                loggers
            );
        }
    }

    /// <summary>Resolves an address that the OSD listens on, and that it publishes in the map.</summary>
    private static async Task<IPEndPoint> ResolveOwnAddressAsync(
        CairnConfig config,
        string option,
        CancellationToken stopping
    )
    {
        HostPort address = config.GetAddress(option);
        IPEndPoint resolved = await ListenAddress.ResolveAsync(address, option, stopping);

        // Debian maps a host's own name to 127.0.1.1, at which no other host could reach the OSD.
        bool isUnintendedLoopback = IPAddress.IsLoopback(resolved.Address) && !ListenAddress.IsLoopback(address.Host);
        bool isLocalCluster = config.MonitorHosts.All(m => m.Host == address.Host || ListenAddress.IsLoopback(m.Host));
        if (isUnintendedLoopback && !isLocalCluster)
        {
            throw new OsdStartException(
                ErrorCode.InvalidArgument,
                $"cannot listen on {address} ({option}): '{address.Host}' resolves to {resolved.Address}, "
                    + "which other hosts cannot reach; correct /etc/hosts, or use an IP address"
            );
        }

        return resolved;
    }

    private static MonitorSession CreateMonitorSession(
        CairnConfig config,
        EntityIdentity identity,
        ILoggerFactory loggers
    ) =>
        new(
            GetMonitorAddresses(config),
            identity,
            config.Fsid,
            config.GetDuration("rados_mon_op_timeout"),
            loggers.CreateLogger<MonitorSession>()
        );

    /// <summary>Applies the process-wide I/O settings, opens the store, and checks that it is this OSD's.</summary>
    private static async Task<ObjectStore> OpenStoreAsync(
        OsdOptions options,
        ILogger logger,
        CancellationToken stopping
    )
    {
        PooledBuffer.MaxPooledBytes = options.MaxNetworkBytes;
        DiskRing.IsIoUringAllowed = options.UsesIoUring;
        ObjectStore store = await ObjectStore.OpenAsync(options.DataDirectory, options.ToStoreOptions(), stopping);
        LogMetadataRepairs(store, logger);
        ValidateStoreIdentity(store.Identity, options);
        return store;
    }

    private static void LogMetadataRepairs(ObjectStore store, ILogger logger)
    {
        foreach (MetadataRepair repair in store.MetadataRepairs)
        {
            if (!repair.IsRewritten)
            {
                logger.MetadataNotRepaired(repair.Problem);
            }
            else if (repair.WasDamaged)
            {
                logger.MetadataRepaired(repair.Problem);
            }
        }
    }

    /// <summary>
    /// Starts the gRPC server and its OSD, waits until they are asked to stop, and stops both. Earlier crashes are
    /// reported to the monitors in the meantime.
    /// </summary>
    private static async Task RunServerAsync(
        DaemonHost host,
        WebApplication server,
        string dataDirectory,
        MonitorSession monitors,
        CrashReporter crashes,
        Func<string, Task> reportExitReason
    )
    {
        OsdDaemon daemon = server.Services.GetRequiredService<OsdDaemon>();
        using var shutdown = CancellationTokenSource.CreateLinkedTokenSource(
            host.Stopping,
            server.Lifetime.ApplicationStopping
        );
        await server.StartAsync(host.Stopping);
        AdminAddressFile.Write(dataDirectory, server.GetBoundAddress());
        host.NotifyReady();

        Task serving = ServeAsync(daemon, server.GetBoundAddress(), shutdown.Token);
        Task sendingCrashReports = SendCrashReportsAsync(crashes, monitors, shutdown.Token);
        await WaitForShutdownOrExitAsync(serving, daemon, crashes, reportExitReason, host.Logger);

        // WhenAny waits for the task without throwing if it fails. Unsent crash reports are sent after the next start.
        await Task.WhenAny(sendingCrashReports);
        await daemon.DisposeAsync();
        await server.StopAsync(CancellationToken.None);
    }

    /// <summary>
    /// Returns when the OSD has stopped serving because of a normal shutdown. If it must restart or has a fatal error
    /// first, the process is replaced or exits instead.
    /// </summary>
    private static async Task WaitForShutdownOrExitAsync(
        Task serving,
        OsdDaemon daemon,
        CrashReporter crashes,
        Func<string, Task> reportExitReason,
        ILogger logger
    )
    {
        Task completed = await Task.WhenAny(serving, daemon.FatalError, daemon.RestartRequired);
        if (completed == daemon.RestartRequired)
        {
            string reason = await daemon.RestartRequired;
            logger.Restarting(reason);
            crashes.Dispose(); // The restart must not be reported as a crash.
            CurrentProcess.Reexecute(); // This call returns only if it fails.
            await ExitImmediatelyAsync(reason, daemon, crashes, reportExitReason);
        }
        else if (completed == daemon.FatalError)
        {
            string reason = await daemon.FatalError;
            await ExitImmediatelyAsync(reason, daemon, crashes, reportExitReason);
        }

        // Only a normal shutdown gets here, because ExitImmediatelyAsync ends the process.
        await serving;
    }

    private static void MapGrpcServices(WebApplication server, OsdDaemon daemon, GrpcClientLimiter clientLimiter)
    {
        clientLimiter.HasCapabilities = daemon.AccessPolicy.HasAnyAccess;
        clientLimiter.AllowsLargeRequests = daemon.AccessPolicy.CanWrite;
        server.Use(clientLimiter.ServeAsync);

        server.MapGrpcService<OsdAdminService>();
        server.MapGrpcService<ObjectGateway>();
    }

    private static Task SendCrashReportsAsync(
        CrashReporter crashes,
        MonitorSession monitors,
        CancellationToken shutdown
    ) =>
        crashes.SendAsync(
            (report, token) => monitors.CallAsync((client, call) => client.ReportCrashAsync(report, call), token),
            shutdown
        );

    /// <summary>
    /// Reports the reason and exits as if the process had crashed. Nothing in the process can be trusted at this point,
    /// including its orderly shutdown.
    /// </summary>
    private static async Task ExitImmediatelyAsync(
        string reason,
        OsdDaemon daemon,
        CrashReporter crashes,
        Func<string, Task> reportExitReason
    )
    {
        await Console.Error.WriteLineAsync($"cairn-osd: {reason}");
        await reportExitReason(reason);

        Exception? bug = daemon.FatalException;
        if (bug is not null)
        {
            Task writing = Task.Run(() => crashes.Write(bug));
            writing.Wait(CrashReporter.ExitTimeout);
        }

        crashes.Dispose();
        Environment.Exit(DaemonExitCode.Failed);
    }

    private static AuthorizationInterceptor CreateAuthInterceptor(IServiceProvider services)
    {
        AdminAuthorizer authorizer = new(services.GetRequiredService<OsdDaemon>());
        return new AuthorizationInterceptor(authorizer.AuthorizeAsync);
    }

    /// <summary>
    /// Runs the OSD until it is stopped. That may happen during startup, which would never finish without a quorum.
    /// </summary>
    private static async Task ServeAsync(OsdDaemon daemon, HostPort adminAddress, CancellationToken shutdown)
    {
        try
        {
            await daemon.StartAsync(adminAddress, shutdown);
            await Task.Delay(Timeout.InfiniteTimeSpan, daemon.Time, shutdown);
        }
        catch (OperationCanceledException) when (shutdown.IsCancellationRequested)
        {
            // This is a normal shutdown.
        }
    }

    /// <summary>Returns the monitors from the configuration file together with those from the last map.</summary>
    public static HostPort[] GetMonitorAddresses(CairnConfig config) =>
        [.. config.MonitorHosts.Union(MonitorAddressFile.Read(config.GetText("osd_data")))];

    private static void ValidateStoreIdentity(StoreIdentity identity, OsdOptions options)
    {
        if (identity.Fsid != options.Fsid)
        {
            throw new OsdStartException(
                ErrorCode.WrongCluster,
                $"the store in {options.DataDirectory} belongs to cluster {identity.Fsid}, "
                    + $"but the configuration specifies cluster {options.Fsid}"
            );
        }

        if (identity.OsdId != options.Id.Value)
        {
            throw new OsdStartException(
                ErrorCode.StoreMismatch,
                $"the store in {options.DataDirectory} belongs to osd.{identity.OsdId}, not osd.{options.Id.Value}; "
                    + "if the host's devices have changed names, run 'cairn-bootstrap-osd --activate'"
            );
        }
    }
}
