using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>
/// Derives the remedies of a health check, a refused command or a waiting operation from the state of the cluster. Their
/// texts are never used, because daemons and clients contribute to them.
/// </summary>
public sealed class RemedyCatalog
{
    private readonly HealthInput _input;
    private readonly OsdRemedies _osds;
    private readonly PgRemedies _pgs;
    private readonly SpaceRemedies _space;
    private readonly FaultToleranceRemedies _faultTolerance;
    private readonly DaemonRemedies _daemons;
    private readonly ServiceRemedies _services;
    private readonly KeyRemedies _keys;
    private readonly OperationRemedies _operations;
    private readonly RefusalRemedies _refusals;
    private readonly WideningRemedies _widening;

    public RemedyCatalog(HealthInput input)
    {
        _input = input;
        _osds = new OsdRemedies(input);
        _space = new SpaceRemedies(input);
        _pgs = new PgRemedies(input, _osds, _space);
        _faultTolerance = new FaultToleranceRemedies(input, _pgs);
        _daemons = new DaemonRemedies(input, _osds);
        _services = new ServiceRemedies(input);
        _keys = new KeyRemedies(input, _osds);
        _operations = new OperationRemedies(input);
        _refusals = new RefusalRemedies(input, _pgs, _space, _daemons);
        _widening = new WideningRemedies(input, _space, _refusals);
    }

    /// <summary>Returns the remedies of a check, safest first.</summary>
    public Remedy[] For(HealthCheck check) => Sort(List(check));

    /// <summary>Whether refusals with a code depend on the state of the cluster, and therefore have remedies.</summary>
    public static bool HasRemedies(ErrorCode refusal) => RefusalRemedies.Covers(refusal);

    /// <summary>Whether an operation on OSDs is waiting, in which case <see cref="ForWaiting"/> applies to it.</summary>
    public static bool IsWaiting(OperationStatus status)
    {
        OperationRecord operation = status.Record;
        bool concernsOsds = operation.IsRunByLeader && operation.Kind != OperationKind.RotateCa;
        return concernsOsds && !operation.HasEnded && !operation.IsHalted && status.Message.Length > 0;
    }

    /// <summary>Returns the remedies of a command that was refused, safest first.</summary>
    public Remedy[] ForRefusal(Command command, ErrorCode refusal) => Sort(_refusals.For(command, refusal));

    /// <summary>
    /// Returns the remedies of an operation on OSDs, safest first. There are none while its data is moving as it should.
    /// </summary>
    public Remedy[] ForWaiting(OperationRecord operation)
    {
        Remedy[] obstacles = [.. _pgs.ForBlockedOperation()];
        return obstacles.Length == 0 ? [] : Sort([.. obstacles, .. OperationRemedies.Cancel(operation)]);
    }

    private static Remedy[] Sort(IEnumerable<Remedy> remedies) =>
        [.. remedies.Distinct().OrderBy(static remedy => remedy.Risk)];

