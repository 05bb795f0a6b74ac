using Cairn.Configuration;

namespace Cairn.Hosting.Options;

public static partial class KnownOptions
{
    private static IEnumerable<ConfigOption> DefineMonitorOptions() =>
        [.. DefineMonitorCoreOptions(), .. DefineMonitorLimitOptions(), .. DefineBalancerAndPoolOptions()];

    private static IEnumerable<ConfigOption> DefineMonitorCoreOptions() =>
        [
            new(
                "mon_data",
                OptionKind.Text,
                "$cluster_dir/$name",
                "Data directory of the monitor, which contains its Raft log and snapshots."
            ),
            new("mon_addr", OptionKind.Address, null, "Address on which the monitor serves gRPC requests.")
            {
                PerDaemon = true,
            },
            new(
                "mon_raft_addr",
                OptionKind.Address,
                null,
                "Address on which the monitor exchanges Raft messages with the other monitors."
            )
            {
                PerDaemon = true,
            },
            new(
                "mon_osd_down_out_interval",
                OptionKind.Duration,
                "300s",
                "Time an OSD may stay down before it is marked out and its data is re-replicated to other OSDs. "
                    + "0 disables marking OSDs out automatically."
            )
            {
                Min = 0,
                Max = 7 * Day,
            },
            new(
                "mon_osd_min_down_reporters",
                OptionKind.Number,
                "2",
                "Minimum number of OSDs in different failure domains that must report an OSD as failed before it is "
                    + "marked down. This prevents a single OSD with a faulty network link from causing its "
                    + "peers to be marked down."
            )
            {
                Min = 1,
                Max = 64,
            },
            new(
                "mon_osd_down_out_subtree_limit",
                OptionKind.Text,
                "rack",
                "Smallest CRUSH bucket type that is not marked out automatically. "
                    + "If an entire bucket of this type or larger is down, "
                    + "a network failure is assumed and its OSDs are not marked out."
            ),
            new(
                "mon_osd_min_in_ratio",
                OptionKind.Ratio,
                "0.75",
                "Minimum fraction of OSDs that must remain marked in. "
                    + "An OSD is not marked out automatically if the fraction would fall below this value."
            )
            {
                Min = 0,
                Max = 1,
            },
            new(
                "mon_osd_min_up_ratio",
                OptionKind.Ratio,
                "0.3",
                "Minimum fraction of OSDs that must be up for failure reports to mark an OSD down. "
                    + "If fewer OSDs are up, they count only against an OSD that is still running behind a broken link, "
                    + "because the reporting OSDs are more likely to be at fault."
            )
            {
                Min = 0,
                Max = 1,
            },
            new(
                "mon_osd_reporter_subtree_level",
                OptionKind.Text,
                "host",
                "CRUSH bucket type by which failure reporters are grouped. "
                    + "All reporters in the same bucket count as one toward mon_osd_min_down_reporters."
            ),
            new(
                "mon_osd_report_timeout",
                OptionKind.Duration,
                "900s",
                "Time after which an OSD that has sent no statistics is marked down, "
                    + "regardless of what its peers report."
            )
            {
                Min = 1,
                Max = Day,
            },
            new(
                "mon_osd_max_markdown_count",
                OptionKind.Number,
                "5",
                "Number of times an OSD may be marked down as unresponsive within mon_osd_max_markdown_period before "
                    + "it is considered to be flapping and its next boot is delayed."
            )
            {
                Min = 1,
                Max = 1000,
            },
            new(
                "mon_osd_max_markdown_period",
                OptionKind.Duration,
                "600s",
                "Time window in which an OSD's mark-down events count toward mon_osd_max_markdown_count."
            )
            {
                Min = 1,
                Max = Day,
            },
            new(
                "mon_osd_markdown_backoff",
                OptionKind.Duration,
                "10s",
                "Initial delay before a flapping OSD is allowed to boot. "
                    + "The delay doubles each time the OSD is marked down again, up to 32 times this value."
            )
            {
                Min = 0.1,
                Max = Hour,
            },
        ];

