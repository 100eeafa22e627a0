# Tests of the backup alerts, and of the other alerts on a standby. Each test lists the alerts that
# fire at a given time. An empty list means that none fires. `cargo xtask chart` runs them.
# Time starts at 0, so a timestamp of 1 is the start of the test.
rule_files: [../members.yaml]
evaluation_interval: 1m
tests:
  - name: a cluster without backup is quiet
    interval: 1m
    input_series:
      - series: 'etcd_server_is_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x180'
      - series: 'quorate_backup_interval_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x180'
      - series: 'quorate_backup_lag_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x180'
      - series: 'quorate_backup_base_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x180'
      - series: 'quorate_backup_held_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x180'
      - series: 'quorate_backup_hold_limit_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x180'
      - series: 'quorate_backup_gaps_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x180'
      - series: 'quorate_backup_prune_failures_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x180'
      - series: 'quorate_backup_standby_lag_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x180'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (max_over_time(ALERTS{alertstate="firing"}[3h]))
        eval_time: 3h
        exp_samples: []
  - name: a healthy backup is quiet on followers and through a leader change
    interval: 1m
    input_series:
      - series: 'etcd_server_is_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x59 0x120'
      - series: 'quorate_backup_interval_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '5x180'
      - series: 'quorate_backup_lag_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '4x59 0x120'
      - series: 'quorate_backup_base_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0 1x58 0x120'
      - series: 'quorate_backup_held_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x180'
      - series: 'quorate_backup_hold_limit_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '2000000000x180'
      - series: 'etcd_server_is_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '0x60 1x119'
      - series: 'quorate_backup_interval_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '5x180'
      - series: 'quorate_backup_lag_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '0x61 4x118'
      - series: 'quorate_backup_base_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '0x61 1x118'
      - series: 'quorate_backup_held_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '67108864x180'
      - series: 'quorate_backup_hold_limit_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '2000000000x180'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (max_over_time(ALERTS{alertstate="firing"}[3h]))
        eval_time: 3h
        exp_samples: []
  - name: the bucket is down for 20 minutes
    interval: 1m
    input_series:
      - series: 'quorate_backup_interval_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '5x60'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'quorate_backup_healthy{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x5 0x19 1x30'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateBackupUnhealthy"}', value: 1}
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 27m
        exp_samples: []
  - name: the leader changes after 8 minutes of an outage of 20 minutes
    interval: 1m
    input_series:
      - series: 'quorate_backup_interval_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '5x60'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x13 0 1x40'
      - series: 'quorate_backup_healthy{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x5 0x19 1x30'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateBackupUnhealthy"}', value: 1}
  - name: a follower holds more than half of its limit
    interval: 1m
    input_series:
      - series: 'quorate_backup_held_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x60'
      - series: 'quorate_backup_hold_limit_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1000x60'
      - series: 'quorate_backup_held_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '400x9 600x50'
      - series: 'quorate_backup_hold_limit_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '1000x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="QuorateBackupHoldHalfUsed", cluster="orders"}', value: 1}
  - name: a gap is reported for one hour
    interval: 1m
    input_series:
      - series: 'quorate_backup_gaps_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x99 1x100'
      - series: 'process_start_time_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x200'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 99m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 101m
        exp_samples:
          - {labels: '{alertname="QuorateBackupGap", cluster="orders"}', value: 1}
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 161m
        exp_samples: []
  - name: a new pod counts a gap before its first scrape
    interval: 1m
    input_series:
      - series: 'quorate_backup_gaps_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '_x100 1x100'
      - series: 'process_start_time_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '_x100 5990x100'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 101m
        exp_samples:
          - {labels: '{alertname="QuorateBackupGap", cluster="orders"}', value: 1}
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 161m
        exp_samples: []
  - name: a follower reports no base while the leader is not scraped
    interval: 1m
    input_series:
      - series: 'etcd_server_is_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '0x120'
      - series: 'quorate_backup_interval_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '5x120'
      - series: 'quorate_backup_base_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '0x120'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 2h
        exp_samples: []
  - name: the latest base is two days old, and a cluster without backup stays quiet
    interval: 1m
    input_series:
      - series: 'quorate_backup_base_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x2999 180000x10'
      - series: 'quorate_backup_base_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-1"}'
        values: '0x3010'
      - series: 'quorate_backup_base_timestamp_seconds{job="quorate-member", namespace="data", cluster="cache", pod="cache-0"}'
        values: '0x3010'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 48h5m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 49h30m
        exp_samples:
          - {labels: '{alertname="QuorateBackupUnhealthy", cluster="orders"}', value: 1}
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 50h5m
        exp_samples: []
  - name: a pruning failure is reported until the next attempt is due
    interval: 1m
    input_series:
      - series: 'quorate_backup_prune_failures_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x9 1x1600'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="QuorateBackupPruneFailing", cluster="orders"}', value: 1}
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 24h
        exp_samples:
          - {labels: '{alertname="QuorateBackupPruneFailing", cluster="orders"}', value: 1}
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 26h30m
        exp_samples: []
  - name: a standby of an idle source is quiet, also when its pod restarts
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x120'
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x120'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x120'
      - series: 'etcd_server_is_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x120'
      - series: 'quorate_backup_interval_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '5x120'
      - series: 'quorate_backup_base_timestamp_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x120'
      - series: 'quorate_backup_standby_lag_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '300x29 0x2 300x87'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 2h
        exp_samples: []
  - name: a standby falls behind
    interval: 1m
    input_series:
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x60'
      - series: 'quorate_backup_standby_lag_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '60+60x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 24m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 26m
        exp_samples:
          - {labels: '{alertname="QuorateStandbyBehind", cluster="orders"}', value: 1}
  - name: a promoted standby has no leader
    interval: 1m
    input_series:
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x30'
      - series: 'quorate_backup_standby_lag_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '5x9 0x20'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="QuorateNotAvailable", cluster="orders"}', value: 1}
  - name: an unhealthy backup and a wrong clock fire when they last
    interval: 1m
    input_series:
      - series: 'etcd_server_has_leader{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x180'
      - series: 'quorate_backup_interval_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '5x180'
      - series: 'quorate_backup_healthy{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x9 0x9 1x39 0x120'
      - series: 'quorate_clock_skew_seconds{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '0x9 -3600x1 0x47 -3600x120'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1h
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - labels: '{alertname="QuorateBackupUnhealthy", cluster="orders"}'
            value: 1
          - labels: '{alertname="QuorateClockWrong", cluster="orders"}'
            value: 1
