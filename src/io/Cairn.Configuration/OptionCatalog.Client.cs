namespace Cairn.Configuration;

public sealed partial class OptionCatalog
{
    public static IEnumerable<ConfigOption> DefineClientOptions() =>
        [
            new(
                "rados_osd_op_timeout",
                OptionKind.Duration,
                "0",
                "Time a client waits for an OSD to complete an operation before timing out. An operation that timed "
                    + "out may still be applied. 0 disables the timeout."
            )
            {
                Min = 0,
                Max = 86400,
            },
            new(
                "rados_mon_op_timeout",
                OptionKind.Duration,
                "30s",
                "Time a client waits for the monitors to respond to a command before timing out."
            )
            {
                Min = 0.1,
                Max = 86400,
            },
            new(
                "client_mount_timeout",
                OptionKind.Duration,
                "30s",
                "Time a client waits for its first cluster map when it connects."
            )
            {
                Min = 0.1,
                Max = 86400,
            },
            new(
                "objecter_inflight_ops",
                OptionKind.Number,
                "1024",
                "Maximum number of operations a client may have in flight. Further operations are throttled."
            )
            {
                Min = 1,
                Max = 1_000_000,
            },
            new(
                "objecter_inflight_op_bytes",
                OptionKind.Bytes,
                "100MiB",
                "Maximum amount of data a client may have in flight. Further operations are throttled."
            )
            {
                Min = 1 << 20,
                Max = 1L << 36,
            },
        ];
}
