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
    /// <summary>With more than eight shards, the store's lock is the bottleneck.</summary>
    private const int MaxDefaultShards = 8;

    /// <summary>The heartbeat grace period is at least this many heartbeat intervals long.</summary>
    private const int MinHeartbeatsPerGrace = 3;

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

    /// <summary>The limit on the memory for running operations and for replies that have not been sent.</summary>
    public long MaxReplyBytes => MaxRequestBytes / 2;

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
            StoreBlock = GetOptionalText(config, "osd_store_block"),
            StoreFastDevice = GetOptionalText(config, "osd_store_db"),
            StoreSeparateFiles = config.GetBool("osd_store_separate_files"),
            DataAddress = config.GetAddress("osd_addr"),
            AdminAddress = config.GetAddress("osd_admin_addr"),
            ClusterNetworks = OptionValueParser.ParseNetworks(config.GetText("cluster_network")),
            CrushLocation = OptionValueParser.ParseLocation(config.GetText("crush_location")),
            HeartbeatInterval = config.GetDuration("osd_heartbeat_interval"),
            HeartbeatGrace = GetHeartbeatGrace(config),
            ReportInterval = config.GetDuration("osd_mon_report_interval"),
            MaxRequestBytes = GetMaxRequestBytes(config),
            MaxRequests = config.GetInt("osd_client_message_cap"),
            ShardCount = GetShardCount(config),
            UsesIoUring = config.GetBool("osd_io_uring"),
            MaxBackfills = GetMaxRecoveringPgs(config),
            DiskTimeout = config.GetDuration("osd_disk_timeout"),
            OpComplaintTime = config.GetDuration("osd_op_complaint_time"),
            OpHistoryThreshold = config.GetDuration("osd_op_history_slow_op_threshold"),
            Scheduling = SchedulerOptions.From(config),
            Traces = TraceOptions.From(config),
            Pg = GetPgOptions(config),
        };

    public StoreOptions ToStoreOptions()
    {
        var options = new StoreOptions
        {
            CapacityBytes = StoreBytes,
            BlockDevice = StoreBlock,
            SeparateFiles = StoreSeparateFiles,
        };
        options = options.WithMemoryTarget(MemoryTarget);
        return options with { ReadBufferPool = new NetworkBufferPoolAdapter(), FastDevice = StoreFastDevice };
    }

    /// <summary>Returns the text of an option, or null if it is empty.</summary>
    private static string? GetOptionalText(CairnConfig config, string name)
    {
        string text = config.GetText(name);
        return string.IsNullOrEmpty(text) ? null : text;
    }

    private static TimeSpan GetHeartbeatGrace(CairnConfig config)
    {
        TimeSpan configured = config.GetDuration("osd_heartbeat_grace");
        TimeSpan minimum = MinHeartbeatsPerGrace * config.GetDuration("osd_heartbeat_interval");
        return configured > minimum ? configured : minimum;
    }

    private static long GetMaxRequestBytes(CairnConfig config)
    {
        long configured = config.GetBytes("osd_client_message_size_cap");
        long maximum = config.GetBytes("osd_memory_target") / 4;
        return Math.Min(configured, maximum);
    }

    private static int GetShardCount(CairnConfig config)
    {
        int configured = config.GetInt("osd_op_num_shards");
        if (configured > 0)
        {
            return configured;
        }

        // The default is one shard per two CPUs, because the store's threads and the host's other OSDs also need CPU
        // time.
        return Math.Clamp(Environment.ProcessorCount / 2, 1, MaxDefaultShards);
    }

    private static PgOptions GetPgOptions(CairnConfig config) =>
        new()
        {
            Limits = OpLimits.Default with
            {
                MaxObjectBytes = (ulong)config.GetBytes("osd_max_object_size"),
                MaxOperationBytes = (int)config.GetBytes("osd_max_write_size"),
                MaxNameBytes = config.GetInt("osd_max_object_name_len"),
            },
            RecoveryMaxActive = config.GetInt("osd_recovery_max_active") / GetMaxRecoveringPgs(config),
            MaxLogBytes = config.GetBytes("osd_memory_target") / 4,
            ScrubTimeOptions = GetScrubTimeOptions(config),
        };

    private static ScrubTimeOptions GetScrubTimeOptions(CairnConfig config) =>
        new()
        {
            IntervalMs = (long)config.GetDuration("osd_scrub_min_interval").TotalMilliseconds,
            DeepIntervalMs = (long)config.GetDuration("osd_deep_scrub_interval").TotalMilliseconds,
            Hours = (config.GetInt("osd_scrub_begin_hour"), config.GetInt("osd_scrub_end_hour")),
            WeekDays = (config.GetInt("osd_scrub_begin_week_day"), config.GetInt("osd_scrub_end_week_day")),
        };

    /// <summary>
    /// Returns the number of PGs that may recover concurrently. They share the limit on recovering objects equally, so
    /// there must not be more PGs than objects.
    /// </summary>
    private static int GetMaxRecoveringPgs(CairnConfig config) =>
        Math.Min(config.GetInt("osd_max_backfills"), config.GetInt("osd_recovery_max_active"));
}
