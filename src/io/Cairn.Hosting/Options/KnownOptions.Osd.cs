using Cairn.Configuration;

namespace Cairn.Hosting.Options;

public static partial class KnownOptions
{
    private static IEnumerable<ConfigOption> DefineOsdOptions() =>
        [
            .. DefineOsdStoreAndNetworkOptions(),
            .. DefineOsdRecoveryAndScrubOptions(),
            .. DefineOsdRequestOptions(),
            .. DefineOsdSchedulerOptions(),
        ];

    private static IEnumerable<ConfigOption> DefineOsdStoreAndNetworkOptions() =>
        [
            new(
                "osd_data",
                OptionKind.Text,
                "$cluster_dir/$name",
                "Data directory of the OSD, which contains its object store."
            ),
            new("osd_store_size", OptionKind.Bytes, "10GiB", "Maximum size of the OSD's object store.")
            {
                Min = 64 * MiB,
                Max = PiB,
            },
            new(
                "osd_memory_target",
                OptionKind.Bytes,
                "512MiB",
                "Target memory usage of the OSD. 70% of it is budgeted for the index, "
                    + "buffers and data cache: the index and buffers have fixed shares, "
                    + "and the cache uses the remainder. Values below 256MiB leave almost no memory for the cache."
            )
            {
                Min = 128 * MiB,
                Max = TiB,
            },
            new(
                "osd_store_block",
                OptionKind.Text,
                "",
                "Block device on which mkfs creates the object store. The entire device is used. If empty, "
                    + "the store is a sparse file in osd_data that allocates up to osd_store_size."
            ),
            new(
                "osd_store_db",
                OptionKind.Text,
                "",
                "DB device on which mkfs places the store's write-ahead log and index. The entire device is used. "
                    + "If empty, they are stored on the data device."
            ),
            new(
                "osd_luks_block",
                OptionKind.Text,
                "",
                "LUKS device of an encrypted OSD. 'cairn-osd unlock' maps it as osd_store_block, "
                    + "which must be in /dev/mapper."
            ),
            new("osd_luks_db", OptionKind.Text, "", "LUKS device that 'cairn-osd unlock' maps as osd_store_db."),
            new(
                "osd_store_separate_files",
                OptionKind.Flag,
                "false",
                "Create separate files for the write-ahead log, "
                    + "data segments and index when mkfs is run without a block device. "
                    + "Large writes then require two disk syncs instead of one."
            ),
            new(
                "osd_addr",
                OptionKind.Address,
                "127.0.0.1:0",
                "Address on which the OSD accepts data-plane connections. Port 0 selects any free port."
            ),
            new(
                "osd_admin_addr",
                OptionKind.Address,
                "127.0.0.1:0",
                "Address on which the OSD serves gRPC requests. Port 0 selects any free port."
            ),
            new(
                "cluster_network",
                OptionKind.NetworkList,
                "",
                "Networks used for replication and recovery between OSDs, such as 10.1.0.0/16. "
                    + "Each OSD also listens on its host's address in these networks, on the port of osd_addr. "
                    + "If empty, OSDs use the public network."
            ),
            new(
                "crush_location",
                OptionKind.Location,
                "root=default host=$host",
                "CRUSH location of the OSD, as TYPE=NAME pairs. It is applied only if the OSD is not in the CRUSH map yet. "
                    + "An OSD that a host's own key has created is always placed under that host."
            ),
            new(
                "osd_heartbeat_interval",
                OptionKind.Duration,
                "1s",
                "Interval between heartbeats that an OSD sends to each peer."
            )
            {
                Min = 0.05,
                Max = 60,
            },
            new(
                "osd_heartbeat_grace",
                OptionKind.Duration,
                "5s",
                "Time an OSD waits for a heartbeat reply before reporting the peer to the monitors as failed. "
                    + "The effective value is at least three times osd_heartbeat_interval."
            )
            {
                Min = 0.2,
                Max = Hour,
            },
            new(
                "osd_mon_report_interval",
                OptionKind.Duration,
                "5s",
                "Maximum interval between an OSD's statistics reports to the monitors. "
                    + "An OSD that sends no report for 20s is marked down if it also fails to respond to a peer's "
                    + "heartbeats, or if no peer is available to confirm the failure."
            )
            {
                Min = 0.1,
                Max = 10,
            },
            new(
                "osd_max_object_size",
                OptionKind.Bytes,
                "128MiB",
                "Maximum size of an object. This limit cannot be set below 32MiB, "
                    + "the largest object size that a volume can use."
            )
            {
                Min = 32 * MiB,
                Max = 4 * GiB,
            },
            new(
                "osd_max_object_name_len",
                OptionKind.Number,
                "2048",
                "Maximum name length for new objects, in UTF-8 bytes."
            )
            {
                Min = 64,
                Max = 2048,
            },
            new(
                "osd_max_write_size",
                OptionKind.Bytes,
                "90MiB",
                "Maximum amount of data that a client may write in a single operation. "
                    + "This limit cannot be set below 32MiB, the largest object size that a volume can use."
            )
            {
                Min = 32 * MiB,
                Max = 90 * MiB,
            },
        ];

