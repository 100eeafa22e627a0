# Tests of the keyspace alerts. Each test lists the alerts that fire at a given time. An empty list
# means that none fires. `cargo xtask chart` runs them.
rule_files: [../members.yaml]
evaluation_interval: 1m
tests:
  - name: a keyspace fills up on two members, and a larger one has no quota
    interval: 1m
    input_series:
      - series: 'quorate_keyspace_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="shop"}'
        values: '900x9 950x30'
      - series: 'quorate_keyspace_quota_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="shop"}'
        values: '1000x40'
      - series: 'quorate_keyspace_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", keyspace="shop"}'
        values: '900x9 950x30'
      - series: 'quorate_keyspace_quota_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-1", keyspace="shop"}'
        values: '1000x40'
      - series: 'quorate_keyspace_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="free"}'
        values: '5000x40'
      - series: 'quorate_keyspace_quota_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="free"}'
        values: '0x40'
    promql_expr_test:
      - expr: sum by (alertname, keyspace) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: sum by (alertname, keyspace) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="QuorateKeyspaceQuotaNearlyUsed", keyspace="shop"}', value: 1}
  - name: one keyspace is throttled constantly, another rarely, and a third is idle
    interval: 1m
    input_series:
      - series: 'quorate_keyspace_requests_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="shop"}'
        values: '0+600x40'
      - series: 'quorate_keyspace_throttled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="shop"}'
        values: '0+300x40'
      - series: 'quorate_keyspace_requests_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="calm"}'
        values: '0+600x40'
      - series: 'quorate_keyspace_throttled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="calm"}'
        values: '0+6x40'
      - series: 'quorate_keyspace_requests_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="idle"}'
        values: '0x40'
      - series: 'quorate_keyspace_throttled_total{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="idle"}'
        values: '0x40'
    promql_expr_test:
      - expr: sum by (alertname, keyspace) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum by (alertname, keyspace) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateKeyspaceThrottled", keyspace="shop"}', value: 1}
  - name: the quotas of two keyspaces exceed that of their cluster after one is raised
    interval: 1m
    input_series:
      - series: 'etcd_server_quota_backend_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0"}'
        values: '1000x90'
      - series: 'quorate_keyspace_quota_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="shop"}'
        values: '500x90'
      - series: 'quorate_keyspace_quota_bytes{job="quorate-member", namespace="data", cluster="orders", pod="orders-0", keyspace="blog"}'
        values: '500x39 600x50'
    promql_expr_test:
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 69m
        exp_samples: []
      - expr: sum by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 71m
        exp_samples:
          - {labels: '{alertname="QuorateKeyspacesOvercommitted", cluster="orders"}', value: 1}
