using Cairn.Buckets.Maintenance;

namespace Cairn.S3.Maintenance;

/// <summary>
/// Finds out whether a partition needs an operation, so that an idle cluster adds nothing to the Raft log. It only reads.
/// </summary>
internal sealed class PartitionProbe(MaintenanceSettings settings, MaintenancePartition partition, SliceQueue queue)
{
    /// <summary>A survey that takes longer is left to an operation, in which no bucket waits for another.</summary>
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(5);

    /// <returns>The partition's backlog, or null if any bucket has work or could not be surveyed in time.</returns>
    public async Task<MaintenanceBacklog?> SurveyIfIdleAsync(CancellationToken stopping)
    {
        BucketMaintenance maintenance = new(settings.Store);
        List<IMaintenanceJob> jobs = await maintenance
            .ListAsync(settings.Store.NowMs, stopping)
            .Where(partition.Contains)
            .Select(bucket => partition.CreateJob(settings, maintenance, bucket, start: null))
            .ToListAsync(stopping);

        using CancellationTokenSource limit = new(Limit, settings.Time);
        using var abandoned = CancellationTokenSource.CreateLinkedTokenSource(stopping, limit.Token);
        bool[] areIdle = await Task.WhenAll(jobs.Select(job => IsIdleAsync(job, abandoned)));
        stopping.ThrowIfCancellationRequested();

        return areIdle.Contains(false) ? null : BacklogReporter.Sum(jobs.Select(static job => job.Backlog));
    }

    /// <summary>Surveys one bucket. Unless it is idle, the surveys of the others are abandoned.</summary>
    private async Task<bool> IsIdleAsync(IMaintenanceJob job, CancellationTokenSource abandoned)
    {
        // The operation repeats a survey that has failed, and reports the failure.
        Task survey = queue.RunAsync(job.SurveySliceAsync, abandoned.Token);
        await survey.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (survey.IsCompletedSuccessfully && !job.IsDue)
        {
            return true;
        }

        await abandoned.CancelAsync();
        return false;
    }
}