    private static IEnumerable<ConfigOption> DefineOsdRecoveryAndScrubOptions() =>
        [
            new(
                "osd_recovery_max_active",
                OptionKind.Number,
                "3",
                "Maximum number of objects that a primary OSD recovers concurrently, "
                    + "or backfills concurrently to each replica. Objects that clients are waiting for do not "
                    + "count toward this limit."
            )
            {
                Min = 1,
                Max = 1024,
            },
            new(
                "osd_max_backfills",
                OptionKind.Number,
                "1",
                "Maximum number of PGs that recover or backfill to or from one OSD concurrently. "
                    + "The osd_recovery_max_active limit is divided among them."
            )
            {
                Min = 1,
                Max = 64,
            },
            new(
                "osd_io_uring",
                OptionKind.Flag,
                "true",
                "Use io_uring for small reads and commits if the kernel supports it. If false, I/O threads are used. "
                    + "'cairn osd perf' shows which is in use."
            ),
            new(
                "osd_scrub_min_interval",
                OptionKind.Duration,
                "1d",
                "Interval between scrubs of a PG, unless its pool sets scrub_min_interval. "
                    + "The interval is extended by up to 50% per PG to spread scrubs over time."
            )
            {
                Min = 1,
                Max = 365 * Day,
            },
            new(
                "osd_deep_scrub_interval",
                OptionKind.Duration,
                "7d",
                "Interval between deep scrubs of a PG, unless its pool sets deep_scrub_interval. "
                    + "A deep scrub reads all data. The interval is extended by up to 50% per PG to "
                    + "spread scrubs over time."
            )
            {
                Min = 1,
                Max = 365 * Day,
            },
            new(
                "osd_scrub_begin_hour",
                OptionKind.Number,
                "0",
                "Hour of the day (UTC) at which the window for scheduled scrubs begins. "
                    + "If equal to osd_scrub_end_hour, scrubs may start at any hour."
            )
            {
                Min = 0,
                Max = 23,
            },
            new(
                "osd_scrub_end_hour",
                OptionKind.Number,
                "0",
                "Hour of the day (UTC) at which the window for scheduled scrubs ends (exclusive). "
                    + "Scrubs in progress run to completion. See osd_scrub_begin_hour."
            )
            {
                Min = 0,
                Max = 23,
            },
            new(
                "osd_scrub_begin_week_day",
                OptionKind.Number,
                "0",
                "Day of the week (0 is Sunday) on which the window for scheduled scrubs begins. "
                    + "If equal to osd_scrub_end_week_day, scrubs may start on any day."
            )
            {
                Min = 0,
                Max = 6,
            },
            new(
                "osd_scrub_end_week_day",
                OptionKind.Number,
                "0",
                "Day of the week (0 is Sunday) on which the window for scheduled scrubs ends (exclusive). "
                    + "See osd_scrub_begin_week_day."
            )
            {
                Min = 0,
                Max = 6,
            },
            new(
                "osd_recovery_latency_target",
                OptionKind.Duration,
                "0s",
                "Target for the 99th percentile latency, measured at the OSD, "
                    + "of client operations of up to 64KiB during recovery. "
                    + "Recovery runs as fast as this target allows. If 0, "
                    + "recovery is throttled to keep client write latency close to its normal level."
            )
            {
                Min = 0,
                Max = 60,
            },
        ];

