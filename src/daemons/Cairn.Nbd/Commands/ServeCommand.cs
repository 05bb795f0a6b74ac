using System.Net;
using System.Net.Sockets;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Services;
using Cairn.Linux;
using Cairn.Maps.Stats;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Helper;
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
    public static async Task RunAsync(DaemonHost host, NbdOptions options)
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
            await DropPrivilegesAndServeAsync(host, options, listening);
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

    /// <summary>Does everything else that needs root, drops the privileges if there is a user, and serves clients.</summary>
    private static async Task DropPrivilegesAndServeAsync(DaemonHost host, NbdOptions options, List<Socket> sockets)
    {
        Listener[] listening = [.. sockets.Select(static socket => new Listener(socket))];
        using HostClaim? claim = options.AllowsAttach ? await HostClaim.AcquireAsync(host.Time, host.Stopping) : null;

        CairnConfig config = options.Config;
        HelperClient? helper = null;
        if (options.User is not null)
        {
            config = await PrivilegeSeparation.DropAsync(host, options, options.User, claim);
            helper = new(RunDirectory.HelperSocketPath, options.Driver, host.Time, host.Logger, host.Stopping);
        }

        if (claim is not null)
        {
            ReclaimDeadlockGuard.LockMemory(host.Logger);
        }

        await ConnectAndServeAsync(host, options with { Config = config }, listening, claim, helper);
    }

    /// <summary>
    /// Connects to the cluster, and serves NBD clients until the process is stopped. If attaching is allowed, it also
    /// runs the attach server, which provides volumes as block devices of this host.
    /// </summary>
    /// <param name="claim">The claim on this host's devices, or null if attaching is not allowed.</param>
    /// <param name="helper">The way to the kernel's devices, or null if the server has kept its privileges.</param>
    private static async Task ConnectAndServeAsync(
        DaemonHost host,
        NbdOptions options,
        Listener[] listening,
        HostClaim? claim,
        HelperClient? helper
    )
    {
        HostedService service = host.StartService(options.Config);
        ILogger logger = host.Logger;
        CancellationToken stopping = host.Stopping;
        RequestBudget budget = new(BufferBytes);
        TaskCompletionSource<DeviceVolumeProvider> volumeProvider = new(
            TaskCreationOptions.RunContinuationsAsynchronously
        );

        // The attach server starts before the cluster is connected, so that devices can be detached while the cluster
        // is down. Their users may be waiting for that.
        await using AttachServer? attachServer = claim is null
            ? null
            : await AttachServer.StartAsync(
                host,
                claim,
                GetDeviceHost(host, options, helper),
                volumeProvider.Task,
                budget
            );
        if (attachServer is not null)
        {
            // The attach server is useful even without the cluster. Notifying again below is harmless.
            host.NotifyReady();
        }

        // The attach server has to stay available through an outage, so with it, connecting never gives up.
        CairnClientOptions cluster = new(options.Config)
        {
            LoggerFactory = host.Loggers,
            Time = host.Time,
            UsesAllCores = true,
        };
        bool retryForever = attachServer is not null;
        await using CairnClient client = await ConnectAsync(cluster, retryForever, logger, stopping);
        host.NotifyReady();

        string[] addresses = [.. listening.Select(static listener => $"{listener.Socket.LocalEndPoint}")];
        options.OnReady?.Invoke(addresses);
        service.Register(
            new ServiceDescription(ServiceKind.Nbd)
            {
                Addresses = addresses,
                GetProblems = () => helper?.GetProblems() ?? [],
            }
        );

        ExportResolver resolver = new(client, options.Volumes, options.IsReadOnly, options.IsShared);
        GuestTable guests = new(client, static guest => ClientProcess.IsRunning(guest.Name), stopping);
        ExportManager exportManager = new(resolver, guests, logger)
        {
            WaitForDeviceAsync = volume => attachServer?.WhenResumedAsync(volume) ?? Task.CompletedTask,
        };

        // The devices have been waiting for volumeProvider, and can now open their volumes.
        if (claim is not null)
        {
            volumeProvider.SetResult(new DeviceVolumeProvider(resolver, guests, claim.Guest));
        }

        if (Libc.geteuid() == 0)
        {
            logger.RunningAsRoot();
        }

        NbdServer server = new(exportManager, budget, client.Identity, options.Tls, logger);
        await server.RunAsync(listening, stopping);

        if (attachServer is not null)
        {
            await attachServer.WhenStoppedAsync();
        }
    }

    private static DeviceHost GetDeviceHost(DaemonHost host, NbdOptions options, HelperClient? helper) =>
        helper?.AsHost() ?? DeviceHost.CreateLocal(options.Driver, host.Time, host.Logger);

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
