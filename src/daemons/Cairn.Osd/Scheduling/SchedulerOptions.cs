using Cairn.Configuration;

namespace Cairn.Osd.Scheduling;

/// <summary>
/// Options for sharing an OSD's disk. Costs are measured in small operations; a larger operation counts as several.
/// </summary>
internal sealed record SchedulerOptions
{
    /// <summary>The number of bytes that cost as much as one small operation.</summary>
    public required double BytesPerIo { get; init; }

    /// <summary>The maximum number of store operations in flight per shard. Further operations are queued.</summary>
    public required int MaxDepth { get; init; }

    /// <summary>The shares of the entire OSD, in cost units per second.</summary>
    public required IReadOnlyDictionary<WorkClass, QosParameters> Shares { get; init; }

    /// <summary>See <see cref="RecoveryThrottle.TargetUs"/>.</summary>
    public long LatencyTargetUs { get; init; }

    /// <summary>
    /// How long clients are considered busy after an operation. This must bridge the pauses of a client that waits for
    /// each reply.
    /// </summary>
    public long ClientIdleTimeoutUs { get; init; } = 250_000;

    public double GetCost(long bytes) => 1 + (bytes / BytesPerIo);

    /// <summary>Creates the scheduler of one shard, with its portion of the shares.</summary>
    public WorkScheduler<T> CreateScheduler<T>(int shards) => new(GetPerShardShares(shards), ClientIdleTimeoutUs);

    /// <summary>Returns one shard's portion of <see cref="Shares"/>.</summary>
    public IReadOnlyDictionary<WorkClass, QosParameters> GetPerShardShares(int shards) =>
        Shares.ToDictionary(
            static s => s.Key,
            s => new QosParameters(s.Value.Reservation / shards, s.Value.Weight, s.Value.Limit / shards)
        );

    public static SchedulerOptions From(CairnConfig config)
    {
        double iops = config.GetInt64("osd_mclock_max_capacity_iops");
        return new SchedulerOptions
        {
            BytesPerIo = config.GetBytes("osd_mclock_max_sequential_bandwidth") / iops,
            MaxDepth = config.GetInt("osd_op_queue_depth"),
            LatencyTargetUs = (long)config.GetDuration("osd_recovery_latency_target").TotalMicroseconds,
            Shares = new Dictionary<WorkClass, QosParameters>
            {
                [WorkClass.Client] = ReadShare("client"),
                [WorkClass.Recovery] = ReadShare("background_recovery"),
                [WorkClass.Scrub] = ReadShare("background_best_effort"),
            },
        };

        QosParameters ReadShare(string name) =>
            new(
                iops * config.GetRatio($"osd_mclock_scheduler_{name}_res"),
                config.GetInt64($"osd_mclock_scheduler_{name}_wgt"),
                iops * config.GetRatio($"osd_mclock_scheduler_{name}_lim")
            );
    }
}
