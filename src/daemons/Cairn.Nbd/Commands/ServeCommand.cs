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

/// <summary>Serves until told to stop.</summary>
internal static class ServeCommand
{
    /// <summary>The memory budget for requests and their answers, over all volumes.</summary>
    private const long BufferBytes = 256 << 20;

    private static readonly HostPort s_usualAddress = new("127.0.0.1", 10809);

    public static async Task RunAsync(NbdOptions options, CancellationToken stopping)
    {
        string? danger = options.AttachesToHost ? ReclaimSafety.Ensure() : null;
        TimeProvider time = TimeProvider.System;
        using ILoggerFactory logging = LoggerFactory.Create(AddLogging);
        ILogger logger = logging.CreateLogger("Cairn.Nbd");
        if (danger is not null)
        {
            logger.MayWaitForItself(danger);
        }

        // Listen before contacting the cluster, so that clients can connect at once and wait.
        List<Socket> listening = [.. Listening.Inherited()];
        listening.AddRange(options.Sockets.Select(Listening.AtPath));
        bool isToldWhere = options.AttachesToHost || options.Addresses.Count + listening.Count > 0;
        foreach (HostPort address in isToldWhere ? options.Addresses : [s_usualAddress])
        {
            listening.Add(await Listening.AtAddressAsync(address, stopping));
        }

        string place = Listening.PlaceOf(listening);
        try
        {
            // Report a missing key before anything waits for the cluster.
            EntityIdentity.Load(options.Config.TlsDirectory, options.Config.Entity).Dispose();
            SystemdNotifier systemd = new();
            RequestBudget budget = new(BufferBytes);
            LocalWriters writers = new();
            TaskCompletionSource<IHostCluster> connected = new(TaskCreationOptions.RunContinuationsAsynchronously);
            // This starts before connecting, so that disks can be detached while the cluster is down. Their users may be waiting for that.
            await using DiskHost? disks = options.AttachesToHost
                ? await DiskHost.StartAsync(connected.Task, budget, writers, time, logger, stopping)
                : null;
            if (disks is not null)
            {
                systemd.Notify(ServiceState.Ready);
            }

            CairnClientOptions cluster = new(options.Config) { LoggerFactory = logging, Time = time };
            await using CairnClient client = await ConnectAsync(cluster, isPatient: disks is not null, logger, stopping);
            systemd.Notify(ServiceState.Ready);
            Exports exports = new(client, options.Volumes, options.IsReadOnly, options.IsShared, place, writers, logger);
            if (disks is not null)
            {
                connected.SetResult(new HostCluster(exports, OwnProcesses.Enter(DiskHost.ProcessesPath, client.Id)));
            }

            NbdServer server = new(exports, budget, client.Identity, options.NeedsTlsEverywhere, logger);
            await server.RunAsync(listening, stopping);
            systemd.Notify(ServiceState.Stopping);
            await (disks?.WhenStoppedAsync() ?? Task.CompletedTask);
        }
        finally
        {
            foreach (string path in options.Sockets)
            {
                File.Delete(path);
            }
        }
    }

    /// <param name="isPatient">Keep retrying through an outage, however long it lasts.</param>
    private static async Task<CairnClient> ConnectAsync(
        CairnClientOptions options, bool isPatient, ILogger logger, CancellationToken stopping)
    {
        while (true)
        {
            try
            {
                return await CairnClient.ConnectAsync(options, stopping);
            }
            catch (CairnException e) when (isPatient && e.Status == CairnStatus.Unreachable)
            {
                logger.WaitsForCluster(e.Message);
            }
        }
    }

    private static void AddLogging(ILoggingBuilder logging)
    {
        logging.SetMinimumLevel(LogLevel.Information);
        logging.AddSystemdConsole(static options => options.TimestampFormat = "yyyy-MM-ddTHH:mm:ss.fff ");
        logging.Services.Configure<ConsoleLoggerOptions>(static options => options.LogToStandardErrorThreshold = LogLevel.Trace);
    }
}