    private static IEnumerable<ConfigOption> DefineOsdRequestOptions() =>
        [
            new(
                "osd_op_num_shards",
                OptionKind.Number,
                "0",
                "Number of shards across which an OSD distributes its PGs and connections. "
                    + "Each shard is an event loop with its own thread. 0 uses half the number of CPUs, up to 8."
            )
            {
                Min = 0,
                Max = 64,
            },
            new(
                "osd_client_message_size_cap",
                OptionKind.Bytes,
                "128MiB",
                "Maximum amount of client request data that an OSD holds in memory. At this limit, "
                    + "or at a quarter of osd_memory_target if that is lower, the OSD stops reading requests. "
                    + "Messages from other OSDs have a separate limit of the same size."
            )
            {
                Min = MiB,
                Max = 64 * GiB,
            },
            new(
                "osd_client_message_cap",
                OptionKind.Number,
                "4096",
                "Maximum number of client requests that an OSD holds in memory. "
                    + "At this limit, the OSD stops reading requests."
            )
            {
                Min = 1,
                Max = 1_000_000,
            },
            new(
                "osd_op_complaint_time",
                OptionKind.Duration,
                "30s",
                "Time after which an unfinished client operation is considered slow and raises the "
                    + "SLOW_OPS health warning."
            )
            {
                Min = 0.01,
                Max = Day,
            },
            new(
                "osd_op_history_slow_op_threshold",
                OptionKind.Duration,
                "1s",
                "Minimum duration for a client operation to be recorded in the history shown by 'cairn "
                    + "osd ops --historic'."
            )
            {
                Min = 0.001,
                Max = Day,
            },
            new(
                "osd_trace_endpoint",
                OptionKind.Url,
                "",
                "URL of the OpenTelemetry collector to which the OSD exports spans using OTLP over HTTP, "
                    + "such as http://10.0.0.9:4318. If empty, tracing is disabled."
            ),
            new(
                "osd_trace_ratio",
                OptionKind.Ratio,
                "0",
                "Fraction of client operations that the OSD samples for tracing. "
                    + "Operations that already carry a trace context from the client are always traced."
            )
            {
                Min = 0,
                Max = 1,
            },
            new(
                "osd_disk_timeout",
                OptionKind.Duration,
                "30s",
                "Time an OSD waits for an unresponsive disk before exiting so that other OSDs can take over its PGs."
            )
            {
                Min = 1,
                Max = Hour,
            },
            new(
                "osd_op_queue_depth",
                OptionKind.Number,
                "128",
                "Maximum number of store operations in flight per shard. Above this limit, client, "
                    + "recovery and scrub work is queued in the scheduler."
            )
            {
                Min = 1,
                Max = 65536,
            },
        ];

    private static IEnumerable<ConfigOption> DefineOsdSchedulerOptions() =>
        [
            new(
                "osd_mclock_max_capacity_iops",
                OptionKind.Number,
                "20000",
                "Assumed IOPS capacity of the OSD for small operations. "
                    + "The mClock reservations and limits are fractions of this value."
            )
            {
                Min = 10,
                Max = 10_000_000,
            },
            new(
                "osd_mclock_max_sequential_bandwidth",
                OptionKind.Bytes,
                "1200MiB",
                "Assumed sequential bandwidth of the disk in bytes per second. "
                    + "The scheduler uses it to calculate the cost of large operations."
            )
            {
                Min = MiB,
                Max = TiB,
            },
            new(
                "osd_mclock_scheduler_client_res",
                OptionKind.Ratio,
                "0.5",
                "Fraction of the OSD's IOPS capacity (osd_mclock_max_capacity_iops) reserved for client I/O."
            )
            {
                Min = 0,
                Max = 1,
            },
            new(
                "osd_mclock_scheduler_client_wgt",
                OptionKind.Number,
                "2",
                "Relative weight of client I/O when the mClock scheduler distributes the IOPS that "
                    + "remain after reservations."
            )
            {
                Min = 1,
                Max = 1000,
            },
            new(
                "osd_mclock_scheduler_client_lim",
                OptionKind.Ratio,
                "0",
                "Maximum fraction of the OSD's IOPS capacity (osd_mclock_max_capacity_iops) that client I/O may use. "
                    + "0 disables the limit."
            )
            {
                Min = 0,
                Max = 1,
            },
            new(
                "osd_mclock_scheduler_background_recovery_res",
                OptionKind.Ratio,
                "0.02",
                "Fraction of the OSD's IOPS capacity (osd_mclock_max_capacity_iops) reserved for recovery."
            )
            {
                Min = 0,
                Max = 1,
            },
            new(
                "osd_mclock_scheduler_background_recovery_wgt",
                OptionKind.Number,
                "1",
                "Relative weight of recovery when the mClock scheduler distributes the IOPS that "
                    + "remain after reservations."
            )
            {
                Min = 1,
                Max = 1000,
            },
            new(
                "osd_mclock_scheduler_background_recovery_lim",
                OptionKind.Ratio,
                "0.25",
                "Maximum fraction of the OSD's IOPS capacity (osd_mclock_max_capacity_iops) that recovery may use "
                    + "while clients are active. Recovery is throttled further if client write latency rises. "
                    + "0 disables the limit."
            )
            {
                Min = 0,
                Max = 1,
            },
            new(
                "osd_mclock_scheduler_background_best_effort_res",
                OptionKind.Ratio,
                "0",
                "Fraction of the OSD's IOPS capacity (osd_mclock_max_capacity_iops) reserved for scrubbing."
            )
            {
                Min = 0,
                Max = 1,
            },
            new(
                "osd_mclock_scheduler_background_best_effort_wgt",
                OptionKind.Number,
                "1",
                "Relative weight of scrubbing when the mClock scheduler distributes the IOPS that "
                    + "remain after reservations."
            )
            {
                Min = 1,
                Max = 1000,
            },
            new(
                "osd_mclock_scheduler_background_best_effort_lim",
                OptionKind.Ratio,
                "0.15",
                "Maximum fraction of the OSD's IOPS capacity (osd_mclock_max_capacity_iops) that scrubbing may use "
                    + "while clients are active. 0 disables the limit."
            )
            {
                Min = 0,
                Max = 1,
            },
        ];
}
