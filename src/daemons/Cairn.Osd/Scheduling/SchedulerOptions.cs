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
    public IReadOnlyDictionary<WorkClass, QosParameters> GetPerShardShares(int shards)
    {
        var perShard = new Dictionary<WorkClass, QosParameters>();
        foreach ((WorkClass workClass, QosParameters share) in Shares)
        {
            perShard.Add(workClass, new QosParameters(share.Reservation / shards, share.Weight, share.Limit / shards));
        }

        return perShard;
    }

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
                [WorkClass.Client] = ReadShare(config, "client", iops),
                [WorkClass.Recovery] = ReadShare(config, "background_recovery", iops),
                [WorkClass.Scrub] = ReadShare(config, "background_best_effort", iops),
            },
        };
    }

    /// <summary>Reads the options of one class. Its reservation and limit are fractions of the disk's IOPS.</summary>
    private static QosParameters ReadShare(CairnConfig config, string className, double iops)
    {
        double reservation = iops * config.GetRatio($"osd_mclock_scheduler_{className}_res");
        double weight = config.GetInt64($"osd_mclock_scheduler_{className}_wgt");
        double limit = iops * config.GetRatio($"osd_mclock_scheduler_{className}_lim");
        return new QosParameters(reservation, weight, limit);
    }
}
