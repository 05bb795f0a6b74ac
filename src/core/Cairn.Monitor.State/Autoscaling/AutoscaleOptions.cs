namespace Cairn.Monitor.State.Autoscaling;

/// <summary>The options that control the autoscaler's target PG counts and how fast it approaches them.</summary>
public sealed record AutoscaleOptions
{
    /// <summary><c>mon_target_pg_per_osd</c>: the target number of PG replicas per OSD, across all pools.</summary>
    public uint TargetPgsPerOsd { get; init; } = 100; // Ceph's default.

    /// <summary><c>mon_max_pg_per_osd</c>, or 0 for no limit.</summary>
    public uint MaxPgsPerOsd { get; init; } = 250;

    /// <summary><c>mon_pg_autoscale_min_pg_size</c>: PGs are never split below this size.</summary>
    public long MinPgBytes { get; init; } = 1 << 30;

    /// <summary><c>target_max_misplaced_ratio</c>: the fraction of a pool's data that one step can move.</summary>
    public double MaxMisplacedRatio { get; init; } = 0.05;

    /// <summary>
    /// The maximum number of PGs that the autoscaler places on an OSD. The last fifth of the limit is reserved for new
    /// pools.
    /// </summary>
    public double AutoscaleLimitPerOsd => MaxPgsPerOsd > 0 ? MaxPgsPerOsd * 0.8 : 2.0 * TargetPgsPerOsd;
}
