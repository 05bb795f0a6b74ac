using System.Net;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Osd.Scheduling;
using Cairn.Osd.Tracing;
using Cairn.Pg;
using Cairn.Pg.Ops;
using Cairn.Pg.Scrub;
using Cairn.Store;

namespace Cairn.Osd;

/// <summary>What an OSD takes from its configuration.</summary>
internal sealed record OsdOptions
{
    // By default there is one shard for every two processors, because the store's threads and the host's other OSDs need processors too.
    // With more than eight shards, the store's lock is the bottleneck.
    private const int ShardsMax = 8;

    public required OsdId Id { get; init; }

    public required Guid Fsid { get; init; }

    public required string DataDirectory { get; init; }

    public required long StoreBytes { get; init; }

    public required long MemoryTarget { get; init; }

    /// <summary>The limit for buffers of the network and of large reads, used or idle. Above it, no buffer is kept in the pool.</summary>
    public long NetworkBytesMax => MemoryTarget / 6;

    /// <summary>Null: the store is in a file of the data directory, or in several.</summary>
    public required string? StoreBlock { get; init; }

    /// <summary>Null: the log and the index are stored with the data.</summary>
    public required string? StoreFastDevice { get; init; }

    /// <summary><c>osd_store_separate_files</c>.</summary>
    public required bool StoreSeparateFiles { get; init; }

    public required HostPort DataAddress { get; init; }

    public required HostPort AdminAddress { get; init; }

    /// <summary><c>cluster_network</c>; empty if OSDs reach each other as clients do.</summary>
    public required IReadOnlyList<IPNetwork> ClusterNetworks { get; init; }

    /// <summary>Pairs of bucket type and name, from the root down.</summary>
    public required IReadOnlyList<(string Type, string Name)> CrushLocation { get; init; }

    public required TimeSpan DiskTimeout { get; init; }

    public required TimeSpan HeartbeatInterval { get; init; }

    public required TimeSpan HeartbeatGrace { get; init; }

    public required TimeSpan ReportInterval { get; init; }

    public required long RequestBytesMax { get; init; }

    public required int RequestsMax { get; init; }

    public required int BackfillsMax { get; init; }

    public required TimeSpan OpComplaintTime { get; init; }

    public required TimeSpan OpHistoryThreshold { get; init; }

    public required SchedulerOptions Scheduling { get; init; }

    public required TraceOptions Traces { get; init; }

    /// <summary>The number of event loops that PGs and connections are spread over.</summary>
    public required int ShardCount { get; init; }

    public bool UsesIoUring { get; init; }

    public required PgOptions Pg { get; init; }

    /// <exception cref="ConfigException">An option has no usable value.</exception>
    public static OsdOptions From(CairnConfig config, int id) => new()
    {
        Id = new OsdId(id),
        Fsid = config.Fsid,
        DataDirectory = config.GetText("osd_data"),
        StoreBytes = config.GetBytes("osd_store_size"),
        MemoryTarget = config.GetBytes("osd_memory_target"),
        StoreBlock = config.GetText("osd_store_block") is { Length: > 0 } device ? device : null,
        StoreFastDevice = config.GetText("osd_store_db") is { Length: > 0 } fast ? fast : null,
        StoreSeparateFiles = config.GetFlag("osd_store_separate_files"),
        DataAddress = config.GetAddress("osd_addr"),
        AdminAddress = config.GetAddress("osd_admin_addr"),
        ClusterNetworks = OptionValue.Networks(config.GetText("cluster_network")),
        CrushLocation = OptionValue.Location(config.GetText("crush_location")),
        HeartbeatInterval = config.GetDuration("osd_heartbeat_interval"),
        HeartbeatGrace = Max(config.GetDuration("osd_heartbeat_grace"), 3 * config.GetDuration("osd_heartbeat_interval")),
        ReportInterval = config.GetDuration("osd_mon_report_interval"),
        RequestBytesMax = Math.Min(config.GetBytes("osd_client_message_size_cap"), config.GetBytes("osd_memory_target") / 4),
        RequestsMax = config.GetInt("osd_client_message_cap"),
        ShardCount = config.GetInt("osd_op_num_shards") is > 0 and var shards ? shards
            : Math.Clamp(Environment.ProcessorCount / 2, 1, ShardsMax),
        UsesIoUring = config.GetFlag("osd_io_uring"),
        BackfillsMax = RecoveringPgs(config),
        DiskTimeout = config.GetDuration("osd_disk_timeout"),
        OpComplaintTime = config.GetDuration("osd_op_complaint_time"),
        OpHistoryThreshold = config.GetDuration("osd_op_history_slow_op_threshold"),
        Scheduling = SchedulerOptions.From(config),
        Traces = TraceOptions.From(config),
        Pg = new PgOptions
        {
            Limits = OpLimits.Default with
            {
                ObjectBytesMax = (ulong)config.GetBytes("osd_max_object_size"),
                OperationBytesMax = (int)config.GetBytes("osd_max_write_size"),
                NameBytesMax = config.GetInt("osd_max_object_name_len"),
            },
            RecoveryMaxActive = config.GetInt("osd_recovery_max_active") / RecoveringPgs(config),
            LogBytesMax = config.GetBytes("osd_memory_target") / 4,
            ScrubTimes = new ScrubTimes
            {
                IntervalMs = (long)config.GetDuration("osd_scrub_min_interval").TotalMilliseconds,
                DeepIntervalMs = (long)config.GetDuration("osd_deep_scrub_interval").TotalMilliseconds,
                Hours = (config.GetInt("osd_scrub_begin_hour"), config.GetInt("osd_scrub_end_hour")),
                WeekDays = (config.GetInt("osd_scrub_begin_week_day"), config.GetInt("osd_scrub_end_week_day")),
            },
        },
    };

    public StoreOptions ToStoreOptions() =>
        new StoreOptions { CapacityBytes = StoreBytes, BlockDevice = StoreBlock, SeparateFiles = StoreSeparateFiles }.WithMemoryTarget(
            MemoryTarget) with
    {
        ReadArrays = new NetworkArrays(),
        FastDevice = StoreFastDevice,
    };

    /// <summary>
    /// How many PGs may recover at once. They share the limit on recovering objects equally, so there must not be more PGs than objects.
    /// </summary>
    private static int RecoveringPgs(CairnConfig config) =>
        Math.Min(config.GetInt("osd_max_backfills"), config.GetInt("osd_recovery_max_active"));

    private static TimeSpan Max(TimeSpan a, TimeSpan b) => a > b ? a : b;
}
