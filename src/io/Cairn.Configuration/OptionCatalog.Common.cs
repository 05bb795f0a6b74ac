namespace Cairn.Configuration;

public sealed partial class OptionCatalog
{
    public static IEnumerable<ConfigOption> DefineCommonOptions() =>
        [
            new(
                "fsid",
                OptionKind.Guid,
                null,
                "Unique ID (UUID) of the cluster. Peers and data that belong to a different cluster are rejected."
            ),
            new(
                "mon_host",
                OptionKind.AddressList,
                null,
                "Comma-separated list of monitor addresses (HOST:PORT) that daemons and clients use to connect to the "
                    + "cluster."
            ),
            new(
                "ms_mode",
                OptionKind.Choice,
                "crc",
                "Connection mode for the data plane until 'cairn encryption set-mode' has set one for the cluster. "
                    + "'secure' encrypts all traffic with TLS 1.3. 'crc' authenticates peers with the same "
                    + "certificates but sends checksummed frames unencrypted."
            )
            {
                Choices = ["crc", "secure"],
            },
            new(
                "ms_local_sockets",
                OptionKind.Flag,
                "true",
                "Use Unix domain sockets instead of TCP for data-plane connections within a host, which reduces CPU "
                    + "usage."
            ),
            new(
                "tls_dir",
                OptionKind.Text,
                "$cluster_dir/tls",
                "Directory that contains the CA certificate (ca.crt), and the certificate and key (NAME.crt, "
                    + "NAME.key) of each entity on this host."
            ),
            new("log_level", OptionKind.Choice, "info", "Minimum severity of messages to log.")
            {
                Choices = ["trace", "debug", "info", "warning", "error"],
            },
            new(
                "metrics",
                OptionKind.Flag,
                "true",
                "Serve Prometheus metrics at /metrics. The endpoint uses plain HTTP and requires no authentication."
            ),
            new(
                "metrics_addr",
                OptionKind.Address,
                null,
                "Address on which a daemon serves metrics. If not set, the daemon uses the IP address of its gRPC "
                    + "service with port 9283 (monitors) or 26800 + N (osd.N). If that IP address is a loopback "
                    + "address, the daemon selects any free port."
            ),
            new(
                "ms_connect_timeout",
                OptionKind.Duration,
                "5s",
                "Time allowed to establish and authenticate a data-plane connection."
            )
            {
                Min = 0.05,
                Max = 300,
            },
            new(
                "ms_tcp_user_timeout",
                OptionKind.Duration,
                "10s",
                "Time that transmitted data may remain unacknowledged before the peer's host is considered dead and "
                    + "the connection is closed (TCP_USER_TIMEOUT). Clients use six times this value."
            )
            {
                Min = 1,
                Max = 3600,
            },
            new(
                "ms_tcp_keepalive_idle",
                OptionKind.Duration,
                "15s",
                "Time a connection may be idle before TCP keepalive probes are sent. The connection is closed after "
                    + "three unanswered probes."
            )
            {
                Min = 1,
                Max = 7200,
            },
            new(
                "ms_max_connections",
                OptionKind.Number,
                "16384",
                "Maximum number of concurrent data-plane connections to a daemon. A quarter of them are reserved for "
                    + "OSDs. At the limit, the daemon either rejects the new connection or closes a connection from "
                    + "the client with the most connections."
            )
            {
                Min = 8,
                Max = 1_000_000,
            },
            new(
                "ms_max_control_connections",
                OptionKind.Number,
                "2048",
                "Maximum number of concurrent gRPC connections from clients to a daemon. At the limit, "
                    + "the daemon closes a connection from the client with the most connections."
            )
            {
                Min = 8,
                Max = 1_000_000,
            },
            new(
                "ms_send_queue_bytes",
                OptionKind.Bytes,
                "64MiB",
                "Maximum amount of reply data queued for one slow client. Above this limit, the daemon stops reading "
                    + "that client's requests."
            )
            {
                Min = 1 << 20,
                Max = 1L << 34,
            },
        ];
}
