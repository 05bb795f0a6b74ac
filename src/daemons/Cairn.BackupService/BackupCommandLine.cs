using System.CommandLine;
using Cairn.Backups;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Control;
using Cairn.Daemons;
using Cairn.Daemons.Metrics;
using Cairn.Maps.Auth;
using Microsoft.Extensions.Hosting.Systemd;
using Microsoft.Extensions.Logging;

namespace Cairn.BackupService;

/// <summary>
/// The command line of <c>cairn-backup</c>, which runs a <see cref="BackupScheduler"/> and publishes its status.
/// </summary>
internal static class BackupCommandLine
{
    private const int MaxConcurrency = 32;

    private static readonly Option<string> Conf = ServiceCommand.CreateConfOption();
    private static readonly Option<string> Tls = ServiceCommand.CreateTlsOption(ClientCaps.BackupService);

    private static readonly Option<int> Concurrency = new("--concurrency")
    {
        Description = "Backups in progress for each target, 1 to 32.",
        DefaultValueFactory = static _ => 2,
    };

    private static readonly Option<string> Metrics = new("--metrics")
    {
        Description = "Serve Prometheus metrics there.",
        HelpName = "ADDRESS:PORT",
    };

    public static RootCommand Build()
    {
        RootCommand root = new("Carry out the cluster's backup policies.") { Conf, Tls, Concurrency, Metrics };
        return root.RunsService("cairn-backup", "Cairn.Backup", RunAsync);
    }

    /// <summary>
    /// Connects to the cluster, and runs the scheduler and the metrics endpoint until the service is stopped.
    /// </summary>
    private static async Task RunAsync(
        ParseResult parsed,
        ILogger logger,
        TimeProvider time,
        CancellationToken stopping
    )
    {
        int concurrency = ParseConcurrency(parsed);

        string? metricsText = parsed.GetValue(Metrics);
        HostPort? metricsAddress = metricsText is null ? null : HostPort.Parse(metricsText);
        CairnClientOptions cluster = LoadClientOptions(parsed);

        await using CairnClient client = await CairnClient.ConnectAsync(cluster, stopping);
        PoolContext catalogPool = await client.OpenPoolAsync(BackupCatalog.PoolName, stopping);
        BackupStatusPublisher publisher = new(cluster);
        ServiceKeyring keyring = new(ServiceKeyOwner.Backup, () => new ServiceClient(cluster), time);
        BackupScheduler scheduler = CreateScheduler(client, catalogPool, keyring, publisher, time, logger);
        var metricsRoutes = CreateMetricsRoutes(publisher);

        new SystemdNotifier().Notify(ServiceState.Ready);
        logger.Started();

        Task scheduling = scheduler.RunAsync(concurrency, status => publisher.PublishAsync(status, stopping), stopping);
        MetricsEndpoint endpoint = new(metricsAddress?.Host ?? "", () => metricsAddress, metricsRoutes, time, logger);
        Task servingMetrics = endpoint.RunAsync(stopping);

        // If the scheduler or the metrics endpoint fails, the process must exit, so that it is restarted.
        Task firstToEnd = await Task.WhenAny(scheduling, servingMetrics);
        await firstToEnd;

        // If the endpoint ended first without an exception, the scheduler is still running.
        await scheduling;
    }

    private static CairnClientOptions LoadClientOptions(ParseResult parsed)
    {
        string configPath = parsed.GetRequiredValue(Conf);
        CairnClientOptions options = CairnClientOptions.FromFile(configPath, ClientCaps.BackupService);
        return options with { TlsDirectory = parsed.GetValue(Tls) };
    }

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

    /// <summary>Returns the paths that the metrics endpoint serves, each with its handler.</summary>
    private static Dictionary<string, Func<CancellationToken, Task<MetricsReply>>> CreateMetricsRoutes(
        BackupStatusPublisher publisher
    )
    {
        return new() { ["/metrics"] = _ => Task.FromResult(MetricsReply.FromPages(publisher.CollectMetrics())) };
    }

    /// <summary>
    /// Creates a scheduler that logs the outcome of each backup, and counts the bytes that it stored.
    /// </summary>
    private static BackupScheduler CreateScheduler(
        CairnClient client,
        PoolContext catalogPool,
        ServiceKeyring keyring,
        BackupStatusPublisher publisher,
        TimeProvider time,
        ILogger logger
    )
    {
        return new BackupScheduler(client, catalogPool, keyring, time)
        {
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
        };
    }
}
