namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// The options that control when the leader marks an OSD down or out. They are in section <c>[mon]</c> and use Ceph's
/// names and defaults.
/// </summary>
public sealed record LivenessOptions
{
    /// <summary>
    /// <c>mon_osd_min_down_reporters</c>: a single OSD with a bad link must not be able to mark others down.
    /// </summary>
    public int MinDownReporters { get; init; } = 2;

    /// <summary><c>mon_osd_reporter_subtree_level</c>: reporters within one bucket of this type count as one.</summary>
    public string ReporterSubtreeType { get; init; } = "host";

    /// <summary><c>mon_osd_down_out_interval</c>, or 0 to never mark OSDs out.</summary>
    public long DownOutIntervalMs { get; init; } = 300_000;

    /// <summary>
    /// <c>mon_osd_down_out_subtree_limit</c>: if an entire bucket of this type is down, the likely cause is its switch,
    /// and the outage is temporary.
    /// </summary>
    public string DownOutSubtreeLimit { get; init; } = "rack";

    /// <summary>
    /// <c>mon_osd_min_in_ratio</c>: below it, the remaining OSDs would be overwhelmed by the others' data.
    /// </summary>
    public double MinInRatio { get; init; } = 0.75;

    /// <summary>
    /// <c>mon_osd_min_up_ratio</c>: if most OSDs seem down, it is more likely that the reporters are wrong.
    /// </summary>
    public double MinUpRatio { get; init; } = 0.3;

    /// <summary>The time after which a report expires unless it is repeated.</summary>
    public long ReportLifetimeMs { get; init; } = 20_000;

    /// <summary>
    /// How long a single reporter must persist, after its target was seen running, before the link between them counts
    /// as broken. That is five heartbeats, of which a target that was only paused or overloaded answers at least one.
    /// </summary>
    public long BrokenLinkDelayMs { get; init; } = 5_000;

    /// <summary>
    /// <c>mon_osd_report_timeout</c>: an OSD that sends no statistics for this long is marked down, regardless of its
    /// peers' reports.
    /// </summary>
    public long StatsTimeoutMs { get; init; } = 900_000;

    /// <summary>
    /// A shorter timeout of four report intervals. It applies if a peer also gets no reply from the OSD, or if no peer
    /// is left to monitor it.
    /// </summary>
    public long ReportTimeoutMs { get; init; } = 20_000;

    /// <summary>
    /// How many times within <see cref="FlapPeriodMs"/> an OSD can become unresponsive before its boot is delayed.
    /// Source: <c>osd_max_markdown_count</c>.
    /// </summary>
    public int MaxFlapCount { get; init; } = 5;

    public long FlapPeriodMs { get; init; } = 600_000;

    /// <summary>
    /// How long the boot is delayed the first time. The delay doubles each time, up to 32 times this.
    /// </summary>
    public long FlapDelayMs { get; init; } = 10_000;
}
