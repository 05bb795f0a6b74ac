# promtool test rules alerts-test.yml
rule_files: [ ../../../docs/prometheus/alerts.yml ]
evaluation_interval: 1m
tests:
  - name: a health check fires an alert after its pending period, unless it is muted
    interval: 1m
    input_series:
      - series: 'ceph_health_status{instance="x"}'
        values: '1x20'
      - series: 'ceph_health_detail{instance="x",name="OSD_DOWN",severity="HEALTH_WARN"}'
        values: '1x20'
      - series: 'cairn_health_muted{instance="x",name="OSD_DOWN"}'
        values: '_x9 1x10'
    alert_rule_test:
      - alertname: CairnOsdDown
        eval_time: 4m
        exp_alerts: []
      - alertname: CairnOsdDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, instance: x, name: OSD_DOWN }
            exp_annotations:
              summary: An OSD is down
              command: cairn osd tree; journalctl -u cairn-osd@ID
      - alertname: CairnOsdDown
        eval_time: 15m
        exp_alerts: []
      - alertname: CairnMetricsAbsent
        eval_time: 15m
        exp_alerts: []
  - name: the no-leader alert fires only if no monitor has a leader
    interval: 1m
    input_series:
      - series: 'cairn_mon_has_leader{ceph_daemon="mon.a"}'
        values: '1x5 0x10'
      - series: 'cairn_mon_has_leader{ceph_daemon="mon.b"}'
        values: '0x15'
    alert_rule_test:
      - alertname: CairnNoLeader
        eval_time: 5m
        exp_alerts: []
      - alertname: CairnNoLeader
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "The monitors have no leader: I/O continues, but the cluster cannot be changed until a majority of them are running"
              command: cairn mon stat
      - alertname: CairnMetricsAbsent
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Cluster health metrics are missing: the monitors have no leader, or no monitor is being scraped"
              command: cairn mon stat
