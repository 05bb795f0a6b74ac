using System.Net;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Osd.Scheduling;
using Cairn.Osd.Tracing;
using Cairn.Pg;
using Cairn.Pg.Ops;
using Cairn.Pg.Scrub;
using Cairn.Store;

namespace Cairn.Osd;

/// <summary>The OSD's options, parsed from its configuration.</summary>
internal sealed record OsdOptions
{
    // The default is one shard per two CPUs, because the store's threads and the host's other OSDs also need CPU time.
    // With more than eight shards, the store's lock is the bottleneck.
    private const int MaxShards = 8;

    public required OsdId Id { get; init; }

    public required Guid Fsid { get; init; }

    public required string DataDirectory { get; init; }

    public required long StoreBytes { get; init; }

    public required long MemoryTarget { get; init; }

    /// <summary>
    /// The memory limit for rented and idle network and large-read buffers. Above it, buffers are not returned to the
    /// pool.
    /// </summary>
    public long MaxNetworkBytes => MemoryTarget / 6;

    /// <summary>The block device, or null if the store is in one or more files in the data directory.</summary>
    public required string? StoreBlock { get; init; }

    /// <summary>The fast device, or null if the WAL and index are stored with the data.</summary>
    public required string? StoreFastDevice { get; init; }

    /// <summary><c>osd_store_separate_files</c>.</summary>
    public required bool StoreSeparateFiles { get; init; }

    public required HostPort DataAddress { get; init; }

    public required HostPort AdminAddress { get; init; }

    /// <summary><c>cluster_network</c>; empty if OSDs communicate over the public network.</summary>
    public required IReadOnlyList<IPNetwork> ClusterNetworks { get; init; }

    /// <summary>Pairs of bucket type and name, from the root down.</summary>
    public required IReadOnlyList<(string Type, string Name)> CrushLocation { get; init; }

    public required TimeSpan DiskTimeout { get; init; }

    public required TimeSpan HeartbeatInterval { get; init; }

    public required TimeSpan HeartbeatGrace { get; init; }

    public required TimeSpan ReportInterval { get; init; }

    public required long MaxRequestBytes { get; init; }

    public required int MaxRequests { get; init; }

    public required int MaxBackfills { get; init; }

    public required TimeSpan OpComplaintTime { get; init; }

    public required TimeSpan OpHistoryThreshold { get; init; }

    public required SchedulerOptions Scheduling { get; init; }

    public required TraceOptions Traces { get; init; }

    /// <summary>The number of event loops that PGs and connections are spread over.</summary>
    public required int ShardCount { get; init; }

    public bool UsesIoUring { get; init; }

    public required PgOptions Pg { get; init; }

    /// <exception cref="ConfigException">An option has an invalid value.</exception>
    public static OsdOptions From(CairnConfig config, int id) =>
        new()
        {
            Id = new OsdId(id),
            Fsid = config.Fsid,
            DataDirectory = config.GetText("osd_data"),
            StoreBytes = config.GetBytes("osd_store_size"),
            MemoryTarget = config.GetBytes("osd_memory_target"),
            StoreBlock = config.GetText("osd_store_block") is { Length: > 0 } device ? device : null,
            StoreFastDevice = config.GetText("osd_store_db") is { Length: > 0 } fast ? fast : null,
            StoreSeparateFiles = config.GetBool("osd_store_separate_files"),
            DataAddress = config.GetAddress("osd_addr"),
            AdminAddress = config.GetAddress("osd_admin_addr"),
            ClusterNetworks = OptionValueParser.ParseNetworks(config.GetText("cluster_network")),
            CrushLocation = OptionValueParser.ParseLocation(config.GetText("crush_location")),
            HeartbeatInterval = config.GetDuration("osd_heartbeat_interval"),
            HeartbeatGrace = Max(
                config.GetDuration("osd_heartbeat_grace"),
                3 * config.GetDuration("osd_heartbeat_interval")
            ),
            ReportInterval = config.GetDuration("osd_mon_report_interval"),
            MaxRequestBytes = Math.Min(
                config.GetBytes("osd_client_message_size_cap"),
                config.GetBytes("osd_memory_target") / 4
            ),
            MaxRequests = config.GetInt("osd_client_message_cap"),
            ShardCount = config.GetInt("osd_op_num_shards") is > 0 and var shards
                ? shards
                : Math.Clamp(Environment.ProcessorCount / 2, 1, MaxShards),
            UsesIoUring = config.GetBool("osd_io_uring"),
            MaxBackfills = GetMaxRecoveringPgs(config),
            DiskTimeout = config.GetDuration("osd_disk_timeout"),
            OpComplaintTime = config.GetDuration("osd_op_complaint_time"),
            OpHistoryThreshold = config.GetDuration("osd_op_history_slow_op_threshold"),
            Scheduling = SchedulerOptions.From(config),
            Traces = TraceOptions.From(config),
            Pg = new PgOptions
            {
                Limits = OpLimits.Default with
                {
                    MaxObjectBytes = (ulong)config.GetBytes("osd_max_object_size"),
                    MaxOperationBytes = (int)config.GetBytes("osd_max_write_size"),
                    MaxNameBytes = config.GetInt("osd_max_object_name_len"),
                },
                RecoveryMaxActive = config.GetInt("osd_recovery_max_active") / GetMaxRecoveringPgs(config),
                MaxLogBytes = config.GetBytes("osd_memory_target") / 4,
                ScrubTimeOptions = new ScrubTimeOptions
                {
                    IntervalMs = (long)config.GetDuration("osd_scrub_min_interval").TotalMilliseconds,
                    DeepIntervalMs = (long)config.GetDuration("osd_deep_scrub_interval").TotalMilliseconds,
                    Hours = (config.GetInt("osd_scrub_begin_hour"), config.GetInt("osd_scrub_end_hour")),
                    WeekDays = (config.GetInt("osd_scrub_begin_week_day"), config.GetInt("osd_scrub_end_week_day")),
                },
            },
        };

    public StoreOptions ToStoreOptions() =>
        new StoreOptions
        {
            CapacityBytes = StoreBytes,
            BlockDevice = StoreBlock,
            SeparateFiles = StoreSeparateFiles,
        }.WithMemoryTarget(MemoryTarget) with
        {
            ReadBufferPool = new NetworkBufferPoolAdapter(),
            FastDevice = StoreFastDevice,
        };

    /// <summary>
    /// Returns the number of PGs that may recover concurrently. They share the limit on recovering objects equally, so
    /// there must not be more PGs than objects.
    /// </summary>
    private static int GetMaxRecoveringPgs(CairnConfig config) =>
        Math.Min(config.GetInt("osd_max_backfills"), config.GetInt("osd_recovery_max_active"));

    private static TimeSpan Max(TimeSpan a, TimeSpan b) => a > b ? a : b;
}
