# Alerts of a Cairn cluster for Prometheus. Each has the command that shows more or helps; capitals stand for what it shows.
# What health says under a code is explained in health.md. A check that was muted (cairn health mute) alarms nobody.
groups:
  - name: "cairn: who watches"
    rules:
      - alert: CairnNotWatched
        expr: absent(ceph_health_status)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Nobody tells Prometheus how the cluster is: no monitor leads, or none is asked"
          command: "cairn mon stat"
      - alert: CairnNoLeader
        expr: max by (cluster) (cairn_mon_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No monitor leads: data is served, and nothing can be changed. More than half of the monitors must run"
          command: "cairn mon stat"
      - alert: CairnDaemonSilent
        expr: up{job="ceph"} == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The daemon at {{ $labels.instance }} gives no metrics: it is down, or a firewall is between"
          command: "cairn health detail"
  - name: "cairn: data"
    rules:
      - alert: CairnDataUnavailable
        expr: (ceph_health_detail{name="PG_AVAILABILITY"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Some placement groups serve nobody"
          command: "cairn pg dump --state peering; cairn osd tree"
      - alert: CairnDataDamaged
        expr: (ceph_health_detail{name=~"PG_DAMAGED|OSD_SCRUB_ERRORS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Some copies of objects are damaged, or can't be found: have them made anew from good ones"
          command: "cairn pg list-inconsistent PG; cairn scrub --repair PG"
      - alert: CairnObjectsUnfound
        expr: (ceph_health_detail{name="OBJECT_UNFOUND"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No OSD that is up has the newest version of some objects: start all that are down"
          command: "cairn pg dump --state recovery_unfound; cairn osd tree"
      - alert: CairnHistoryLost
        expr: >-
          (ceph_health_detail{name=~"MON_HISTORY_LOST|OSD_FOREIGN_HISTORY|PG_ORPHANED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "OSDs and monitors know different pasts. Restart none of them before you have read what to do"
          command: "cairn health detail"
      - alert: CairnCopiesMissing
        expr: (ceph_health_detail{name="PG_DEGRADED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "For an hour some objects have had fewer copies than they should"
          command: "cairn pg stat; cairn osd tree"
      - alert: CairnSlowOperations
        expr: (ceph_health_detail{name="SLOW_OPS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Clients have waited for an answer for more than 30 seconds"
          command: "cairn health detail; cairn osd ops ID --slow"
      - alert: CairnSlowWrites
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(cairn_osd_op_latency_seconds_bucket{type="write"}[5m]))) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "One write in a hundred takes more than a second"
          command: "cairn osd perf"
  - name: "cairn: space"
    rules:
      - alert: CairnFull
        expr: (ceph_health_detail{name=~"OSD_FULL|PG_RECOVERY_FULL"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "OSDs are full: writes are refused"
          command: "cairn osd df; cairn osd set-ratios --full 0.97"
      - alert: CairnNearlyFull
        expr: >-
          (ceph_health_detail{name=~"OSD_NEARFULL|OSD_BACKFILLFULL|PG_BACKFILL_FULL"} == 1) unless on (cluster, name) cairn_health_muted
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "OSDs are nearly full: add disks, or remove data"
          command: "cairn osd df; cairn balancer status"
      - alert: CairnFillsUp
        expr: predict_linear(ceph_cluster_total_used_bytes[1d], 14 * 86400) > 0.85 * ceph_cluster_total_bytes
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "At the pace of the last day the cluster is nearly full within two weeks"
          command: "cairn df"
      - alert: CairnPoolNearlyFull
        expr: (ceph_health_detail{name=~"POOL_NEAR_FULL|POOL_BACKFILLFULL"} == 1) unless on (cluster, name) cairn_health_muted
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A pool is near its quota, or its OSDs are nearly full"
          command: "cairn health detail; cairn df"
      - alert: CairnTooManyPgs
        expr: (ceph_health_detail{name="TOO_MANY_PGS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "OSDs have more placement groups than they should: add OSDs, or remove pools"
          command: "cairn osd df; cairn pool autoscale-status"
      - alert: CairnPoolFull
        expr: (ceph_health_detail{name="POOL_FULL"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A pool has reached its quota: writes to it are refused"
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
      - alert: CairnHostDown
        expr: (ceph_health_detail{name="OSD_HOST_DOWN"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "All OSDs of a host are down"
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
          summary: "A daemon ended by itself, and has not come back"
          command: "cairn health detail; systemctl reset-failed UNIT; systemctl start UNIT"
      - alert: CairnDaemonCrashed
        expr: (ceph_health_detail{name="RECENT_CRASH"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A daemon crashed lately, or was killed"
          command: "cairn crash ls; cairn crash archive --all"
      - alert: CairnBadDisk
        expr: (ceph_health_detail{name=~"OSD_SLOW_DISK|OSD_TOO_MANY_REPAIRS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A disk is many times slower than its like, or returns wrong data: it is about to die"
          command: "cairn osd perf; cairn osd out ID"
      - alert: CairnSlowNetwork
        expr: >-
          (ceph_health_detail{name=~"OSD_SLOW_PING_TIME_BACK|OSD_SLOW_PING_TIME_FRONT"} == 1) unless on (cluster, name) cairn_health_muted
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Some OSDs take long to answer each other's heartbeats"
          command: "cairn health detail; ip -s link"
      - alert: CairnMonitorDiskFills
        expr: (ceph_health_detail{name=~"MON_DISK_LOW|MON_DISK_CRIT"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of a monitor is nearly full, and without room it ends"
          command: "cairn health detail"
      - alert: CairnClocksDiffer
        expr: (ceph_health_detail{name="MON_CLOCK_SKEW"} == 1) unless on (cluster, name) cairn_health_muted
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of some hosts differ"
          command: "cairn health detail; timedatectl set-ntp true"
      - alert: CairnCertificateEnds
        expr: >-
          (ceph_health_detail{name=~"DAEMON_CERTIFICATE_ENDS|CA_CERTIFICATE_ENDS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A certificate ends within 30 days: who has none is shut out"
          command: "cairn health detail; cairn auth issue NAME"
      - alert: CairnCaChangeIsUnfinished
        expr: (ceph_health_detail{name="CA_CHANGE_UNFINISHED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "The CA is being changed, and the old one is still trusted"
          command: "cairn auth rotate-ca"
      - alert: CairnScrubsAreLate
        expr: (ceph_health_detail{name=~"PG_NOT_DEEP_SCRUBBED|PG_NOT_SCRUBBED"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The copies of some PGs have not been compared for long"
          command: "cairn health detail; cairn scrub --deep PG"
      - alert: CairnMaintenanceLasts
        expr: (ceph_health_detail{name=~"HOST_IN_MAINTENANCE|OSD_FLAGS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "For a day some OSDs have been kept in: if they are down, their data gets no new copies"
          command: "cairn host ls; cairn host maintenance exit HOST"
      - alert: CairnClientsKeptOut
        expr: >-
          (ceph_health_detail{name=~"CLIENTS_KEPT_OUT"} == 1) unless on (cluster, name) cairn_health_muted
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Daemons turn clients away, since another client takes all that it can"
          command: "cairn health detail"
      - alert: CairnToBeTidied
        expr: >-
          (ceph_health_detail{name=~"DAEMON_METRICS_CLOSED|DAEMON_OLD_VERSION|MON_NOT_JOINED|OSDMAP_FLAGS|POOL_NO_REDUNDANCY|SNAPSHOTS_MANY|TOO_FEW_OSDS"} == 1) unless on (cluster, name) cairn_health_muted
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "For a day something has waited to be brought to its end: {{ $labels.name }}"
          command: "cairn health detail"
