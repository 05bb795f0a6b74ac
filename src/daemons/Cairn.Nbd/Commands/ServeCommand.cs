using System.Net;
using System.Net.Sockets;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Services;
using Cairn.Maps.Stats;
using Cairn.Maps.Wire;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Commands;

/// <summary>Runs the NBD server until it is stopped.</summary>
internal static class ServeCommand
{
    /// <summary>The memory budget for requests and their replies, across all volumes.</summary>
    private const long BufferBytes = 256 << 20;

    /// <summary>
    /// Opens the listening sockets, serves clients until the process is stopped, and removes the sockets again.
    /// </summary>
    public static async Task RunAsync(DaemonHost host, HostedService service, NbdOptions options)
    {
        // Listen before contacting the cluster, so that clients can connect immediately and wait.
        (List<Socket> listening, IReadOnlyList<string> socketPaths) = await ListenAsync(options, host.Stopping);
        try
        {
            foreach (Socket socket in listening)
            {
                options.Tls.ValidateListener(
                    socket.LocalEndPoint ?? throw new InvalidOperationException("the listening socket has no address")
                );
            }

            // Report a missing key before anything waits for the cluster.
            CheckIdentity(options, listening, host.Logger);
            await ConnectAndServeAsync(host, service, options, listening);
        }
        finally
        {
            CloseListeners(listening, socketPaths);
        }
    }

    /// <summary>Closes the listening sockets, and removes the paths that were created for them.</summary>
    private static void CloseListeners(List<Socket> listening, IReadOnlyList<string> socketPaths)
    {
        foreach (Socket socket in listening)
        {
            socket.Dispose();
        }

        foreach (string path in socketPaths)
        {
            ListenerSocketFactory.RemoveIfStale(path); // The next server may already be listening there.
        }
    }

    /// <summary>
    /// Connects to the cluster, and serves NBD clients until the process is stopped. If attaching is allowed, it also
    /// runs the attach server, which provides volumes as block devices of this host.
    /// </summary>
    private static async Task ConnectAndServeAsync(
        DaemonHost host,
        HostedService service,
        NbdOptions options,
        List<Socket> listening
    )
    {
        ILogger logger = host.Logger;
        CancellationToken stopping = host.Stopping;
        RequestBudget budget = new(BufferBytes);
        TaskCompletionSource<DeviceVolumeProvider> volumeProvider = new(
            TaskCreationOptions.RunContinuationsAsynchronously
        );

        // The attach server starts before the cluster is connected, so that devices can be detached while the cluster
        // is down. Their users may be waiting for that.
        await using AttachServer? attachServer = options.AllowsAttach
            ? await StartAttachServerAsync(host, options, volumeProvider.Task, budget)
            : null;
        if (attachServer is not null)
        {
            // The attach server is useful even without the cluster. Notifying again below is harmless.
            host.NotifyReady();
        }

        // The attach server has to stay available through an outage, so with it, connecting never gives up.
        CairnClientOptions cluster = new(options.Config) { LoggerFactory = host.Loggers, Time = host.Time };
        bool retryForever = attachServer is not null;
        await using CairnClient client = await ConnectAsync(cluster, retryForever, logger, stopping);
        host.NotifyReady();

        string[] addresses = [.. listening.Select(static socket => $"{socket.LocalEndPoint}")];
        options.OnReady?.Invoke(addresses);
        service.Register(new ServiceDescription(ServiceKind.Nbd) { Addresses = addresses });

        ExportResolver resolver = new(client, options.Volumes, options.IsReadOnly, options.IsShared);
        GuestTable guests = new(client, static guest => ClientProcess.IsRunning(guest.Name), stopping);
        ExportManager exportManager = new(resolver, guests, logger)
        {
            WaitForDeviceAsync = volume => attachServer?.WhenResumedAsync(volume) ?? Task.CompletedTask,
        };

        // The devices have been waiting for volumeProvider, and can now open their volumes.
        if (attachServer is not null)
        {
            GuestId devices = EndpointId.IdentifyDevices(AttachServer.HostIdPath);
            volumeProvider.SetResult(new DeviceVolumeProvider(resolver, guests, devices));
        }

        NbdServer server = new(exportManager, budget, client.Identity, options.Tls, logger);
        await server.RunAsync(listening, stopping);

        if (attachServer is not null)
        {
            await attachServer.WhenStoppedAsync();
        }
    }

    /// <param name="volumeProvider">Completes once the cluster is connected.</param>
    private static Task<AttachServer> StartAttachServerAsync(
        DaemonHost host,
        NbdOptions options,
        Task<DeviceVolumeProvider> volumeProvider,
        RequestBudget budget
    ) => AttachServer.StartAsync(options.Driver, volumeProvider, budget, host.Time, host.Logger, host.Stopping);

    /// <summary>
    /// Loads this server's key, and warns about each TLS address that its certificate does not cover.
    /// </summary>
    private static void CheckIdentity(NbdOptions options, List<Socket> listening, ILogger logger)
    {
        using EntityIdentity identity = EntityIdentity.Load(options.Config.TlsDirectory, options.Config.Entity);
        string entity = $"{identity.Name}";
        foreach (IPEndPoint address in listening.Select(static s => s.LocalEndPoint).OfType<IPEndPoint>())
        {
            if (options.Tls.IsRequired(address) && !TlsPolicy.CanServe(identity.Certificate, entity, address.Address))
            {
                logger.CertificateLacksAddress($"{address}", entity, entity);
            }
        }
    }

    /// <summary>
    /// Collects the sockets that systemd has passed, and opens those on the command line. A server that has neither,
    /// and attaches no volumes, listens on the default Unix socket.
    /// </summary>
    /// <returns>The listening sockets, and the paths that were created for them.</returns>
    private static async Task<(List<Socket> Listening, IReadOnlyList<string> Paths)> ListenAsync(
        NbdOptions options,
        CancellationToken stopping
    )
    {
        List<Socket> listening = [.. ListenerSocketFactory.GetSystemdSockets()];

        IReadOnlyList<string> paths = options.Sockets;
        bool hasAddress = listening.Count > 0 || options.Sockets.Count > 0 || options.Addresses.Count > 0;
        bool needsDefaultSocket = !hasAddress && !options.AllowsAttach;
        if (needsDefaultSocket)
        {
            bool isRoot = Environment.IsPrivilegedProcess;
            paths = [ListenerSocketFactory.GetDefaultPath(isRoot, Environment.GetEnvironmentVariable)];
        }

        listening.AddRange(paths.Select(ListenerSocketFactory.ListenUnix));
        foreach (HostPort address in options.Addresses)
        {
            Socket socket = await ListenerSocketFactory.ListenTcpAsync(address, stopping);
            listening.Add(socket);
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
}
