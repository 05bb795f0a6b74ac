using Cairn.Backups;
using Cairn.Client;
using Cairn.Control;
using Cairn.Daemons.Metrics;
using Cairn.Metrics;

namespace Cairn.BackupService;

/// <summary>
/// Publishes the status of the backups as metrics, and reports late or failed backups to the monitors.
/// </summary>
internal sealed class BackupStatusPublisher(CairnClientOptions cluster)
{
    /// <summary>
    /// The monitors keep eight problems of a report. The eighth is used to count those that are left out.
    /// </summary>
    private const int MaxProblems = 7;

    private IReadOnlyList<BackupStatus> _statuses = [];
    private long _storedBytes;

    /// <summary>Counts the bytes that a completed backup has stored.</summary>
    public void AddStoredBytes(long bytes) => Interlocked.Add(ref _storedBytes, bytes);

    /// <summary>Keeps the statuses for the metrics, and reports the problems among them to the monitors.</summary>
    public async Task PublishAsync(IReadOnlyList<BackupStatus> statuses, CancellationToken stopping)
    {
        _statuses = statuses;

        string[] problems = [.. statuses.Where(static s => s.IsLate || s.Error != "").Select(DescribeProblem)];
        if (problems.Length > MaxProblems)
        {
            problems = [.. problems[..MaxProblems], $"and {problems.Length - MaxProblems} more"];
        }

        // Only the service's CairnClient follows new keys, CAs and monitors, and records them. Each report therefore
        // uses a new connection, which starts from what was recorded.
        await using ServiceClient monitors = new(cluster);
        await monitors.ReportProblemsAsync(problems, stopping);
    }

    /// <summary>
    /// Returns the metrics: three gauges for each backup status that was last published, and this process's totals.
    /// </summary>
    public MetricPage CollectMetrics()
    {
        IReadOnlyList<BackupStatus> statuses = _statuses;
        long storedBytes = _storedBytes;
        MetricPage page = new();

        MetricFamily lastSuccess = page.AddGauge(
            "cairn_backup_last_success_timestamp_seconds",
            "When the last backup started, or 0."
        );
        AddSamples(lastSuccess, statuses, static status => status.LastSuccess?.ToUnixTimeSeconds() ?? 0);

        MetricFamily late = page.AddGauge("cairn_backup_late", "1 if there has been no backup for two periods.");
        AddSamples(late, statuses, static status => status.IsLate ? 1 : 0);

        MetricFamily failed = page.AddGauge("cairn_backup_failed", "1 if the last attempt failed.");
        AddSamples(failed, statuses, static status => status.Error == "" ? 0 : 1);

        page.AddCounter("cairn_backup_stored_bytes_total", "Bytes that this process has stored for completed backups.")
            .Add(storedBytes);
        ProcessMetrics.AddTo(page, $"backup.{Environment.MachineName}");
        return page;
    }

    private static void AddSamples(
        MetricFamily family,
        IReadOnlyList<BackupStatus> statuses,
        Func<BackupStatus, double> getValue
    )
    {
        foreach (BackupStatus status in statuses)
        {
            family.Add(
                getValue(status),
                ("volume", status.Volume),
                ("policy", status.Policy),
                ("target", status.Target)
            );
        }
    }

    private static string DescribeProblem(BackupStatus status)
    {
        string problem = status.Error == "" ? "is late" : $"failed: {status.Error}";
        string description = $"{status.Volume} (policy {status.Policy}) {problem}";
        if (status.LastSuccess is null)
        {
            return description;
        }

        return $"{description}; its last backup is from {status.LastSuccess.Value.UtcDateTime:s}Z";
    }
}
