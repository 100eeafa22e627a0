# Tests of the cluster and operator alerts. Each test lists the alerts that fire at a given time.
# An empty list means that none fires. `cargo xtask chart` runs them.
rule_files: [../operator.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster and a working operator are quiet
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_has_quorum{namespace="data", cluster="orders"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_available{namespace="data", cluster="orders"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_members_ready{namespace="data", cluster="orders"}'
        values: '3x600'
      - series: 'quorate_operator_cluster_members_desired{namespace="data", cluster="orders"}'
        values: '3x600'
      - series: 'quorate_operator_cluster_learners{namespace="data", cluster="orders"}'
        values: '0x600'
      - series: 'quorate_operator_cluster_tls_ready{namespace="data", cluster="orders"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="Ready", status="True", reason="AllReady"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="QuorumHealthy", status="True", reason="QuorumPresent"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="StorageReady", status="True"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="StorageReady", status="False"}'
        values: '0x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="Stalled", status="False", reason="NotStalled"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_certificate_expiry_seconds{namespace="data", cluster="orders", certificate="peer"}'
        values: '7776000x600'
      - series: 'quorate_operator_cluster_version_skew{namespace="data", cluster="orders"}'
        values: '0x600'
      - series: 'quorate_operator_leader'
        values: '1x600'
      - series: 'quorate_operator_reconcile_errors_total{category="observe"}'
        values: '0+1x600'
      - series: 'quorate_operator_reconcile_duration_seconds_bucket{le="1"}'
        values: '0+60x600'
      - series: 'quorate_operator_reconcile_duration_seconds_bucket{le="+Inf"}'
        values: '0+60x600'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 10h
        exp_samples: []
  - name: the quorum is lost
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_has_quorum{namespace="data", cluster="orders"}'
        values: '1x5 0x30'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="QuorateQuorumLost", cluster="orders"}', value: 1}
  - name: the operator leaves the outage of scraped members to their own alert
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x60'
      - series: 'quorate_operator_cluster_has_quorum{namespace="data", cluster="orders"}'
        values: '0x60'
      - series: 'up{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1x60'
    promql_expr_test:
      - expr: sum by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: a member is not ready
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_members_ready{namespace="data", cluster="orders"}'
        values: '2x60'
      - series: 'quorate_operator_cluster_members_desired{namespace="data", cluster="orders"}'
        values: '3x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="QuorateMembersNotReady", cluster="orders"}', value: 1}
  - name: an operation takes too long
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_operation_age_seconds{namespace="data", cluster="orders", type="ScaleUp"}'
        values: '0+60x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 33m
        exp_samples:
          - {labels: '{alertname="QuorateOperationStalled", cluster="orders"}', value: 1}
  - name: foreign data is reported immediately
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="Ready", status="False", reason="ClusterIDMismatch"}'
        values: '0x5 1x10'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="QuorateForeignData", cluster="orders"}', value: 1}
  - name: a majority shares a node
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="Degraded", status="True", reason="SharedNode"}'
        values: '1x60'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="other", type="Degraded", status="False", reason="FullTolerance"}'
        values: '1x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="QuorateMembersNotSpread", cluster="orders"}', value: 1}
  - name: storage is not ready
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="StorageReady", status="False"}'
        values: '1x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="QuorateStorageNotReady", cluster="orders"}', value: 1}
  - name: an unknown storage condition raises no alert
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="StorageReady", status="Unknown"}'
        values: '1x60'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="StorageReady", status="False"}'
        values: '0x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: a cluster is stalled for 30 minutes
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="Stalled", status="True", reason="StepFailed"}'
        values: '1x90'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="QuorateStalled", cluster="orders"}', value: 1}
  - name: unreachable members are not reported as quorum loss
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_has_quorum{namespace="data", cluster="orders"}'
        values: '1x5 _x60'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="QuorumHealthy", status="Unknown", reason="Unreachable"}'
        values: '_x5 1x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateUnseen", cluster="orders"}', value: 1}
  - name: TLS is not ready
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_tls_ready{namespace="data", cluster="orders"}'
        values: '0x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="QuorateTLSNotReady", cluster="orders"}', value: 1}
  - name: no operator runs
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x5 0x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="QuorateOperatorDown"}', value: 1}
  - name: one of two operators is enough
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator", pod="a"}'
        values: '0x60'
      - series: 'up{job="quorate-operator", pod="b"}'
        values: '1x60'
      - series: 'quorate_operator_leader{pod="a"}'
        values: '0x60'
      - series: 'quorate_operator_leader{pod="b"}'
        values: '1x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: no operator holds the Lease
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_leader{pod="a"}'
        values: '0x60'
      - series: 'quorate_operator_leader{pod="b"}'
        values: '0x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="QuorateOperatorDown"}', value: 1}
  - name: reconciliations fail
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_reconcile_errors_total{category="observe"}'
        values: '0+30x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="QuorateReconcileErrors"}', value: 1}
  - name: a hibernated cluster raises no alert
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_has_quorum{namespace="data", cluster="orders"}'
        values: '0x600'
      - series: 'quorate_operator_cluster_available{namespace="data", cluster="orders"}'
        values: '0x600'
      - series: 'quorate_operator_cluster_members_ready{namespace="data", cluster="orders"}'
        values: '0x600'
      - series: 'quorate_operator_cluster_members_desired{namespace="data", cluster="orders"}'
        values: '3x600'
      - series: 'quorate_operator_cluster_operation_age_seconds{namespace="data", cluster="orders", type="Hibernate"}'
        values: '0+60x600'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9h
        exp_samples: []
  - name: a rolling update finishes
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_version_skew{namespace="data", cluster="orders"}'
        values: '2x30 1x20 0x60'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []
  - name: a rolling update does not finish
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x600'
      - series: 'quorate_operator_cluster_version_skew{namespace="data", cluster="orders"}'
        values: '1x120'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="QuorateVersionSkew", cluster="orders"}', value: 1}
  - name: a backup is not verified for two days
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x3100'
      - series: 'quorate_operator_backup_verified_timestamp_seconds{namespace="data", cluster="orders"}'
        values: '1x2999 180000x10'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 48h30m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 49h30m
        exp_samples:
          - {labels: '{alertname="QuorateBackupNotVerified", cluster="orders"}', value: 1}
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 50h5m
        exp_samples: []
  - name: the backup of a hibernated cluster needs no verification
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x3100'
      - series: 'quorate_operator_backup_verified_timestamp_seconds{namespace="data", cluster="orders"}'
        values: '1x3000'
      - series: 'quorate_operator_cluster_operation_age_seconds{namespace="data", cluster="orders", type="Hibernate"}'
        values: '0+60x3000'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 50h
        exp_samples: []
  - name: a standby is quiet until it stops following
    interval: 1m
    input_series:
      - series: 'up{job="quorate-operator"}'
        values: '1x120'
      - series: 'quorate_operator_cluster_available{namespace="data", cluster="orders"}'
        values: '0x120'
      - series: 'quorate_operator_cluster_members_ready{namespace="data", cluster="orders"}'
        values: '0x120'
      - series: 'quorate_operator_cluster_members_desired{namespace="data", cluster="orders"}'
        values: '3x120'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="QuorumHealthy", status="Unknown", reason="Standby"}'
        values: '1x90 stale'
      - series: 'quorate_operator_cluster_condition{namespace="data", cluster="orders", type="Ready", status="True", reason="Standby"}'
        values: '1x90 stale'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 105m
        exp_samples:
          - {labels: '{alertname="QuorateMembersNotReady", cluster="orders"}', value: 1}
  - name: one keyspace is never ready for changing reasons, and another is suspended
    interval: 1m
    input_series:
      - series: 'quorate_operator_keyspace_status{namespace="data", keyspace="shop", reason="ClusterNotFound"}'
        values: '1x9 stale'
      - series: 'quorate_operator_keyspace_status{namespace="data", keyspace="shop", reason="Unreachable"}'
        values: '_x10 1x20'
      - series: 'quorate_operator_keyspace_status{namespace="data", keyspace="blog", reason="Suspended"}'
        values: '1x30'
    promql_expr_test:
      - expr: sum by (keyspace) (ALERTS{alertname="QuorateKeyspaceNotReady", alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum by (keyspace) (ALERTS{alertname="QuorateKeyspaceNotReady", alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{keyspace="shop"}', value: 1}
