using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Hosting;

/// <summary>This monitor's configuration, read once at startup.</summary>
internal sealed record MonitorSettings(
    string Name,
    Guid Fsid,
    string DataDirectory,
    MonitorPeer Self,
    IReadOnlyList<MonitorPeer> Members,
    int ElectionTimeoutMs,
    TimeSpan ClientTimeout,
    TimeSpan DiskTimeout,
    long MinAvailableBytes,
    long PgStaleAfterMs,
    long ClockDriftAllowedMs,
    LivenessOptions Liveness,
    PoolDefaults Pools,
    uint MaxPgsPerOsd,
    long MaxLogBytes,
    long MaxLogAgeMs,
    uint SupportedFeatureLevel,
    TimeSpan OlderVersionDelay,
    AutoscaleSettings Autoscale,
    BalancerSettings Balancer
)
{
    /// <summary>
    /// <c>mon_host</c>: the addresses at which other monitors may be found, regardless of the file's monitor sections.
    /// </summary>
    public IReadOnlyList<HostPort> Hosts { get; private init; } = [];

    /// <summary><c>ms_mode</c>.</summary>
    public Maps.Wire.ConnectionMode Mode { get; private init; }

    /// <summary>The addresses that override those in the monitor map.</summary>
    public MonitorRelocation Relocation { get; init; } = MonitorRelocation.None;

    public Limits Limits { get; } =
        new()
        {
            PgsPerOsdMax = MaxPgsPerOsd,
            FlapDownsMax = (uint)Liveness.MaxFlapCount,
            FlapPeriodMs = (ulong)Liveness.FlapPeriodMs,
            FlapDelayMs = (ulong)Liveness.FlapDelayMs,
            LogBytesMax = (ulong)MaxLogBytes,
            LogAgeMaxMs = (ulong)MaxLogAgeMs,
        };

    /// <exception cref="ConfigException">
    /// An option is missing or invalid, or no section describes this monitor.
    /// </exception>
    public static MonitorSettings From(CairnConfig config)
    {
        MonitorPeer[] members =
        [
            .. config.InitialMembers.Select(m => new MonitorPeer(m.Name, m.Address, m.RaftAddress)),
        ];
        MonitorPeer self = Array.Find(members, m => m.Name == config.Entity.Id)
            ?? throw new ConfigException(ErrorCode.OptionMissing, $"{config.Path} has no [{config.Entity}] section");
        return new MonitorSettings(
            self.Name,
            config.Fsid,
            config.GetText("mon_data"),
            self,
            members,
            (int)GetMilliseconds(config, "mon_election_timeout"),
            config.GetDuration("mon_client_timeout"),
            config.GetDuration("mon_disk_timeout"),
            config.GetBytes("mon_data_avail_min"),
            GetMilliseconds(config, "mon_pg_stale_after"),
            GetMilliseconds(config, "mon_clock_drift_allowed"),
            new LivenessOptions
            {
                MinDownReporters = config.GetInt("mon_osd_min_down_reporters"),
                ReporterSubtreeType = config.GetText("mon_osd_reporter_subtree_level"),
                DownOutIntervalMs = GetMilliseconds(config, "mon_osd_down_out_interval"),
                DownOutSubtreeLimit = config.GetText("mon_osd_down_out_subtree_limit"),
                MinInRatio = config.GetRatio("mon_osd_min_in_ratio"),
                MinUpRatio = config.GetRatio("mon_osd_min_up_ratio"),
                StatsTimeoutMs = GetMilliseconds(config, "mon_osd_report_timeout"),
                MaxFlapCount = config.GetInt("mon_osd_max_markdown_count"),
                FlapPeriodMs = GetMilliseconds(config, "mon_osd_max_markdown_period"),
                FlapDelayMs = GetMilliseconds(config, "mon_osd_markdown_backoff"),
            },
            new PoolDefaults(
                config.GetInt("osd_pool_default_size"),
                config.GetInt("osd_pool_default_min_size"),
                (uint)config.GetInt64("osd_pool_default_pg_num"),
                config.GetText("osd_pool_default_pg_autoscale_mode") == "on"
            ),
            (uint)config.GetInt64("mon_max_pg_per_osd"),
            config.GetBytes("mon_cluster_log_size"),
            GetMilliseconds(config, "mon_cluster_log_age"),
            config.GetBool("mon_debug_test_feature_level") ? FeatureLevel.TestOnly : FeatureLevel.Latest,
            config.GetDuration("mon_warn_older_version_delay"),
            AutoscaleSettings.From(config),
            BalancerSettings.From(config)
        )
        {
            Hosts = config.IsSet("mon_host") ? config.MonitorHosts : [],
            Mode =
                config.GetText("ms_mode") == "secure" ? Maps.Wire.ConnectionMode.Secure : Maps.Wire.ConnectionMode.Crc,
        };
    }

    private static long GetMilliseconds(CairnConfig config, string option) =>
        (long)config.GetDuration(option).TotalMilliseconds;
}
