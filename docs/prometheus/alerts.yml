# Prometheus alerting rules for a Cairn cluster. Each alert suggests commands to diagnose or fix it; uppercase words are placeholders.
# The health check codes are described in health.md. A muted check (cairn health mute) does not raise an alert.
groups:
  - name: "cairn: monitoring"
    rules:
      - alert: CairnMetricsAbsent
        expr: absent(ceph_health_status)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Cluster health metrics are missing: the monitors have no leader, or no monitor is being scraped"
          command: "cairn mon stat"
      - alert: CairnNoLeader
        expr: max by (cluster) (cairn_mon_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The monitors have no leader: I/O continues, but the cluster cannot be changed until a majority of them are running"
          command: "cairn mon stat"
      - alert: CairnDaemonUnreachable
        expr: up{job="ceph"} == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Cannot scrape the daemon at {{ $labels.instance }}: it is down or blocked by a firewall"
          command: "cairn health detail"
  - name: "cairn: data"
    rules:
      - alert: CairnDataUnavailable
        expr: (ceph_health_detail{name="PG_AVAILABILITY"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Some placement groups are inactive and cannot serve I/O"
          command: "cairn pg dump --state peering; cairn osd tree"
      - alert: CairnDataDamaged
        expr: (ceph_health_detail{name=~"PG_DAMAGED|OSD_SCRUB_ERRORS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Some object replicas are damaged or missing; repair them from healthy replicas"
          command: "cairn pg list-inconsistent PG; cairn scrub --repair PG"
      - alert: CairnObjectsUnfound
        expr: (ceph_health_detail{name="OBJECT_UNFOUND"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The latest version of some objects is not on any OSD that is up; start all OSDs that are down"
          command: "cairn pg dump --state recovery_unfound; cairn osd tree"
      - alert: CairnDataLost
        expr: (ceph_health_detail{name="DATA_LOST"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Data has been given up; restore what is affected, and acknowledge the loss"
          command: "cairn loss ls"
      - alert: CairnHistoryLost
        expr: >-
          (ceph_health_detail{name=~"MON_HISTORY_LOST|OSD_DIVERGENT_HISTORY|PG_ORPHANED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The map histories of the OSDs and the monitors have diverged; read health.md before restarting any daemon"
          command: "cairn health detail"
      - alert: CairnDataDegraded
        expr: (ceph_health_detail{name="PG_DEGRADED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Some objects have been degraded for more than an hour"
          command: "cairn pg stat; cairn osd tree"
      - alert: CairnSlowOperations
        expr: (ceph_health_detail{name="SLOW_OPS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Some client operations have been blocked for more than 30 seconds"
          command: "cairn health detail; cairn osd ops ID --slow"
      - alert: CairnSlowWrites
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(cairn_osd_op_latency_seconds_bucket{type="write"}[5m]))) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile of write latency is above 1 second"
          command: "cairn osd perf"
  - name: "cairn: space"
    rules:
      - alert: CairnFull
        expr: (ceph_health_detail{name=~"OSD_FULL|PG_RECOVERY_FULL"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "One or more OSDs are full, and writes are being rejected"
          command: "cairn osd df; cairn osd set-ratios --full 0.97"
      - alert: CairnNearlyFull
        expr: >-
          (ceph_health_detail{name=~"OSD_NEARFULL|OSD_BACKFILLFULL|PG_BACKFILL_FULL|OSD_WRITES_THROTTLED"} == 1)
          unless on (cluster, name) cairn_health_muted
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One or more OSDs are nearly full; add disks or delete data"
          command: "cairn osd df; cairn balancer status"
      - alert: CairnPredictedFull
        expr: predict_linear(ceph_cluster_total_used_bytes[1d], 14 * 86400) > 0.85 * ceph_cluster_total_bytes
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "At the growth rate of the last 24 hours, the cluster will be nearly full within two weeks"
          command: "cairn df"
      - alert: CairnPoolNearlyFull
        expr: (ceph_health_detail{name=~"POOL_NEAR_FULL|POOL_BACKFILLFULL"} == 1) unless on (cluster, name) cairn_health_muted
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A pool is near its quota, or its OSDs are nearly full"
          command: "cairn health detail; cairn df"
      - alert: CairnVolumeUnavailable
        expr: >-
          (ceph_health_detail{name=~"VOLUME_CATALOG_UNAVAILABLE|VOLUME_DAMAGED|VOLUME_IO_BLOCKED"} == 1)
          unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Volumes need attention: {{ $labels.name }}"
          command: "cairn health detail; cairn volume ls"
      - alert: CairnTooManyPgs
        expr: (ceph_health_detail{name="TOO_MANY_PGS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "There are too many placement groups per OSD; add OSDs or remove pools"
          command: "cairn osd df; cairn pool autoscale-status"
      - alert: CairnPoolFull
        expr: (ceph_health_detail{name="POOL_FULL"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A pool has reached its quota, and writes to it are being rejected"
          command: "cairn health detail; cairn pool set POOL quota_max_bytes 0"
  - name: "cairn: daemons and hosts"
    rules:
      - alert: CairnOsdDown
        expr: (ceph_health_detail{name="OSD_DOWN"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "An OSD is down"
          command: "cairn osd tree; journalctl -u cairn-osd@ID"
      - alert: CairnOsdsNotReporting
        expr: (ceph_health_detail{name="OSD_NOT_REPORTING"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "No OSD is reporting to the monitors"
          command: "cairn health detail; cairn osd tree"
      - alert: CairnHostDown
        expr: (ceph_health_detail{name="OSD_HOST_DOWN"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "All OSDs on a host are down"
          command: "cairn osd tree"
      - alert: CairnMonitorDown
        expr: (ceph_health_detail{name="MON_DOWN"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A monitor is down"
          command: "cairn mon stat; journalctl -u cairn-mon@ID"
      - alert: CairnDaemonFailed
        expr: (ceph_health_detail{name="FAILED_DAEMON"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A daemon exited with an error and has not restarted"
          command: "cairn health detail; systemctl reset-failed UNIT; systemctl start UNIT"
      - alert: CairnServiceDown
        expr: (ceph_health_detail{name="SERVICE_DOWN"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A gateway, console or backup service is down"
          command: "cairn health detail; cairn service ls"
      - alert: CairnGatewayError
        expr: (ceph_health_detail{name=~"GATEWAY_ERROR|GATEWAY_DOWN"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "An S3 gateway or a console needs attention"
          command: "cairn health detail; journalctl -u cairn-s3 -u cairn-web"
      - alert: CairnBackupFailing
        expr: >-
          (ceph_health_detail{name=~"BACKUP_FAILING|BACKUP_SERVICE_DOWN|STANDBY_STALE"} == 1)
          unless on (cluster, name) cairn_health_muted
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Backups of volumes are late or failing"
          command: "cairn health detail; cairn backup status"
      - alert: CairnDaemonCrashed
        expr: (ceph_health_detail{name="RECENT_CRASH"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A daemon recently crashed or was killed"
          command: "cairn crash ls; cairn crash archive --all"
      - alert: CairnBadDisk
        expr: (ceph_health_detail{name=~"OSD_DISK_FAILING|OSD_SLOW_DISK|OSD_TOO_MANY_REPAIRS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A disk has SMART warnings, is much slower than its peers or is returning corrupt data, and may be about to fail"
          command: "cairn osd perf; cairn osd out ID"
      - alert: CairnSlowNetwork
        expr: >-
          (ceph_health_detail{name=~"OSD_SLOW_PING_TIME_BACK|OSD_SLOW_PING_TIME_FRONT"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Heartbeats between some OSDs are slow"
          command: "cairn health detail; ip -s link"
      - alert: CairnMonitorDiskLow
        expr: (ceph_health_detail{name=~"MON_DISK_LOW|MON_DISK_CRIT"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A monitor is low on disk space and will shut down if it runs out"
          command: "cairn health detail"
      - alert: CairnClockSkew
        expr: (ceph_health_detail{name="MON_CLOCK_SKEW"} == 1) unless on (cluster, name) cairn_health_muted
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Clock skew has been detected between hosts"
          command: "cairn health detail; timedatectl set-ntp true"
      - alert: CairnServiceCertificateExpiring
        expr: (ceph_health_detail{name="SERVICE_CERTIFICATE_EXPIRING"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A certificate of a service expires soon"
          command: "cairn health detail; cairn service ls"
      - alert: CairnCertificateExpiring
        expr: >-
          (ceph_health_detail{name=~"DAEMON_CERTIFICATE_EXPIRING|CA_CERTIFICATE_EXPIRING"} == 1)
          unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A certificate expires within 30 days; daemons with expired certificates cannot connect"
          command: "cairn health detail; cairn auth issue NAME"
      - alert: CairnCaRotationIncomplete
        expr: (ceph_health_detail{name="CA_ROTATION_INCOMPLETE"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "A CA rotation is incomplete, and the old CA is still trusted"
          command: "cairn auth rotate-ca"
      - alert: CairnCaKeyMissing
        expr: (ceph_health_detail{name="MON_CA_KEY_MISSING"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "Too few monitors have the CA key; hosts cannot join while one is down"
          command: "cairn health detail"
      - alert: CairnMonitorKeyRevoked
        expr: (ceph_health_detail{name="MON_KEY_REVOKED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A monitor runs with a key that has been revoked or replaced"
          command: "cairn health detail"
      - alert: CairnDiskKeyMissing
        expr: (ceph_health_detail{name="OSD_KEY_MISSING"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Encrypted OSDs cannot unlock their disks after a restart"
          command: "cairn health detail"
      - alert: CairnClientPrefixEmpty
        expr: (ceph_health_detail{name="CLIENT_PREFIX_EMPTY"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A client's capabilities have an empty object prefix, which restricts nothing"
          command: "cairn health detail"
      - alert: CairnServiceKeyLost
        expr: (ceph_health_detail{name="SERVICE_KEY_LOST"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "S3 access keys or backup targets are unusable after a monitor recovery"
          command: "cairn secret check"
      - alert: CairnServiceLockedOut
        expr: (ceph_health_detail{name="SERVICE_LOCKED_OUT"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Buckets or backup targets are suspended after a lockout"
          command: "cairn secret check"
      - alert: CairnSecretStoreFull
        expr: (ceph_health_detail{name="SECRET_STORE_FULL"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Clients cannot store further secrets"
          command: "cairn health detail"
      - alert: CairnEncryptionKeysAtRisk
        expr: (ceph_health_detail{name=~"OSD_KEY_ROTATION_PENDING|RECOVERY_KEY_UNCONFIRMED"} == 1)
          unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A key rotation is unfinished, or the recovery key has no confirmed copy"
          command: "cairn health detail"
      - alert: CairnDataUnencrypted
        expr: (ceph_health_detail{name=~"NETWORK_UNENCRYPTED|OSD_UNENCRYPTED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "Data is sent or stored without encryption"
          command: "cairn health detail"
      - alert: CairnScrubsOverdue
        expr: (ceph_health_detail{name=~"PG_NOT_DEEP_SCRUBBED|PG_NOT_SCRUBBED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Some placement groups have not been scrubbed in time"
          command: "cairn health detail; cairn scrub --deep PG"
      - alert: CairnOperationStalled
        expr: (ceph_health_detail{name=~"OPERATION_FAILED|OPERATION_STALLED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A long operation has failed or is making no progress"
          command: "cairn operation ls"
      - alert: CairnProlongedMaintenance
        expr: (ceph_health_detail{name=~"HOST_IN_MAINTENANCE|OSD_FLAGS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "Some OSDs have been in maintenance or set to noout for a day; their data is not recovered while they are down"
          command: "cairn host ls; cairn host maintenance exit HOST"
      - alert: CairnClientsRejected
        expr: >-
          (ceph_health_detail{name=~"CLIENT_CONNECTIONS_REJECTED|CLIENT_EXCEEDS_LIMITS|S3_CLIENT_EXCEEDS_LIMITS"} == 1)
          unless on (cluster, name) cairn_health_muted
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Daemons are rejecting or delaying clients because one is exhausting their resources"
          command: "cairn health detail"
      - alert: CairnHostLossNotTolerated
        expr: >-
          (ceph_health_detail{name=~"LOW_RECOVERY_SPACE|MON_NO_REDUNDANCY|POOL_NOT_FAULT_TOLERANT|POOL_WEAK_REDUNDANCY"} == 1)
          unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The cluster would not survive the loss of a host, or not recover from it"
          command: "cairn health detail"
      - alert: CairnPersistentWarning
        expr: >-
          (ceph_health_detail{name=~"DAEMON_METRICS_UNAVAILABLE|DAEMON_OLD_VERSION|MON_NOT_JOINED|OSDMAP_FLAGS|OSD_NEVER_STARTED"} == 1
          or ceph_health_detail{name=~"POOL_NEAR_MAP_LIMIT|POOL_NO_REDUNDANCY|TOO_MANY_SNAPSHOTS|TOO_FEW_OSDS|OSD_NOT_IN_CRUSH_MAP"} == 1
          or ceph_health_detail{name=~"OSD_HOST_MISMATCH"} == 1)
          unless on (cluster, name) cairn_health_muted
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "Health check {{ $labels.name }} has been unresolved for more than a day"
          command: "cairn health detail"