    /// <summary>Lists the remedies of a check. Those with the same risk are in order of preference.</summary>
    private IEnumerable<Remedy> List(HealthCheck check)
    {
        string[] names = [.. check.Subjects.Select(static subject => subject.Name)];
        return check.Code switch
        {
            "PG_AVAILABILITY" => _pgs.ForUnavailable(),
            "PG_DEGRADED" => _pgs.ForDegraded(),
            "PG_DAMAGED" => _pgs.ForDamaged(names),
            "OBJECT_UNFOUND" => _pgs.ForUnfound(names),
            "DATA_LOST" => LossRemedies.ForRecordedLosses(_input),
            "OSD_SCRUB_ERRORS" => _pgs.ForScrubErrors(names),
            "PG_NOT_SCRUBBED" => _pgs.ForOverdueScrubs(names),
            "PG_NOT_DEEP_SCRUBBED" => _pgs.ForOverdueDeepScrubs(names),
            "SLOW_OPS" => ForEach(names, PgRemedies.ForSlowOps),
            "VOLUME_CATALOG_UNAVAILABLE" => _pgs.ForUnavailableCatalog(),
            "OSDMAP_FLAGS" => ForEach(names, static flag => [PgRemedies.Unset(flag)]),

            "OSD_DOWN" or "OSD_SLOW_DISK" or "OSD_TOO_MANY_REPAIRS" => ForEach(names, _daemons.ForFailed),
            "OSD_DISK_FAILING" or "FAILED_DAEMON" or "MON_DOWN" => ForEach(names, _daemons.ForFailed),
            "OSD_NEVER_STARTED" => ForEach(names, _daemons.ForNeverStarted),
            "OSD_NOT_IN_CRUSH_MAP" => ForEach(names, _daemons.ForUnplaced),
            "OSD_HOST_MISMATCH" => ForEach(names, _daemons.ForHostMismatch),
            "OSD_NOT_REPORTING" => DaemonRemedies.ForSilentOsds(),
            "OSD_HOST_DOWN" => [.. ForEach(names, DaemonRemedies.ForDownHost), .. _osds.ForDownOsds()],
            "OSD_SLOW_PING_TIME_FRONT" or "OSD_SLOW_PING_TIME_BACK" => DaemonRemedies.ForSlowNetwork(),
            "OSD_FLAGS" => ForEach(names, DaemonRemedies.ForNoOut),
            "HOST_IN_MAINTENANCE" => ForEach(names, DaemonRemedies.ForMaintenance),
            "RECENT_CRASH" => DaemonRemedies.ForCrashes(names),
            "DAEMON_OLD_VERSION" => DaemonRemedies.ForMixedVersions(),
            "MON_CLOCK_SKEW" => DaemonRemedies.ForClockSkew(),
            "MON_DISK_LOW" or "MON_DISK_CRIT" => ForEach(names, _daemons.ForFullMonitorDisk),
            "MON_NOT_JOINED" => ForEach(names, _daemons.ForJoiningMonitor),
            "MON_NO_REDUNDANCY" => DaemonRemedies.ForTooFewMonitors(),
            "MON_HISTORY_LOST" => _daemons.ForLostHistory(names),
            "OSD_DIVERGENT_HISTORY" => ForEach(names, _daemons.ForDivergentOsd),
            "PG_ORPHANED" => ForEach(names, _daemons.ForOrphanedPgs),

            "OSD_NEARFULL" or "OSD_BACKFILLFULL" or "POOL_BACKFILLFULL" => _space.ForShortage(),
            "PG_BACKFILL_FULL" or "LOW_RECOVERY_SPACE" or "OSD_WRITES_THROTTLED" => _space.ForShortage(),
            "OSD_FULL" or "PG_RECOVERY_FULL" => _space.ForFullOsds(),
            "POOL_FULL" or "POOL_NEAR_FULL" => ForEach(check.Subjects, SpaceRemedies.ForQuota),
            "POOL_NO_REDUNDANCY" => ForEach(names, _widening.ForSingleReplica),
            "POOL_WEAK_REDUNDANCY" => _widening.ForWeakPools(names),
            "POOL_NOT_FAULT_TOLERANT" => ForEach(names, _faultTolerance.For),
            "POOL_NEAR_MAP_LIMIT" or "TOO_MANY_SNAPSHOTS" => SpaceRemedies.ForTooMuchMetadata(),
            "TOO_FEW_OSDS" => _pgs.ForTooFewOsds(),
            "TOO_MANY_PGS" => SpaceRemedies.ForTooManyPgs(),
            "VOLUME_IO_BLOCKED" => SpaceRemedies.ForBlockedVolumes(),
            "VOLUME_DAMAGED" => ForEach(names, SpaceRemedies.ForDamagedVolume),

            "OPERATION_FAILED" => ForEach(names, _operations.ForFailed),
            "OPERATION_STALLED" => [.. _pgs.ForBlockedOperation(), .. ForEach(names, _operations.ForStalled)],

            "SERVICE_DOWN" => ForEach(names, _services.ForDown),
            "GATEWAY_ERROR" => ServiceRemedies.ForGatewayErrors(),
            "GATEWAY_DOWN" => ServiceRemedies.ForMissingS3Gateway(),
            "BACKUP_FAILING" => ServiceRemedies.ForFailingBackups(),
            "STANDBY_STALE" => ServiceRemedies.ForStaleStandbys(),
            "BACKUP_SERVICE_DOWN" => ServiceRemedies.ForMissingBackupService(),
            "DAEMON_METRICS_UNAVAILABLE" => ForEach(check.Subjects, ServiceRemedies.ForUnavailableMetrics),
            "S3_CLIENT_EXCEEDS_LIMITS" => ServiceRemedies.ForExcessiveS3Clients(),
            "CLIENT_CONNECTIONS_REJECTED" => ServiceRemedies.ForRejectedClients(),
            "CLIENT_EXCEEDS_LIMITS" => ForEach(check.Subjects, ServiceRemedies.ForExcessiveClient),

            "DAEMON_CERTIFICATE_EXPIRING" or "CLIENT_CERTIFICATE_EXPIRING" or "SERVICE_CERTIFICATE_EXPIRING" => ForEach(
                check.Subjects,
                KeyRemedies.ForExpiringCertificate
            ),
            "CA_CERTIFICATE_EXPIRING" => KeyRemedies.ForExpiringCa(),
            "CA_ROTATION_INCOMPLETE" => KeyRemedies.ForCaRotation(),
            "MON_CA_KEY_MISSING" => [KeyRemedies.RestoreCaKey()],
            "MON_KEY_REVOKED" => ForEach(check.Subjects, KeyRemedies.ForRevokedMonitorKey),
            "NETWORK_UNENCRYPTED" => KeyRemedies.ForUnencryptedNetwork(),
            "RECOVERY_KEY_UNCONFIRMED" => KeyRemedies.ForUnconfirmedRecoveryKey(),
            "OSD_KEY_MISSING" => ForEach(names, _keys.ForMissingDiskKey),
            "OSD_KEY_ROTATION_PENDING" => ForEach(names, _keys.ForOldDiskKey),
            "OSD_UNENCRYPTED" => ForEach(names, _keys.ForUnencryptedOsd),
            "SERVICE_KEY_LOST" => KeyRemedies.ForLostServiceKey(),
            "SERVICE_LOCKED_OUT" => KeyRemedies.ForLockedOutService(),
            "CLIENT_PREFIX_EMPTY" => ForEach(names, KeyRemedies.ForEmptyPrefix),
            "SECRET_STORE_FULL" => ForEach(names, KeyRemedies.ForTooManySecrets),

            // RemedyTests fails for a code that is missing above. A monitor must still report the check.
            _ => [],
        };
    }
}
