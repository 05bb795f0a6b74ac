using System.Net;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting;
using Cairn.Maps.Auth;
using Cairn.Monitor.Certificates;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leading;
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

/// <summary>Puts a monitor together and runs it until it is told to stop.</summary>
internal static class MonitorHost
{
    // systemd, and `cairn dev down`, wait 10 s before they kill.
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(8);

    public static async Task RunAsync(CairnConfig config, CancellationToken cancellationToken)
    {
        MonitorSettings settings = MonitorSettings.From(config);
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, EntityName.Monitor(settings.Name), settings.DataDirectory);
        try
        {
            await RunAsync(config, settings, identity, cancellationToken);
        }
        catch (Exception e) when (e is not (OperationCanceledException or FolderInUseException))
        {
            await LastWords.SayAsync(settings.Members.Where(m => m.Name != settings.Name).Select(m => m.Address), identity, e.Message);
            if (!MonitorCommandLine.IsNoBug(e) && e.GetBaseException() is not NewerProgramException)
            {
                CrashKeeper.Write(settings.DataDirectory, identity.Name, e, identity.Time);
            }

            throw;
        }
    }

    private static async Task RunAsync(
        CairnConfig config, MonitorSettings settings, EntityIdentity identity, CancellationToken cancellationToken)
    {
        PrivateProcess.Become();
        MonitorDirectory.Check(settings.DataDirectory, settings.Fsid, settings.Name);
        using FolderLock folder = FolderLock.Take(settings.DataDirectory);
        using CrashKeeper crashes = CrashKeeper.Begin(settings.DataDirectory, identity.Name, identity.Time);
        IPEndPoint address = await settings.Self.Address.ResolveAsync(cancellationToken);

        ClientShares shares = new(config, identity.Time)
        {
            IsPaced = true,
            Streams = [nameof(MonitorRpc.SubscribeMaps), nameof(MonitorRpc.Watch)],
            Costly = [nameof(MonitorRpc.GetMaps), nameof(MonitorRpc.Backup)],
        };
        WebApplicationBuilder builder = DaemonHost.CreateBuilder(
            HostPort.From(address),
            identity,
            shares,
            static services => new PeerGuard(
                services.GetRequiredService<MemberDirectory>().ObjectionTo,
                nameof(MonitorRpc.Probe),
                nameof(CertificateIssuer.Renew),
                nameof(CertificateIssuer.Redeem)),
            admitsStrangers: true);
        // DotNext logs a warning for every failed heartbeat to a monitor that is down, so it is filtered. Health reports that once.
        DaemonHost.SetMinimumLevel(config);
        builder.Logging.AddFilter("DotNext", static level =>
            level >= (DaemonHost.MinimumLevel <= LogLevel.Debug ? DaemonHost.MinimumLevel : LogLevel.Error));
        builder.Services.AddSystemdNotice();
        builder.Services.Configure<HostOptions>(o => o.ShutdownTimeout = StopTimeout);
        builder.Services.AddSingleton(identity.Time);
        builder.Services.AddSingleton(config);
        builder.Services.AddSingleton(settings);
        builder.Services.AddSingleton<CurrentSettings>();
        builder.Services.AddSingleton(identity);
        builder.Services.AddSingleton(crashes);
        builder.Services.AddSingleton<StateFeed>();
        builder.Services.AddSingleton<MemberDirectory>();
        builder.Services.AddSingleton<CertificateIssuer>();
        builder.Services.AddSingleton<EventFeed>();
        builder.Services.AddSingleton<LeaderMemory>();
        builder.Services.AddSingleton<MonitorParts>();
        builder.Services.AddSingleton(services => services.GetRequiredService<MonitorParts>().Rpc);
        builder.Services.AddHostedService(services => services.GetRequiredService<MonitorParts>());

        await using WebApplication app = builder.Build();
        await app.Services.GetRequiredService<MonitorParts>().OpenAsync(cancellationToken);
        StateFeed feed = app.Services.GetRequiredService<StateFeed>();
        app.UseStrangers("cairn.certificates.CertificateService");
        shares.MayAsk = peer => Callers.Objection(peer, feed.State.Map, Access.Read, static (caps, _) => caps.MayReadMaps) is null;
        // CRUSH maps and statistics need large requests.
        shares.MayBeLarge = peer => Callers.Objection(peer, feed.State.Map, Access.Read | Access.Write) is null;
        app.Use(shares.ServeAsync);
        app.MapGrpcService<MonitorRpc>();
        app.MapGrpcService<CertificateIssuer>();
        await app.RunAsync(cancellationToken);
    }
}
