using Cairn.Common;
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
    /// Runs the OSD and returns its exit code. If it fails, the reason is reported to the monitors, and a bug is also
    /// recorded as a crash.
    /// </summary>
    public static async Task<int> RunAsync(CairnConfig config, int id, CancellationToken stopping)
    {
        using EntityIdentity identity = EntityIdentity.Load(
            config.TlsDirectory,
            EntityName.Osd(id),
            config.GetText("osd_data")
        );

        try
        {
            return await RunDaemonAsync(config, id, identity, ReportExitReasonAsync, stopping);
        }
        catch (Exception e) when (ShouldReport(e))
        {
            await ReportExitReasonAsync(e.Message);
            if (!OsdCommandLine.IsOperationalError(e))
            {
                CrashReporter.Write(config.GetText("osd_data"), identity.Name, e, identity.Time);
            }

            throw;
        }

        Task ReportExitReasonAsync(string reason) =>
            ExitReasonReporter.ReportAsync(GetMonitorAddresses(config), identity, reason);
    }

    /// <summary>
    /// Whether to report a failure to the monitors. Nothing is reported for a cancellation, if no monitor would receive
    /// the reason, or if another process is already running this OSD.
    /// </summary>
    private static bool ShouldReport(Exception e) =>
        e is not (OperationCanceledException or MonitorException or StoreInUseException);

    /// <summary>
    /// Starts the OSD, serves until it is asked to stop, and shuts it down. After a fatal error, or if the OSD must
    /// restart, the process ends without returning from this method.
    /// </summary>
    private static async Task<int> RunDaemonAsync(
        CairnConfig config,
        int id,
        EntityIdentity identity,
        Func<string, Task> reportExitReason,
        CancellationToken stopping
    )
    {
        using ILoggerFactory startupLoggers = LoggerFactory.Create(logging =>
            DaemonHost.AddLogging(logging, identity.Time)
        );
        MonitorSession monitors = CreateMonitorSession(config, identity, startupLoggers);

        // The central configuration is fetched first, because it also applies to the store.
        var configTracker = new OsdConfigTracker(config, monitors, startupLoggers.CreateLogger("Cairn.Osd"));
        await configTracker.StartAsync(stopping);
        config = configTracker.Options.Config;
        OsdOptions options = OsdOptions.From(config, id);

        ObjectStore store = await OpenStoreAsync(options, stopping);
        using CrashReporter crashes = CrashReporter.Start(options.DataDirectory, identity.Name, identity.Time);

        // The host creates the daemon, so that the gRPC services receive it through dependency injection.
        GrpcClientLimiter clientLimiter = new(config, identity.Time);
        WebApplicationBuilder builder = CreateBuilder(config, options, identity, clientLimiter);
        builder.Services.AddSingleton(CreateDaemon);
        WebApplication host = builder.Build();
        MapGrpcServices(host, host.Services.GetRequiredService<OsdDaemon>(), clientLimiter);

        await RunHostAsync(host, options.DataDirectory, monitors, crashes, reportExitReason, startupLoggers, stopping);
        return 0;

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
                reportExitReason,
                loggers
            );
        }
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
    private static async Task<ObjectStore> OpenStoreAsync(OsdOptions options, CancellationToken stopping)
    {
        PooledBuffer.MaxPooledBytes = options.MaxNetworkBytes;
        DiskRing.IsIoUringAllowed = options.UsesIoUring;
        ObjectStore store = await ObjectStore.OpenAsync(options.DataDirectory, options.ToStoreOptions(), stopping);
        ValidateStoreIdentity(store.Identity, options);
        return store;
    }

    /// <summary>
    /// Starts the gRPC host and its OSD, waits until they are asked to stop, and stops both. Earlier crashes are
    /// reported to the monitors in the meantime.
    /// </summary>
    private static async Task RunHostAsync(
        WebApplication host,
        string dataDirectory,
        MonitorSession monitors,
        CrashReporter crashes,
        Func<string, Task> reportExitReason,
        ILoggerFactory loggers,
        CancellationToken stopping
    )
    {
        OsdDaemon daemon = host.Services.GetRequiredService<OsdDaemon>();
        IHostApplicationLifetime lifetime = host.Services.GetRequiredService<IHostApplicationLifetime>();
        using var shutdown = CancellationTokenSource.CreateLinkedTokenSource(stopping, lifetime.ApplicationStopping);
        await host.StartAsync(stopping);
        AdminAddressFile.Write(dataDirectory, host.GetBoundAddress());

        Task serving = ServeAsync(daemon, host.GetBoundAddress(), shutdown.Token);
        Task sendingCrashReports = SendCrashReportsAsync(crashes, monitors, shutdown.Token);
        await WaitForShutdownOrExitAsync(serving, daemon, crashes, reportExitReason, loggers);

        // WhenAny waits for the task without throwing if it fails. Unsent crash reports are sent after the next start.
        await Task.WhenAny(sendingCrashReports);
        await daemon.DisposeAsync();
        await host.StopAsync(CancellationToken.None);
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
        ILoggerFactory loggers
    )
    {
        Task completed = await Task.WhenAny(serving, daemon.FatalError, daemon.RestartRequired);
        if (completed == daemon.RestartRequired)
        {
            string reason = await daemon.RestartRequired;
            loggers.CreateLogger("Cairn.Osd").Restarting(reason);
            crashes.Dispose(); // The restart must not be reported as a crash.
            CurrentProcess.Reexecute(); // This call returns only if it fails.
            await ExitImmediatelyAsync(reason, daemon, crashes, reportExitReason);
        }
        else if (completed == daemon.FatalError)
        {
            string reason = await daemon.FatalError;
            await ExitImmediatelyAsync(reason, daemon, crashes, reportExitReason);
        }

        await serving;
    }

    private static void MapGrpcServices(WebApplication host, OsdDaemon daemon, GrpcClientLimiter clientLimiter)
    {
        clientLimiter.HasCapabilities = daemon.AccessPolicy.HasAnyAccess;
        clientLimiter.AllowsLargeRequests = daemon.AccessPolicy.CanWrite;
        host.Use(clientLimiter.ServeAsync);

        host.MapGrpcService<OsdAdminService>();
        host.MapGrpcService<ObjectGateway>();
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
        Environment.Exit(1);
    }

    private static WebApplicationBuilder CreateBuilder(
        CairnConfig config,
        OsdOptions options,
        EntityIdentity identity,
        GrpcClientLimiter clientLimiter
    )
    {
        WebApplicationBuilder builder = DaemonHost.CreateBuilder(
            options.AdminAddress,
            identity,
            clientLimiter,
            CreateAuthInterceptor
        );
        DaemonHost.SetMinimumLevel(config);
        builder.Services.AddSystemdNotifications();
        builder.Services.Configure<HostOptions>(static o => o.ShutdownTimeout = StopTimeout);
        return builder;
    }

    /// <summary>
    /// Creates the check for all gRPC calls except those that monitors may make, which check their callers themselves.
    /// </summary>
    private static PeerAuthInterceptor CreateAuthInterceptor(IServiceProvider services)
    {
        OsdDaemon daemon = services.GetRequiredService<OsdDaemon>();
        return new PeerAuthInterceptor(
            daemon.AccessPolicy.GetRpcRefusalReason,
            nameof(OsdAdminService.StopOsd),
            nameof(OsdAdminService.GetNewestMap),
            nameof(OsdAdminService.GetKnownMaps)
        );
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
                $"the store in {options.DataDirectory} belongs to osd.{identity.OsdId}, not osd.{options.Id.Value}"
            );
        }
    }
}
