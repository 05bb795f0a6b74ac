namespace Cairn.Buckets.Maintenance;

/// <summary>
/// One kind of maintenance for one bucket. It first surveys the bucket, which only reads, and then does the work if any
/// is due. Both proceed in slices of bounded size, so that buckets can take turns. Slices must not overlap.
/// </summary>
public interface IMaintenanceJob
{
    /// <summary>Whether the survey has found work.</summary>
    bool IsDue { get; }

    /// <summary>The work that the survey has found and that has not been done yet. Any thread can read it.</summary>
    MaintenanceBacklog Backlog { get; }

    /// <summary>Where another job can continue the work, as of the last slice that has succeeded.</summary>
    BucketPosition Position { get; }

    /// <returns>Whether the survey needs another slice.</returns>
    Task<bool> SurveySliceAsync(CancellationToken token);

    /// <returns>Whether the work needs another slice.</returns>
    Task<bool> RunSliceAsync(CancellationToken token);
}