    private static IEnumerable<ConfigOption> DefineMonitorLimitOptions() =>
        [
            new(
                "mon_max_pg_per_osd",
                OptionKind.Number,
                "250",
                "Maximum average number of PG replicas per OSD. Creating a pool fails if it would exceed this limit. "
                    + "0 disables the limit."
            )
            {
                Min = 0,
                Max = 65536,
            },
            new(
                "mon_cluster_log_size",
                OptionKind.Bytes,
                "4MiB",
                "Maximum size of the cluster log ('cairn log'). The default holds about 20,000 entries. "
                    + "When the log is full, entries of the most frequent type are trimmed first."
            )
            {
                Min = MiB,
                Max = 64 * MiB,
            },
            new(
                "mon_cluster_log_age",
                OptionKind.Duration,
                "90d",
                "Retention period of cluster log entries. Entries for health checks that are still "
                    + "active are never trimmed."
            )
            {
                Min = Hour,
                Max = 3650 * Day,
            },
            new(
                "mon_clock_drift_allowed",
                OptionKind.Duration,
                "50ms",
                "Maximum difference between a host's clock and the leader's clock before the MON_CLOCK_SKEW "
                    + "health warning is raised."
            )
            {
                Min = 0.001,
                Max = Hour,
            },
            new(
                "mon_pg_stale_after",
                OptionKind.Duration,
                "20s",
                "Time after which a PG is marked stale if its primary OSD has not reported."
            )
            {
                Min = 1,
                Max = Hour,
            },
            new(
                "mon_client_timeout",
                OptionKind.Duration,
                "10s",
                "Time a monitor waits for a quorum before failing a request."
            )
            {
                Min = 0.5,
                Max = 300,
            },
            new(
                "mon_data_avail_min",
                OptionKind.Bytes,
                "64MiB",
                "Minimum free space on a monitor's disk. If less space is free, "
                    + "the monitor shuts down to avoid leaving a partially written log entry."
            )
            {
                Min = 0,
                Max = PiB,
            },
            new(
                "mon_disk_timeout",
                OptionKind.Duration,
                "30s",
                "Time a monitor waits for an unresponsive disk before exiting so that another monitor "
                    + "can become the leader."
            )
            {
                Min = 0.5,
                Max = Hour,
            },
            new(
                "mon_election_timeout",
                OptionKind.Duration,
                "300ms",
                "Minimum time without contact from the leader before a monitor calls an election. "
                    + "The actual timeout is between this value and twice this value."
            )
            {
                Min = 0.05,
                Max = 30,
            },
            new(
                "mon_warn_older_version_delay",
                OptionKind.Duration,
                "1w",
                "Time that daemons may run different versions before the DAEMON_OLD_VERSION health warning is raised."
            )
            {
                Min = 0,
                Max = 365 * Day,
            },
            new(
                "mon_debug_test_feature_level",
                OptionKind.Flag,
                "false",
                "For upgrade testing only. Makes the monitor announce the feature level of a future release. "
                    + "Once all monitors have done so, they no longer start without this option."
            ),
        ];

    private static IEnumerable<ConfigOption> DefineBalancerAndPoolOptions() =>
        [
            new(
                "balancer_mode",
                OptionKind.Choice,
                "upmap",
                "Mode of the balancer, which runs on the leader. "
                    + "'upmap' moves PGs to distribute them evenly across OSDs; 'off' disables the balancer."
            )
            {
                Choices = ["off", "upmap"],
            },
            new("balancer_interval", OptionKind.Duration, "60s", "Interval between balancer runs.")
            {
                Min = 0.1,
                Max = Day,
            },
            new(
                "target_max_misplaced_ratio",
                OptionKind.Ratio,
                "0.05",
                "Maximum fraction of data that may be misplaced at one time by the balancer (across the cluster) or "
                    + "by the PG autoscaler (per pool)."
            )
            {
                Min = 0,
                Max = 1,
            },
            new(
                "upmap_max_deviation",
                OptionKind.Ratio,
                "1",
                "Number of PGs by which an OSD may deviate from its target PG count for a pool before "
                    + "the balancer moves PGs."
            )
            {
                Min = 1,
                Max = 1000,
            },
            new(
                "osd_pool_default_size",
                OptionKind.Number,
                "3",
                "Default number of replicas of each object in a new pool."
            )
            {
                Min = 1,
                Max = 16,
            },
            new(
                "osd_pool_default_min_size",
                OptionKind.Number,
                "0",
                "Default minimum number of replicas that a PG in a new pool needs in order to serve I/O. If 0, "
                    + "the minimum is half the pool's size, rounded up."
            )
            {
                Min = 0,
                Max = 16,
            },
            new(
                "osd_pool_default_pg_num",
                OptionKind.Number,
                "32",
                "Default number of placement groups (PGs) in a new pool."
            )
            {
                Min = 1,
                Max = 65536,
            },
            new(
                "osd_pool_default_pg_autoscale_mode",
                OptionKind.Choice,
                "on",
                "Default PG autoscale mode of pools created without --pg-num. "
                    + "If 'on', the number of PGs increases as the pool grows."
            )
            {
                Choices = ["off", "on"],
            },
            new(
                "mon_target_pg_per_osd",
                OptionKind.Number,
                "100",
                "Target number of PG replicas per OSD. The autoscaler divides this budget among the pools according "
                    + "to the amount of data they store."
            )
            {
                Min = 1,
                Max = 65536,
            },
            new(
                "mon_pg_autoscale_min_pg_size",
                OptionKind.Bytes,
                "1GiB",
                "Minimum amount of data per PG. The autoscaler does not split PGs if the resulting PGs would "
                    + "be smaller than this."
            )
            {
                Min = 1024,
                Max = PiB,
            },
            new(
                "mon_pg_autoscale_interval",
                OptionKind.Duration,
                "60s",
                "Minimum interval between PG autoscaler adjustments."
            )
            {
                Min = 0.1,
                Max = Day,
            },
            new(
                "mon_stripe_cleanup_interval",
                OptionKind.Duration,
                "5m",
                "Interval at which the leader removes the data that dead writers of striped objects have left."
            )
            {
                Min = 1,
                Max = Day,
            },
        ];
}
