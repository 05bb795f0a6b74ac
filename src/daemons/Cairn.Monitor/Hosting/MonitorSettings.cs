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
            SessionsPerEntityMax = State.Sessions.CommandSessionTable.DefaultSessionsPerEntity,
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
            Name: self.Name,
            Fsid: config.Fsid,
            DataDirectory: config.GetText("mon_data"),
            Self: self,
            Members: members,
            ElectionTimeoutMs: (int)GetMilliseconds(config, "mon_election_timeout"),
            ClientTimeout: config.GetDuration("mon_client_timeout"),
            DiskTimeout: config.GetDuration("mon_disk_timeout"),
            MinAvailableBytes: config.GetBytes("mon_data_avail_min"),
            PgStaleAfterMs: GetMilliseconds(config, "mon_pg_stale_after"),
            ClockDriftAllowedMs: GetMilliseconds(config, "mon_clock_drift_allowed"),
            Liveness: GetLivenessOptions(config),
            Pools: GetPoolDefaults(config),
            MaxPgsPerOsd: (uint)config.GetInt64("mon_max_pg_per_osd"),
            MaxLogBytes: config.GetBytes("mon_cluster_log_size"),
            MaxLogAgeMs: GetMilliseconds(config, "mon_cluster_log_age"),
            SupportedFeatureLevel: GetSupportedFeatureLevel(config),
            OlderVersionDelay: config.GetDuration("mon_warn_older_version_delay"),
            Autoscale: AutoscaleSettings.From(config),
            Balancer: BalancerSettings.From(config)
        )
        {
            Hosts = config.IsSet("mon_host") ? config.MonitorHosts : [],
            Mode = GetConnectionMode(config),
        };
    }

    private static LivenessOptions GetLivenessOptions(CairnConfig config) =>
        new()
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
        };

    private static PoolDefaults GetPoolDefaults(CairnConfig config)
    {
        int size = config.GetInt("osd_pool_default_size");
        int minSize = config.GetInt("osd_pool_default_min_size");
        uint pgNum = (uint)config.GetInt64("osd_pool_default_pg_num");
        bool isAutoscaled = config.GetText("osd_pool_default_pg_autoscale_mode") == "on";
        return new PoolDefaults(size, minSize, pgNum, isAutoscaled);
    }

    private static uint GetSupportedFeatureLevel(CairnConfig config) =>
        config.GetBool("mon_debug_test_feature_level") ? FeatureLevel.TestOnly : FeatureLevel.Latest;

    private static Maps.Wire.ConnectionMode GetConnectionMode(CairnConfig config) =>
        config.GetText("ms_mode") == "secure" ? Maps.Wire.ConnectionMode.Secure : Maps.Wire.ConnectionMode.Crc;

    private static long GetMilliseconds(CairnConfig config, string option) =>
        (long)config.GetDuration(option).TotalMilliseconds;
}
