using Cairn.Buckets.Maintenance;
using Cairn.Maps.Commands;

namespace Cairn.S3.Maintenance;

/// <summary>
/// One kind of maintenance for a fixed share of the buckets. Its operations all have the same key, so the monitors let
/// one gateway at a time work on it.
/// </summary>
/// <param name="Index">From 0 to <see cref="Count"/> - 1.</param>
internal sealed record MaintenancePartition(MaintenanceKind Kind, int Index)
{
    /// <summary>The number of partitions of each kind. Each one that has work costs entries in the Raft log.</summary>
    public const int Count = 4;

    public static IReadOnlyList<MaintenancePartition> All { get; } =
    [.. ListOf(MaintenanceKind.Garbage), .. ListOf(MaintenanceKind.Lifecycle)];

    /// <summary>The key of its operations, and the name of its backlog.</summary>
    public string Key => Kind == MaintenanceKind.Garbage ? $"garbage/{Index}" : $"lifecycle/{Index}";

    public OperationRequest Request
    {
        get
        {
            string work = Kind == MaintenanceKind.Garbage ? "garbage collection" : "lifecycle";
            return new OperationRequest
            {
                Kind = OperationKind.S3Maintenance,
                Key = Key,
                Summary = $"{work}, partition {Index + 1} of {Count}",
                Successor = OperationSuccessor.Service,
                Expendable = true,
            };
        }
    }

    /// <summary>Returns the partition of a bucket. Its ID is random, so a user cannot choose the partition.</summary>
    public static MaintenancePartition Of(MaintenanceKind kind, BucketRecord bucket) =>
        new(kind, bucket.Id.Sum(static digit => digit) % Count);

    /// <summary>Whether the partition works on a bucket. An orphan needs only garbage collection.</summary>
    public bool Contains(MaintainedBucket bucket) =>
        Of(Kind, bucket.Record) == this && (Kind == MaintenanceKind.Garbage || !bucket.IsRemoved);

    public IMaintenanceJob CreateJob(
        MaintenanceSettings settings,
        BucketMaintenance maintenance,
        MaintainedBucket bucket,
        BucketPosition? start
    )
    {
        if (Kind == MaintenanceKind.Garbage)
        {
            return new GarbageJob(maintenance, bucket, start, settings.Store.NowMs);
        }

        return new LifecycleJob(settings, maintenance, bucket, start);
    }

    private static IEnumerable<MaintenancePartition> ListOf(MaintenanceKind kind) =>
        Enumerable.Range(0, Count).Select(index => new MaintenancePartition(kind, index));
}
