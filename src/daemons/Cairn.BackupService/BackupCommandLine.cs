using System.CommandLine;
using Cairn.Backups;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Control;
using Cairn.Daemons;
using Cairn.Daemons.Services;
using Cairn.Maps.Auth;
using Cairn.Maps.Stats;
using Microsoft.Extensions.Logging;

namespace Cairn.BackupService;

/// <summary>
/// The command line of <c>cairn-backup</c>, which runs a <see cref="BackupScheduler"/> and publishes its status.
/// </summary>
internal static class BackupCommandLine
{
    private const int MaxConcurrency = 32;

    private static readonly DaemonDescription Daemon = new("cairn-backup", "Cairn.Backup")
    {
        IsService = true,
        StopTimeout = TimeSpan.FromSeconds(10),
        GetErrorCode = static e => AdminException.From(e).Reason,
    };

    private static readonly Option<int> Concurrency = new("--concurrency")
    {
        Description = "Backups in progress for each target, 1 to 32.",
        DefaultValueFactory = static _ => 2,
    };

    private static readonly Option<string> HookDirectory = new("--hook-dir")
    {
        Description = "Directory with the programs that policies can name as hooks.",
        DefaultValueFactory = static _ => BackupScheduler.DefaultHookDirectory,
    };

    public static RootCommand Build()
    {
        RootCommand root = new("Carry out the cluster's backup policies.")
        {
            Daemon.Options.Conf,
            Daemon.Options.TlsDirectory,
            Concurrency,
            HookDirectory,
            Daemon.Options.Metrics,
            Daemon.Options.StateDirectory,
        };
        Daemon.RunsDaemon(root, RunAsync);
        root.HelpName = Daemon.Program;
        return root;
    }

    /// <summary>Connects to the cluster, and runs the scheduler until the service is stopped.</summary>
    private static async Task RunAsync(DaemonHost host)
    {
        TimeProvider time = host.Time;
        ILogger logger = host.Logger;
        CancellationToken stopping = host.Stopping;
        int concurrency = ParseConcurrency(host.Arguments);

        HostedService service = host.StartService(ClientCaps.BackupService);
        CairnClientOptions cluster = CreateClientOptions(service.Config);

        await using CairnClient client = await CairnClient.ConnectAsync(cluster, stopping);
        PoolContext catalogPool = await client.OpenPoolAsync(BackupCatalog.PoolName, stopping);
        BackupStatusPublisher publisher = new(time);
        ServiceKeyring keyring = new(ServiceKeyOwner.Backup, () => new ServiceClient(cluster), time);
        BackupScheduler scheduler = CreateScheduler(client, catalogPool, keyring, publisher, host);

        host.NotifyReady();
        logger.Started();
        service.Register(
            new ServiceDescription(ServiceKind.Backup)
            {
                GetProblems = publisher.ListProblems,
                CollectMetrics = publisher.CollectMetrics,
            }
        );

        await scheduler.RunAsync(concurrency, publisher.PublishAsync, stopping);
    }

    private static CairnClientOptions CreateClientOptions(CairnConfig config) =>
        CairnClientOptions.FromFile(config.Path!, ClientCaps.BackupService) with
        {
            TlsDirectory = config.TlsDirectory,
        };

    /// <summary>Returns the value of --concurrency, or throws if it is out of range.</summary>
    private static int ParseConcurrency(ParseResult parsed)
    {
        int concurrency = parsed.GetValue(Concurrency);
        if (concurrency is < 1 or > MaxConcurrency)
        {
            throw new FormatException($"--concurrency must be between 1 and {MaxConcurrency}");
        }

        return concurrency;
    }

    /// <summary>
    /// Creates a scheduler that logs the outcome of each backup, and counts the bytes that it stored.
    /// </summary>
    private static BackupScheduler CreateScheduler(
        CairnClient client,
        PoolContext catalogPool,
        ServiceKeyring keyring,
        BackupStatusPublisher publisher,
        DaemonHost host
    )
    {
        ILogger logger = host.Logger;
        return new BackupScheduler(client, catalogPool, keyring, host.Time)
        {
            HookDirectory = Path.GetFullPath(host.Arguments.GetRequiredValue(HookDirectory)),
            OnCompleted = result =>
            {
                publisher.AddStoredBytes(result.StoredBytes);
                logger.Completed(
                    result.Backup.Volume,
                    result.Backup.Id,
                    result.ReadBytes,
                    result.StoredBytes,
                    result.IsFull,
                    result.IsResumed
                );
            },
            OnFailed = logger.JobFailed,
            OnOperationFailed = logger.OperationFailed,
        };
    }
}
