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
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Commands;

/// <summary><c>cairn-osd --id N</c>: serves until told to stop.</summary>
internal static class RunCommand
{
    // Calls that wait for a primary may wait for ever, but systemd and `cairn dev down` do not.
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(4);

    public static async Task<int> RunAsync(CairnConfig config, int id, CancellationToken stopping)
    {
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, EntityName.Osd(id), config.GetText("osd_data"));
        Task SayWhyAsync(string reason) => LastWords.SayAsync(MonitorsOf(config), identity, reason);
        try
        {
            return await RunAsync(config, id, identity, SayWhyAsync, stopping);
        }
        catch (Exception e) when (e is not (OperationCanceledException or MonitorException or StoreInUseException))
        {
            // The filter skips the cases where no monitor would hear the reason, and where this OSD is already running.
            await SayWhyAsync(e.Message);
            if (!OsdCommandLine.IsNoBug(e))
            {
                CrashKeeper.Write(config.GetText("osd_data"), identity.Name, e, identity.Time);
            }

            throw;
        }
    }

    private static async Task<int> RunAsync(
        CairnConfig config, int id, EntityIdentity identity, Func<string, Task> lastWords, CancellationToken stopping)
    {
        using ILoggerFactory early = LoggerFactory.Create(logging => DaemonHost.AddLogging(logging, identity.Time));
        var monitors = new MonitorSession(
            MonitorsOf(config), identity, config.Fsid, config.GetDuration("rados_mon_op_timeout"), early.CreateLogger<MonitorSession>());
        var central = new OptionsInForce(config, monitors, early.CreateLogger("Cairn.Osd"));
        await central.StartAsync(stopping);
        config = central.Options.Config;
        OsdOptions options = OsdOptions.From(config, id);
        PooledBuffer.PooledBytesMax = options.NetworkBytesMax;
        ObjectStore store = await ObjectStore.OpenAsync(options.DataDirectory, options.ToStoreOptions(), stopping);
        RequireOurs(store.Identity, options);
        using CrashKeeper crashes = CrashKeeper.Begin(options.DataDirectory, identity.Name, identity.Time);

        ClientShares shares = new(config, identity.Time);
        WebApplicationBuilder builder = CreateBuilder(config, options, identity, shares);
        builder.Services.AddSingleton(services => new OsdDaemon(
            options,
            central,
            store,
            new OsdMemory(store, options.MemoryTarget, identity.Time),
            identity,
            monitors,
            DataPlaneOptions.From(config, identity) with { KeptOut = shares.KeptOut },
            lastWords,
            services.GetRequiredService<ILoggerFactory>()));
        WebApplication host = builder.Build();
        OsdDaemon daemon = host.Services.GetRequiredService<OsdDaemon>();
        shares.MayAsk = daemon.MayAsk;
        shares.MayBeLarge = daemon.MayWrite;
        host.Use(shares.ServeAsync);
        host.MapGrpcService<OsdAdminService>();
        host.MapGrpcService<ObjectGateway>();
        IHostApplicationLifetime lifetime = host.Services.GetRequiredService<IHostApplicationLifetime>();
        using CancellationTokenSource ending = CancellationTokenSource.CreateLinkedTokenSource(stopping, lifetime.ApplicationStopping);
        await host.StartAsync(stopping);
        AdminAddressFile.Write(options.DataDirectory, host.BoundAddress());
        Task serving = ServeAsync(daemon, host.BoundAddress(), ending.Token);
        Task telling = crashes.SendAsync(
            (report, token) => monitors.CallAsync((m, call) => m.ReportCrashAsync(report, call), token), ending.Token);
        Task ended = await Task.WhenAny(serving, daemon.Fatal, daemon.Outdated);
        if (ended == daemon.Outdated)
        {
            early.CreateLogger("Cairn.Osd").StartsOver(await daemon.Outdated);
            crashes.Dispose();
            CurrentProcess.Reexecute();
        }

        if (ended != serving)
        {
            // Nothing in this process can be trusted now, its orderly shutdown included: stop as a crash would.
            string reason = await (Task<string>)ended;
            await Console.Error.WriteLineAsync($"cairn-osd: {reason}");
            await lastWords(reason);
            if (daemon.Bug is { } bug)
            {
                Task.Run(() => crashes.Write(bug)).Wait(CrashKeeper.PatienceAtEnd);
            }

            crashes.Dispose();
            Environment.Exit(1);
        }

        await serving;
        await Task.WhenAny(telling); // Unsent crash reports are sent after the next start.
        await daemon.DisposeAsync();
        await host.StopAsync(CancellationToken.None);
        return 0;
    }

    private static WebApplicationBuilder CreateBuilder(CairnConfig config, OsdOptions options, EntityIdentity identity, ClientShares shares)
    {
        WebApplicationBuilder builder = DaemonHost.CreateBuilder(
            options.AdminAddress,
            identity,
            shares,
            static services => new PeerGuard(
                services.GetRequiredService<OsdDaemon>().ObjectionToCall,
                nameof(OsdAdminService.GetNewestMap),
                nameof(OsdAdminService.GetKnownMaps)));
        DaemonHost.SetMinimumLevel(config);
        builder.Services.AddSystemdNotice();
        builder.Services.Configure<HostOptions>(static o => o.ShutdownTimeout = StopTimeout);
        return builder;
    }

    /// <summary>
    /// Serves until the OSD is told to stop. That may happen during startup, which would go on for ever without a quorum.
    /// </summary>
    private static async Task ServeAsync(OsdDaemon daemon, HostPort adminAddress, CancellationToken ending)
    {
        try
        {
            await daemon.StartAsync(adminAddress, ending);
            await Task.Delay(Timeout.InfiniteTimeSpan, daemon.Time, ending);
        }
        catch (OperationCanceledException) when (ending.IsCancellationRequested)
        {
            // This is a normal shutdown.
        }
    }

    /// <summary>Returns the monitors from the configuration file together with those from the last map.</summary>
    private static HostPort[] MonitorsOf(CairnConfig config) =>
        [.. config.MonitorHosts.Union(MonitorAddressFile.Read(config.GetText("osd_data")))];

    private static void RequireOurs(StoreIdentity identity, OsdOptions options)
    {
        if (identity.Fsid != options.Fsid)
        {
            throw new OsdStartException(
                ErrorCode.WrongCluster,
                $"the store in {options.DataDirectory} belongs to cluster {identity.Fsid}, the configuration is of {options.Fsid}");
        }

        if (identity.OsdId != options.Id.Value)
        {
            throw new OsdStartException(
                ErrorCode.StoreMismatch,
                $"the store in {options.DataDirectory} is that of osd.{identity.OsdId}, not of osd.{options.Id.Value}");
        }
    }
}
