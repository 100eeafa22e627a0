# Tests of the member alerts. Each test lists the alerts that fire at a given time.
# An empty list means that none fires. `cargo xtask chart` runs them.
rule_files: [../members.yaml]
evaluation_interval: 1m
tests:
  - name: the old etcd accepts a write after a live switch
    interval: 1m
    input_series:
      - series: 'quorate_switch_stage{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", stage="Active", diverged="false"}'
        values: '1x4 stale'
      - series: 'quorate_switch_stage{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", stage="Active", diverged="true"}'
        values: '_x5 1x5'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="QuorateSwitchDiverged", cluster="orders"}', value: 1}
  - name: a healthy cluster is quiet for ten hours
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x600'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x600'
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x600'
      - series: 'process_start_time_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1700000000x600'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}'
        values: '0+6000x600'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}'
        values: '0+6x600'
      - series: 'etcd_server_request_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", type="Put", success="true", le="0.064"}'
        values: '0+6000x600'
      - series: 'etcd_server_request_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", type="Put", success="true", le="+Inf"}'
        values: '0+6000x600'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", le="0.032"}'
        values: '0+6000x600'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", le="+Inf"}'
        values: '0+6000x600'
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1000000000x600'
      - series: 'etcd_server_quota_backend_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '-1x600'
      - series: 'process_open_fds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '100x600'
      - series: 'process_max_fds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1000x600'
      - series: 'quorate_volume_free_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '5000000000x600'
      - series: 'quorate_volume_reserve_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '268435456x600'
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1x600'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1x600'
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1x600'
      - series: 'process_start_time_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1700000000x600'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}'
        values: '0+6000x600'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}'
        values: '0+6x600'
      - series: 'etcd_server_request_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", type="Put", success="true", le="0.064"}'
        values: '0+6000x600'
      - series: 'etcd_server_request_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", type="Put", success="true", le="+Inf"}'
        values: '0+6000x600'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", le="0.032"}'
        values: '0+6000x600'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", le="+Inf"}'
        values: '0+6000x600'
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1000000000x600'
      - series: 'etcd_server_quota_backend_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '8000000000x600'
      - series: 'process_open_fds{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '100x600'
      - series: 'process_max_fds{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1000x600'
      - series: 'quorate_volume_free_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '5000000000x600'
      - series: 'quorate_volume_reserve_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '268435456x600'
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '1x600'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '1x600'
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '1x600'
      - series: 'process_start_time_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '1700000000x600'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-2", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}'
        values: '0+6000x600'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-2", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}'
        values: '0+6x600'
      - series: 'etcd_server_request_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-2", type="Put", success="true", le="0.064"}'
        values: '0+6000x600'
      - series: 'etcd_server_request_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-2", type="Put", success="true", le="+Inf"}'
        values: '0+6000x600'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-2", le="0.032"}'
        values: '0+6000x600'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-2", le="+Inf"}'
        values: '0+6000x600'
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '1000000000x600'
      - series: 'etcd_server_quota_backend_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '8000000000x600'
      - series: 'process_open_fds{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '100x600'
      - series: 'process_max_fds{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '1000x600'
      - series: 'quorate_volume_free_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '5000000000x600'
      - series: 'quorate_volume_reserve_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '268435456x600'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 10h
        exp_samples: []
  - name: a member that is down raises one warning, although the verdict names it too
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '1x5 0x30 1x25'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", verdict="degraded"}'
        values: '1x60'
      - series: 'quorate_cluster_failures_tolerated{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x60'
      - series: 'quorate_cluster_member_fault{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", member="orders-2", reason="unreachable"}'
        values: '_x6 1x30 stale'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateMemberDown", pod="orders-2"}', value: 1}
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
  - name: a member that Prometheus cannot scrape raises a warning
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '0x60'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", verdict="healthy"}'
        values: '1x60'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="QuorateMemberDown", pod="orders-2"}', value: 1}
  - name: a lost quorum pages once, although requests fail too
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", verdict="healthy"}'
        values: '1x5 0x20 1x30'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", verdict="unavailable"}'
        values: '0x5 1x20 0x30'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x5 0x20 1x30'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}'
        values: '0x5 0+600x20 12000x30'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="QuorateNotAvailable"}', value: 1}
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="QuorateNotAvailable"}', value: 1}
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 28m
        exp_samples: []
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples: []
  - name: a cluster pages if no member knows its health, even with a leader
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", verdict="unknown"}'
        values: '1x60'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="QuorateNotAvailable"}', value: 1}
  - name: an unhealthy etcd in another job raises no alert
    interval: 1m
    input_series:
      - series: 'up{job="etcd", namespace="data", cluster="orders", pod="etcd-0"}'
        values: '0x60'
      - series: 'etcd_server_has_leader{job="etcd", namespace="data", cluster="orders", pod="etcd-0"}'
        values: '0x60'
      - series: 'etcd_server_leader_changes_seen_total{job="etcd", namespace="data", cluster="orders", pod="etcd-0"}'
        values: '0+1x60'
      - series: 'process_start_time_seconds{job="etcd", namespace="data", cluster="orders", pod="etcd-0"}'
        values: '0+100x60'
      - series: 'grpc_server_handled_total{job="etcd", namespace="data", cluster="orders", pod="etcd-0", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}'
        values: '0+50x60'
      - series: 'grpc_server_handled_total{job="etcd", namespace="data", cluster="orders", pod="etcd-0", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Internal"}'
        values: '0+50x60'
      - series: 'etcd_server_request_duration_seconds_bucket{job="etcd", namespace="data", cluster="orders", pod="etcd-0", type="Put", le="0.128"}'
        values: '0x60'
      - series: 'etcd_server_request_duration_seconds_bucket{job="etcd", namespace="data", cluster="orders", pod="etcd-0", type="Put", le="0.256"}'
        values: '0+9x60'
      - series: 'etcd_server_request_duration_seconds_bucket{job="etcd", namespace="data", cluster="orders", pod="etcd-0", type="Put", le="+Inf"}'
        values: '0+9x60'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", namespace="data", cluster="orders", pod="etcd-0", le="1.024"}'
        values: '0x60'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", namespace="data", cluster="orders", pod="etcd-0", le="2.048"}'
        values: '0+9x60'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", namespace="data", cluster="orders", pod="etcd-0", le="+Inf"}'
        values: '0+9x60'
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", namespace="data", cluster="orders", pod="etcd-0"}'
        values: '99+99x60'
      - series: 'etcd_server_quota_backend_bytes{job="etcd", namespace="data", cluster="orders", pod="etcd-0"}'
        values: '100x60'
      - series: 'process_open_fds{job="etcd", namespace="data", cluster="orders", pod="etcd-0"}'
        values: '99x60'
      - series: 'process_max_fds{job="etcd", namespace="data", cluster="orders", pod="etcd-0"}'
        values: '100x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: members before 0.4.0 page when they lose their leader or reject writes
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x10 0x10 1x30'
      - series: 'quorate_server_shortage{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", resource="quota"}'
        values: '0x30 1x30'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="QuorateNotAvailable"}', value: 1}
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 33m
        exp_samples:
          - {labels: '{alertname="QuorateOutOfSpace"}', value: 1}
  - name: a member that is cut off is named, and those that it blames are not
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '1x60'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", verdict="degraded"}'
        values: '1x60'
      - series: 'quorate_cluster_failures_tolerated{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x60'
      - series: 'quorate_cluster_member_fault{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", member="orders-2", reason="cut-off"}'
        values: '1x2 stale'
      - series: 'quorate_cluster_member_fault{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", member="orders-2", reason="behind"}'
        values: '_x3 1x30'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-2", verdict="unavailable"}'
        values: '1x60'
      - series: 'quorate_cluster_member_fault{job="quorate-member", namespace="data", cluster="orders", pod="orders-2", member="orders-0", reason="unreachable"}'
        values: '1x60'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="QuorateMemberDown", pod="orders-2"}', value: 1}
  - name: outages that are too short for their own alert page through the failed requests
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", verdict="healthy"}'
        values: '1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}'
        values: '0+600x30'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="QuorateRequestsFailingBadly"}', value: 1}
  - name: a member before 0.4.0 that lacks a leader warns, and its CORRUPT alarm pages
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '0x10 1x50'
      - series: 'etcd_debugging_server_alarms{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", alarm_type="CORRUPT"}'
        values: '_x20 1x10'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="QuorateMemberDown", pod="orders-1"}', value: 1}
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 24m
        exp_samples:
          - {labels: '{alertname="QuorateNotAvailable"}', value: 1}
  - name: a member before 0.4.0 does not hide an outage that the leader reports
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", verdict="unavailable"}'
        values: '1x60'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1x60'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="QuorateNotAvailable"}', value: 1}
  - name: one election is normal
    interval: 1m
    input_series:
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x10 2x60'
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1x10 2x60'
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '1x10 2x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
  - name: the leader changes every other minute
    interval: 1m
    input_series:
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0+0.5x60'
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '0+0.5x60'
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-2"}'
        values: '0+0.5x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="QuorateLeaderFlapping", cluster="orders"}', value: 1}
  - name: a member restarts twice, which an update may do
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '100x5 200x5 300x40'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []
  - name: a member restarts repeatedly
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '100x5 200x5 300x5 400x40'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateMemberRestarting", cluster="orders"}', value: 1}
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples: []
  - name: 2% of requests fail
    interval: 1m
    input_series:
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}'
        values: '0+98x60'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}'
        values: '0+2x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="QuorateRequestsFailing", cluster="orders"}', value: 1}
  - name: one request in ten fails
    interval: 1m
    input_series:
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}'
        values: '0+90x60'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Internal"}'
        values: '0+10x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="QuorateRequestsFailingBadly", cluster="orders"}', value: 1}
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="QuorateRequestsFailing", cluster="orders"}', value: 1}
          - {labels: '{alertname="QuorateRequestsFailingBadly", cluster="orders"}', value: 1}
  - name: client errors raise no alert
    interval: 1m
    input_series:
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}'
        values: '0+50x60'
      - series: 'grpc_server_handled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="InvalidArgument"}'
        values: '0+50x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: requests are slow
    interval: 1m
    input_series:
      - series: 'etcd_server_request_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", type="Put", success="true", le="0.128"}'
        values: '0+50x60'
      - series: 'etcd_server_request_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", type="Put", success="true", le="0.256"}'
        values: '0+100x60'
      - series: 'etcd_server_request_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", type="Put", success="true", le="+Inf"}'
        values: '0+100x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateRequestsSlow", cluster="orders"}', value: 1}
  - name: the slowest syncs take 0.8 s
    interval: 1m
    input_series:
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", le="0.512"}'
        values: '0+98x60'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", le="1.024"}'
        values: '0+100x60'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", le="2.048"}'
        values: '0+100x60'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", le="+Inf"}'
        values: '0+100x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateDiskSlow", cluster="orders"}', value: 1}
  - name: the history reaches its quota
    interval: 1m
    input_series:
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '7900000000x60'
      - series: 'etcd_server_quota_backend_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '8000000000x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateQuotaNearlyUsed", cluster="orders"}', value: 1}
  - name: the history grows towards its quota
    interval: 1m
    input_series:
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1000000000+20000000x200'
      - series: 'etcd_server_quota_backend_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '8000000000x200'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 2h30m
        exp_samples:
          - {labels: '{alertname="QuorateQuotaNearlyUsed", cluster="orders"}', value: 1}
  - name: the keys fill the memory
    interval: 1m
    input_series:
      - series: 'quorate_memory_state_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '890x20 910x40'
      - series: 'quorate_memory_state_limit_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1000x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 33m
        exp_samples:
          - {labels: '{alertname="QuorateMemoryNearlyUsed", cluster="orders"}', value: 1}
  - name: a volume fills up
    interval: 1m
    input_series:
      - series: 'quorate_volume_free_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1000000000-10000000x90'
      - series: 'quorate_volume_reserve_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '268435456x90'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="QuorateVolumeNearlyFull", cluster="orders"}', value: 1}
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="QuorateVolumeNearlyFull", cluster="orders"}', value: 1}
  - name: a member without a quota raises no quota alert
    interval: 1m
    input_series:
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1000000000+900000000x200'
      - series: 'etcd_server_quota_backend_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '-1x200'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples: []
  - name: a damaged history is not repaired
    interval: 1m
    input_series:
      - series: 'quorate_history_damaged{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x5 1x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="QuorateHistoryDamaged", cluster="orders"}', value: 1}
  - name: no scrub completes
    interval: 4m
    input_series:
      - series: 'quorate_history_scrub_last_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '-200000x400'
      - series: 'quorate_history_damaged{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x400'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 23h
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples:
          - {labels: '{alertname="QuorateScrubOverdue", cluster="orders"}', value: 1}
  - name: file descriptors run out
    interval: 1m
    input_series:
      - series: 'process_open_fds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '900x60'
      - series: 'process_max_fds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1000x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateFilesRunOut", cluster="orders"}', value: 1}
  - name: a full quota pages once for all members
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1x60'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", verdict="no-space"}'
        values: '1x60'
      - series: 'quorate_cluster_health{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", verdict="no-space"}'
        values: '1x60'
      - series: 'quorate_server_shortage{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", resource="quota"}'
        values: '1x60'
      - series: 'etcd_debugging_server_alarms{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", alarm_type="NOSPACE"}'
        values: '1x60'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="QuorateOutOfSpace"}', value: 1}
  - name: only unplanned leader changes are flapping
    interval: 1m
    input_series:
      - series: 'etcd_server_leader_changes_seen_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0+1x60'
      - series: 'quorate_raft_elections_won_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", cause="request"}'
        values: '0+1x30 30x30'
      - series: 'quorate_raft_elections_won_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", cause="timeout"}'
        values: '0x30 1+1x30'
    promql_expr_test:
      - expr: sum by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: sum by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="QuorateLeaderFlapping"}', value: 1}
  - name: a certificate is due before it is about to expire
    interval: 1m
    input_series:
      - series: 'quorate_tls_earliest_expiry_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", port="client", certificates="ca"}'
        values: '18000x300'
      - series: 'quorate_tls_renewal_due_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", port="client", certificates="ca"}'
        values: '3600x300'
    promql_expr_test:
      - expr: sum by (alertname, reason) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: sum by (alertname, reason) (ALERTS{alertstate="firing"})
        eval_time: 4h
        exp_samples:
          - {labels: '{alertname="QuorateMemberCertificateExpires"}', value: 1}
      - expr: sum by (alertname, reason) (ALERTS{alertstate="firing"})
        eval_time: 290m
        exp_samples:
          - {labels: '{alertname="QuorateMemberCertificateExpires"}', value: 1}
          - {labels: '{alertname="QuorateMemberCertificateExpiresSoon"}', value: 1}
  - name: unusable certificate files and failing handshakes alert, but a renewal and a port scan do not
    interval: 1m
    input_series:
      - series: 'quorate_tls_reload_failing{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", port="client"}'
        values: '0 1 0x18 1x30'
      - series: 'quorate_tls_handshake_failures_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", port="client", side="accept", reason="closed"}'
        values: '0+600x50'
      - series: 'quorate_tls_handshake_failures_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", port="client", side="accept", reason="expired"}'
        values: '0x20 60+60x30'
    promql_expr_test:
      - expr: sum by (alertname, reason) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: sum by (alertname, reason) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="QuorateCertificateReloadFailed"}', value: 1}
          - {labels: '{alertname="QuorateHandshakesFailing", reason="expired"}', value: 1}
