namespace Cairn.Monitor.State.Splitting;

/// <summary>How many PGs the autoscaler aims at, and how fast it goes there.</summary>
public sealed record AutoscaleOptions
{
    /// <summary><c>mon_target_pg_per_osd</c>: copies of PGs that all pools together should have on an OSD.</summary>
    public uint PgsPerOsdTarget { get; init; } = 100; // Ceph's default.

    /// <summary><c>mon_max_pg_per_osd</c>; 0: there is no limit.</summary>
    public uint PgsPerOsdMax { get; init; } = 250;

    /// <summary><c>mon_pg_autoscale_min_pg_size</c>: no split makes PGs smaller than this.</summary>
    public long PgBytesMin { get; init; } = 1 << 30;

    /// <summary><c>target_max_misplaced_ratio</c>: the share of a pool's data that one step may move.</summary>
    public double MisplacedRatioMax { get; init; } = 0.05;

    /// <summary>The autoscaler puts no more PGs than this on an OSD. The last fifth of the limit is left for new pools.</summary>
    public double PgsPerOsdBearable => PgsPerOsdMax > 0 ? PgsPerOsdMax * 0.8 : 2.0 * PgsPerOsdTarget;
}
