using Cairn.Backups;
using Cairn.Metrics;

namespace Cairn.BackupService;

/// <summary>
/// Publishes the status of the backups as metrics, and late or failed backups as problems of the service.
/// </summary>
internal sealed class BackupStatusPublisher(TimeProvider time)
{
    /// <summary>
    /// The monitors keep eight problems of a report. The eighth is used to count those that are left out.
    /// </summary>
    private const int MaxProblems = 7;

    /// <summary>The scheduler publishes at least every 20 seconds while the cluster is available.</summary>
    private static readonly TimeSpan StallTimeout = TimeSpan.FromMinutes(1);

    private IReadOnlyList<BackupStatus> _statuses = [];
    private volatile string[] _problems = [];
    private long _publishedAt = time.GetTimestamp();
    private long _storedBytes;

    /// <summary>Counts the bytes that a completed backup has stored.</summary>
    public void AddStoredBytes(long bytes) => Interlocked.Add(ref _storedBytes, bytes);

    /// <summary>Keeps the statuses for the metrics, and the problems among them for the monitors.</summary>
    public Task PublishAsync(IReadOnlyList<BackupStatus> statuses)
    {
        _statuses = statuses;

        string[] problems = [.. statuses.Where(static status => status.NeedsAttention).Select(DescribeProblem)];
        if (problems.Length > MaxProblems)
        {
            problems = [.. problems[..MaxProblems], $"and {problems.Length - MaxProblems} more"];
        }

        _problems = problems;
        Volatile.Write(ref _publishedAt, time.GetTimestamp());
        return Task.CompletedTask;
    }

    /// <summary>Returns the late and failed backups, or the fact that their status is not known anymore.</summary>
    public IEnumerable<string> ListProblems()
    {
        if (time.GetElapsedTime(Volatile.Read(ref _publishedAt)) > StallTimeout)
        {
            return
            [
                $"the service on {Environment.MachineName} has not been able to evaluate the policies for over a "
                    + $"minute; check that the pool {BackupCatalog.PoolName} is available, and read the service's log",
            ];
        }

        return _problems;
    }

    /// <summary>
    /// Returns the metrics: gauges for each backup status that was last published, and this process's totals.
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

        MetricFamily verified = page.AddGauge(
            "cairn_backup_last_verified_timestamp_seconds",
            "The time of the newest restore point that has been read back, or 0."
        );
        AddSamples(verified, statuses, static status => status.LastVerified?.ToUnixTimeSeconds() ?? 0);

        MetricFamily damaged = page.AddGauge(
            "cairn_backup_damaged",
            "1 if some backups cannot be restored completely."
        );
        AddSamples(damaged, statuses, static status => status.Damage == "" ? 0 : 1);

        MetricFamily unprotected = page.AddGauge("cairn_backup_unprotected", "1 if the policy does not back it up.");
        AddSamples(unprotected, statuses, static status => status.Gap == "" ? 0 : 1);

        page.AddCounter("cairn_backup_stored_bytes_total", "Bytes that this process has stored for completed backups.")
            .Add(storedBytes);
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
        string problem = status.State == ProtectionState.Failed ? status.Summary : $"is {status.Summary}";
        string origin = status.Policy == "" ? $"target {status.Target}" : $"policy {status.Policy}";
        string description = $"{status.Volume} ({origin}) {problem}";
        if (status.LastSuccess is null)
        {
            return description;
        }

        return $"{description}; its last backup is from {status.LastSuccess.Value.UtcDateTime:s}Z";
    }
}
