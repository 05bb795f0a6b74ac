namespace Cairn.Cluster.Tests.Harness;

/// <summary>
/// The timer profile of test clusters: timeouts that a slow machine does not reach, and short intervals between
/// reports.
/// </summary>
internal static class Timers
{
    /// <summary>
    /// For tests in which an OSD hangs or is partitioned. A killed OSD is detected at once, whatever the grace period.
    /// </summary>
    public static readonly string[] FailureDetection = ["osd_heartbeat_grace=5s", "ms_connect_timeout=5s"];

    private static readonly string[] Profile =
    [
        "osd_heartbeat_grace=1h",
        "osd_disk_timeout=1h",
        "mon_disk_timeout=1h",
        "mon_osd_down_out_interval=1h",
        "mon_osd_max_markdown_count=1000",
        "mon_clock_drift_allowed=1h",
        "mon_election_timeout=1s",
        "osd_mon_report_interval=500ms",
        "ms_connect_timeout=4m",
        "client_mount_timeout=4m",
        "rados_mon_op_timeout=4m",
        // Otherwise a test that is slow enough sees PGs peer again right after it has waited for them.
        "balancer_interval=1h",
    ];

    /// <summary>
    /// A test's own <c>NAME=VALUE</c> settings, followed by those of the profile that they do not override.
    /// </summary>
    public static IEnumerable<string> With(IEnumerable<string> settings) =>
        settings.UnionBy(Profile, static s => s.Split('=')[0].Trim());
}
