using System.CommandLine;
using Cairn.Admin;
using Cairn.Admin.Volumes;
using Cairn.Backups;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Metrics;
using Cairn.Metrics;
using Microsoft.Extensions.Hosting.Systemd;
using Microsoft.Extensions.Logging;

namespace Cairn.BackupService;

/// <summary>
/// The command line of <c>cairn-backup</c>, which runs a <see cref="BackupScheduler"/> and publishes its status.
/// </summary>
internal static class BackupCommandLine
{
    /// <summary>The monitors keep eight, of which the last counts the rest.</summary>
    private const int MaxProblems = 7;

    private static readonly Option<string> Conf = ServiceCommand.CreateConfOption();
    private static readonly Option<string> Tls = ServiceCommand.CreateTlsOption(BackupAdmin.Client);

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

    public static RootCommand Build() =>
        new RootCommand("Carry out the cluster's backup policies.") { Conf, Tls, Concurrency, Metrics }.RunsService(
            "cairn-backup",
            "Cairn.Backup",
            RunAsync
        );

    private static async Task RunAsync(
        ParseResult parsed,
        ILogger logger,
        TimeProvider time,
        CancellationToken stopping
    )
    {
        int concurrency = parsed.GetValue(Concurrency) is >= 1 and <= 32 and var given
            ? given
            : throw new FormatException("--concurrency must be between 1 and 32");
        HostPort? address = parsed.GetValue(Metrics) is { } text ? HostPort.Parse(text) : null;
        CairnClientOptions cluster = CairnClientOptions.FromFile(parsed.GetRequiredValue(Conf), BackupAdmin.Client) with
        {
            TlsDirectory = parsed.GetValue(Tls),
        };
        await using CairnClient client = await CairnClient.ConnectAsync(cluster, stopping);
        (IReadOnlyList<BackupStatus> status, long storedBytes) = ([], 0);
        BackupScheduler scheduler = new(client, await client.OpenPoolAsync(BackupCatalog.PoolName, stopping), time)
        {
            OnCompleted = r =>
            {
                Interlocked.Add(ref storedBytes, r.StoredBytes);
                logger.Completed(r.Backup.Volume, r.Backup.Id, r.ReadBytes, r.StoredBytes, r.IsFull, r.IsResumed);
            },
            OnFailed = (what, e) => logger.Deferred(what, e.Message),
        };
        Dictionary<string, Func<CancellationToken, Task<MetricsReply>>> pages = new()
        {
            ["/metrics"] = _ => Task.FromResult(MetricsReply.FromPages(CollectMetrics(status, storedBytes))),
        };
        new SystemdNotifier().Notify(ServiceState.Ready);
        logger.Started();

        // If either fails, the process must exit, so that it is restarted.
        Task running = scheduler.RunAsync(concurrency, ReportAsync, stopping);
        await await Task.WhenAny(
            running,
            new MetricsEndpoint(address?.Host ?? "", () => address, pages, time, logger).RunAsync(stopping)
        );
        await running;

        async Task ReportAsync(IReadOnlyList<BackupStatus> current)
        {
            string[] problems = [.. (status = current).Where(static s => s.IsLate || s.Error != "").Select(Describe)];

            // Only the client follows new keys, CAs and monitors, and records them. A new connection starts from those.
            await using CairnAdmin admin = new(cluster);
            await admin.Cluster.ReportProblemsAsync(
                problems.Length <= MaxProblems
                    ? problems
                    : [.. problems[..MaxProblems], $"and {problems.Length - MaxProblems} more"],
                stopping
            );
        }
    }

    private static string Describe(BackupStatus status) =>
        $"{status.Volume} (policy {status.Policy}) {(status.Error == "" ? "is late" : $"failed: {status.Error}")}"
        + (status.LastSuccess is { } last ? $"; its last backup is from {last.UtcDateTime:s}Z" : "");

    private static MetricPage CollectMetrics(IReadOnlyList<BackupStatus> all, long storedBytes)
    {
        MetricPage page = new();
        void AddGauge(string name, string help, Func<BackupStatus, double> get)
        {
            MetricFamily family = page.AddGauge($"cairn_backup_{name}", help);
            all.ToList()
                .ForEach(s => family.Add(get(s), ("volume", s.Volume), ("policy", s.Policy), ("target", s.Target)));
        }

        AddGauge("last_success_timestamp_seconds", "When the last backup started, or 0.", s =>
            s.LastSuccess?.ToUnixTimeSeconds() ?? 0
        );
        AddGauge("late", "1 if there has been no backup for two periods.", static s => s.IsLate ? 1 : 0);
        AddGauge("failed", "1 if the last attempt failed.", static s => s.Error == "" ? 0 : 1);
        page.AddCounter("cairn_backup_stored_bytes_total", "Bytes that this process has stored for completed backups.")
            .Add(storedBytes);
        ProcessMetrics.AddTo(page, $"backup.{Environment.MachineName}");
        return page;
    }
}
