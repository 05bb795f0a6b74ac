using System.Net;
using System.Net.Sockets;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Cairn.Security;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting.Systemd;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Console;

namespace Cairn.Nbd.Commands;

/// <summary>Runs the NBD server until it is stopped.</summary>
internal static class ServeCommand
{
    /// <summary>The memory budget for requests and their replies, across all volumes.</summary>
    private const long BufferBytes = 256 << 20;

    public static async Task RunAsync(NbdOptions options, CancellationToken stopping)
    {
        string? reclaimWarning = options.AllowsAttach ? ReclaimDeadlockGuard.Enable() : null;
        TimeProvider time = TimeProvider.System;
        using ILoggerFactory logging = LoggerFactory.Create(AddLogging);
        ILogger logger = logging.CreateLogger("Cairn.Nbd");
        if (reclaimWarning is not null)
        {
            logger.ReclaimProtectionUnavailable(reclaimWarning);
        }

        // Listen before contacting the cluster, so that clients can connect immediately and wait.
        (List<Socket> listening, IReadOnlyList<string> paths) = await ListenAsync(options, stopping);
        string endpointId = ListenerSocketFactory.GetEndpointId(listening, $"{options.Config.Entity}");
        try
        {
            listening.ForEach(socket => options.Tls.ValidateListener(socket.LocalEndPoint!));
            // Report a missing key before anything waits for the cluster.
            CheckIdentity(options, listening, logger);
            SystemdNotifier systemd = new();
            RequestBudget budget = new(BufferBytes);
            LocalWriterRegistry writers = new();
            TaskCompletionSource<IDeviceVolumeProvider> connected = new(
                TaskCreationOptions.RunContinuationsAsynchronously
            );
            // Start this before connecting, so that devices can be detached while the cluster is down. Their users may
            // be waiting for that.
            await using AttachServer? attachServer = options.AllowsAttach
                ? await AttachServer.StartAsync(options.Driver, connected.Task, budget, writers, time, logger, stopping)
                : null;
            if (attachServer is not null)
            {
                systemd.Notify(ServiceState.Ready);
            }

            CairnClientOptions cluster = new(options.Config) { LoggerFactory = logging, Time = time };
            await using CairnClient client = await ConnectAsync(
                cluster,
                retryForever: attachServer is not null,
                logger,
                stopping
            );
            systemd.Notify(ServiceState.Ready);
            options.OnReady?.Invoke(listening.Select(static socket => $"{socket.LocalEndPoint}"));
            ExportManager exportManager = new(
                client,
                options.Volumes,
                options.IsReadOnly,
                options.IsShared,
                endpointId,
                writers,
                logger
            );
            if (attachServer is not null)
            {
                LocalClientIdSet ids = LocalClientIdSet.Register(AttachServer.ProcessesPath, client.Id);
                connected.SetResult(new DeviceVolumeProvider(exportManager, ids));
            }

            NbdServer server = new(exportManager, budget, client.Identity, options.Tls, logger);
            await server.RunAsync(listening, stopping);
            systemd.Notify(ServiceState.Stopping);
            await (attachServer?.WhenStoppedAsync() ?? Task.CompletedTask);
        }
        finally
        {
            listening.ForEach(static socket => socket.Dispose());
            foreach (string path in paths)
            {
                ListenerSocketFactory.RemoveIfStale(path); // The next server may already be listening there.
            }
        }
    }

    private static void CheckIdentity(NbdOptions options, List<Socket> listening, ILogger logger)
    {
        using EntityIdentity identity = EntityIdentity.Load(options.Config.TlsDirectory, options.Config.Entity);
        foreach (IPEndPoint address in listening.Select(static s => s.LocalEndPoint).OfType<IPEndPoint>())
        {
            if (
                options.Tls.IsRequired(address)
                && !TlsPolicy.CanServe(identity.Certificate, $"{identity.Name}", address.Address)
            )
            {
                logger.CertificateLacksAddress($"{address}", $"{identity.Name}", $"{identity.Name}");
            }
        }
    }

    /// <returns>The listening sockets, and the paths that were created for them.</returns>
    private static async Task<(List<Socket> Listening, IReadOnlyList<string> Paths)> ListenAsync(
        NbdOptions options,
        CancellationToken stopping
    )
    {
        List<Socket> listening = [.. ListenerSocketFactory.GetSystemdSockets()];
        IReadOnlyList<string> paths =
            options.AllowsAttach || options.Sockets.Count + options.Addresses.Count + listening.Count > 0
                ? options.Sockets
                :
                [
                    ListenerSocketFactory.GetDefaultPath(
                        Environment.IsPrivilegedProcess,
                        Environment.GetEnvironmentVariable
                    ),
                ];
        listening.AddRange(paths.Select(ListenerSocketFactory.ListenUnix));
        foreach (HostPort address in options.Addresses)
        {
            listening.Add(await ListenerSocketFactory.ListenTcpAsync(address, stopping));
        }

        return (listening, paths);
    }

    /// <param name="retryForever">Whether to keep retrying through an outage, however long it lasts.</param>
    private static async Task<CairnClient> ConnectAsync(
        CairnClientOptions options,
        bool retryForever,
        ILogger logger,
        CancellationToken stopping
    )
    {
        while (true)
        {
            try
            {
                return await CairnClient.ConnectAsync(options, stopping);
            }
            catch (CairnException e) when (retryForever && e.Status == CairnStatus.Unreachable)
            {
                logger.WaitingForCluster(e.Message);
            }
        }
    }

    private static void AddLogging(ILoggingBuilder logging)
    {
        logging.SetMinimumLevel(LogLevel.Information);
        logging.AddSystemdConsole(static options => options.TimestampFormat = "yyyy-MM-ddTHH:mm:ss.fff ");
        logging.Services.Configure<ConsoleLoggerOptions>(static options =>
            options.LogToStandardErrorThreshold = LogLevel.Trace
        );
    }
}
