using System.Collections.Immutable;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// All health codes with their initial severities. Alerting needs to know them before they are raised. The code for a client's certificate
/// is omitted, because it is reported only to that client.
/// </summary>
public static class HealthCodes
{
    private static readonly string[] Errors =
    [
        "MON_DISK_CRIT", "MON_HISTORY_LOST", "OSD_FOREIGN_HISTORY", "OSD_FULL", "OSD_SCRUB_ERRORS", "PG_DAMAGED", "PG_ORPHANED",
        "PG_RECOVERY_FULL",
    ];

    private static readonly string[] Warnings =
    [
        "HOST_IN_MAINTENANCE", "OSD_FLAGS", "OSD_SLOW_PING_TIME_BACK", "OSD_SLOW_PING_TIME_FRONT", "PG_NOT_DEEP_SCRUBBED",
        "PG_NOT_SCRUBBED",
        "CA_CERTIFICATE_ENDS", "CLIENTS_KEPT_OUT", "DAEMON_CERTIFICATE_ENDS", "DAEMON_METRICS_CLOSED", "DAEMON_OLD_VERSION",
        "FAILED_DAEMON", "MON_CLOCK_SKEW", "MON_DISK_LOW", "MON_DOWN", "MON_NOT_JOINED", "OBJECT_UNFOUND", "OSDMAP_FLAGS",
        "OSD_BACKFILLFULL", "OSD_DOWN", "OSD_NEARFULL", "OSD_SLOW_DISK", "OSD_TOO_MANY_REPAIRS", "PG_AVAILABILITY", "PG_BACKFILL_FULL",
        "PG_DEGRADED", "POOL_FULL", "POOL_NO_REDUNDANCY", "RECENT_CRASH", "SLOW_OPS", "SNAPSHOTS_MANY", "TOO_FEW_OSDS",
        "OSD_HOST_DOWN", "POOL_BACKFILLFULL", "POOL_NEAR_FULL", "TOO_MANY_PGS", "CA_CHANGE_UNFINISHED",
    ];

    public static ImmutableSortedDictionary<string, HealthSeverity> All { get; } =
        Errors.Select(static code => KeyValuePair.Create(code, HealthSeverity.HealthErr))
            .Concat(Warnings.Select(static code => KeyValuePair.Create(code, HealthSeverity.HealthWarn)))
            .ToImmutableSortedDictionary(StringComparer.Ordinal);
}
