using System.Collections.Immutable;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// All health codes with their initial severities. Alerting needs to know them before they are raised. The code for a
/// client's certificate is omitted, because it is reported only to that client.
/// </summary>
public static class HealthCodes
{
    private static readonly string[] Errors =
    [
        "DATA_LOST",
        "MON_DISK_CRIT",
        "MON_HISTORY_LOST",
        "OSD_DIVERGENT_HISTORY",
        "OSD_FULL",
        "OSD_SCRUB_ERRORS",
        "PG_DAMAGED",
        "PG_ORPHANED",
        "PG_RECOVERY_FULL",
        "OSD_KEY_MISSING",
        "SERVICE_KEY_LOST",
    ];

    private static readonly string[] Warnings =
    [
        "CA_CERTIFICATE_EXPIRING",
        "CA_ROTATION_INCOMPLETE",
        "CLIENT_CONNECTIONS_REJECTED",
        "CLIENT_EXCEEDS_LIMITS",
        "S3_CLIENT_EXCEEDS_LIMITS",
        "CLIENT_PREFIX_EMPTY",
        "DAEMON_CERTIFICATE_EXPIRING",
        "DAEMON_METRICS_UNAVAILABLE",
        "DAEMON_OLD_VERSION",
        "FAILED_DAEMON",
        "HOST_IN_MAINTENANCE",
        "LOW_RECOVERY_SPACE",
        "MON_CLOCK_SKEW",
        "MON_DISK_LOW",
        "MON_DOWN",
        "MON_NOT_JOINED",
        "MON_NO_REDUNDANCY",
        "OBJECT_UNFOUND",
        "OPERATION_FAILED",
        "OPERATION_STALLED",
        "OSDMAP_FLAGS",
        "OSD_BACKFILLFULL",
        "OSD_DISK_FAILING",
        "OSD_DOWN",
        "OSD_FLAGS",
        "OSD_HOST_DOWN",
        "OSD_HOST_MISMATCH",
        "OSD_NEARFULL",
        "OSD_NEVER_STARTED",
        "OSD_NOT_IN_CRUSH_MAP",
        "OSD_NOT_REPORTING",
        "OSD_SLOW_DISK",
        "OSD_SLOW_PING_TIME_BACK",
        "OSD_SLOW_PING_TIME_FRONT",
        "OSD_TOO_MANY_REPAIRS",
        "OSD_WRITES_THROTTLED",
        "PG_AVAILABILITY",
        "PG_BACKFILL_FULL",
        "PG_DEGRADED",
        "PG_NOT_DEEP_SCRUBBED",
        "PG_NOT_SCRUBBED",
        "POOL_BACKFILLFULL",
        "POOL_FULL",
        "POOL_NEAR_FULL",
        "POOL_NEAR_MAP_LIMIT",
        "POOL_NOT_FAULT_TOLERANT",
        "POOL_NO_REDUNDANCY",
        "POOL_WEAK_REDUNDANCY",
        "RECENT_CRASH",
        "SLOW_OPS",
        "TOO_FEW_OSDS",
        "TOO_MANY_PGS",
        "TOO_MANY_SNAPSHOTS",
        "VOLUME_CATALOG_UNAVAILABLE",
        "VOLUME_DAMAGED",
        "VOLUME_IO_BLOCKED",
        "MON_CA_KEY_MISSING",
        "MON_KEY_REVOKED",
        "NETWORK_UNENCRYPTED",
        "OSD_KEY_ROTATION_PENDING",
        "OSD_UNENCRYPTED",
        "RECOVERY_KEY_UNCONFIRMED",
        "SECRET_STORE_FULL",
        "SERVICE_LOCKED_OUT",
        "GATEWAY_ERROR",
        "GATEWAY_DOWN",
        "BACKUP_FAILING",
        "STANDBY_STALE",
        "BACKUP_SERVICE_DOWN",
        "SERVICE_CERTIFICATE_EXPIRING",
        "SERVICE_DOWN",
    ];

    public static ImmutableSortedDictionary<string, HealthSeverity> All { get; } =
        Errors
            .Select(static code => KeyValuePair.Create(code, HealthSeverity.HealthErr))
            .Concat(Warnings.Select(static code => KeyValuePair.Create(code, HealthSeverity.HealthWarn)))
            .ToImmutableSortedDictionary(StringComparer.Ordinal);

    public static bool IsKnown(string code) => All.ContainsKey(code) || code == "CLIENT_CERTIFICATE_EXPIRING";
}
