# Scrape targets and alerts for the Prometheus Operator.
# Rendered from charts/quorate-operator by `cargo xtask chart --fix`, digest 4c3dfa5dbaa7af18. Do not edit.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-operator
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/component: operator
  endpoints:
    - port: http
      path: /metrics
      interval: 30s
      # The operator speaks about clusters of other namespaces: its own labels win.
      honorLabels: true
      relabelings:
        - targetLabel: job
          replacement: quorate-operator
---
# The members of all clusters. Pods and not a Service, because a member that is not ready is the one
# whose numbers matter.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate-operator-members
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/component: node
  podMetricsEndpoints:
    # A port of its own without TLS and without keys: the client port may ask for a certificate.
    - port: metrics
      path: /metrics
      interval: 30s
      relabelings:
        - targetLabel: job
          replacement: quorate-member
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance]
          targetLabel: cluster
---
# The groups are deploy/alerts, word for word: tests with promtool speak about the same text.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/part-of: quorate
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/component: operator
spec:
  groups:
    - name: quorate-members
      rules:
      - alert: QuorateMemberDown
        annotations:
          description: The cluster tolerates one failure fewer if it is a voter. `quorate
            status` gives the reason. Stop no other member.
          runbook_url: docs/runbook.md#quoratememberdown
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} is down, or does not serve.
        expr: |
          max by (namespace, cluster, pod) (
            label_replace(
              max_over_time(quorate_cluster_member_fault{job="quorate-member"}[1m])
                and on (namespace, cluster, pod) quorate_cluster_failures_tolerated{job="quorate-member"},
              "pod", "$1", "member", "(.*)"
            )
              or on (namespace, cluster)
            (
              1 - up{job="quorate-member"} > 0
                or
              1 - etcd_server_has_leader{job="quorate-member"} > 0
                and on (namespace, cluster) etcd_server_has_leader{job="quorate-member"} == 1
            )
          )
        for: 5m
        labels:
          severity: warning
      - alert: QuorateNotAvailable
        annotations:
          description: For one minute, no member has confirmed that the cluster serves.
            `quorate status` gives the reason. Do not delete any PVC or data directory.
          runbook_url: docs/runbook.md#quoratenotavailable
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} is not available.'
        expr: |
          group by (namespace, cluster) (up{job="quorate-member"})
            unless on (namespace, cluster) quorate_cluster_health{job="quorate-member", verdict=~"healthy|degraded|no-space"} == 1
            unless on (namespace, cluster) (
              etcd_server_has_leader{job="quorate-member"} == 1
                unless ignoring (verdict) quorate_cluster_health{job="quorate-member"}
                unless on (namespace, cluster) etcd_debugging_server_alarms{job="quorate-member", alarm_type="CORRUPT"} == 1
                unless on (namespace, cluster) (
                  quorate_cluster_health{job="quorate-member", verdict="unavailable"} == 1
                    and ignoring (verdict) etcd_server_has_leader{job="quorate-member"} == 1
                )
            )
            unless on (namespace, cluster) max_over_time(quorate_backup_standby_lag_seconds{job="quorate-member"}[5m]) > 0
        for: 1m
        labels:
          severity: critical
      - alert: QuorateOutOfSpace
        annotations:
          description: Reads and deletes still work. `quorate status` says whether the
            quota, a volume or the memory is full.
          runbook_url: docs/runbook.md#quorateoutofspace
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} rejects writes, because
            it is out of space.'
        expr: |
          group by (namespace, cluster) (
            quorate_cluster_health{job="quorate-member", verdict="no-space"} == 1
              or
            (quorate_server_shortage{job="quorate-member"} == 1 or etcd_debugging_server_alarms{job="quorate-member", alarm_type="NOSPACE"} == 1)
              unless on (namespace, cluster, pod) quorate_cluster_health{job="quorate-member"}
          )
        for: 1m
        labels:
          severity: critical
      - alert: QuorateLeaderFlapping
        annotations:
          description: The leader has changed {{ $value | humanize }} times in 15 minutes.
            Each election blocks writes briefly. Check disk latency, CPU throttling and
            the network.
          runbook_url: docs/runbook.md#quorateleaderflapping
          summary: The leader of {{ $labels.namespace }}/{{ $labels.cluster }} is changing
            frequently.
        expr: |
          max by (namespace, cluster) (increase(etcd_server_leader_changes_seen_total{job="quorate-member"}[15m])) >= 4
            unless (
              sum by (namespace, cluster) (increase(quorate_raft_elections_won_total{job="quorate-member", cause!="request"}[15m])) < 2
                and sum by (namespace, cluster) (increase(quorate_raft_elections_won_total{job="quorate-member", cause="request"}[15m])) > 0
            )
        for: 5m
        labels:
          severity: warning
      - alert: QuorateMemberRestarting
        annotations:
          description: It has restarted {{ $value | humanize }} times in 30 minutes. Check
            the termination reason and the previous log of its pod.
          runbook_url: docs/runbook.md#quoratememberrestarting
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} is restarting repeatedly.
        expr: |
          changes(process_start_time_seconds{job="quorate-member"}[30m]) >= 3
        labels:
          severity: warning
    - name: quorate-requests
      rules:
      - alert: QuorateRequestsFailing
        annotations:
          description: More than 1% of {{ $labels.grpc_service }}/{{ $labels.grpc_method
            }} calls have failed with a server error for 10 minutes.
          runbook_url: docs/runbook.md#quoraterequestsfailing
          summary: '{{ $value | humanizePercentage }} of {{ $labels.grpc_method }} calls
            to {{ $labels.namespace }}/{{ $labels.cluster }} are failing.'
        expr: |
          sum by (namespace, cluster, grpc_service, grpc_method) (
            rate(grpc_server_handled_total{job="quorate-member", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])
              unless grpc_server_handled_total{job="quorate-member", grpc_service="etcdserverpb.Auth", grpc_code="FailedPrecondition"}
              or -rate(quorate_server_keyspace_rejections_total{job="quorate-member"}[5m])
          )
            / sum by (namespace, cluster, grpc_service, grpc_method) (
              rate(grpc_server_handled_total{job="quorate-member"}[5m])
            )
            > 0.01
            unless on (namespace, cluster) max_over_time(ALERTS{alertname=~"QuorateNotAvailable|QuorateOutOfSpace", alertstate="firing"}[5m])
        for: 10m
        labels:
          severity: warning
      - alert: QuorateRequestsFailingBadly
        annotations:
          description: More than 5% of {{ $labels.grpc_service }}/{{ $labels.grpc_method
            }} calls have failed with a server error for 5 minutes.
          runbook_url: docs/runbook.md#quoraterequestsfailing
          summary: '{{ $value | humanizePercentage }} of {{ $labels.grpc_method }} calls
            to {{ $labels.namespace }}/{{ $labels.cluster }} are failing.'
        expr: |
          sum by (namespace, cluster, grpc_service, grpc_method) (
            rate(grpc_server_handled_total{job="quorate-member", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])
              unless grpc_server_handled_total{job="quorate-member", grpc_service="etcdserverpb.Auth", grpc_code="FailedPrecondition"}
              or -rate(quorate_server_keyspace_rejections_total{job="quorate-member"}[5m])
          )
            / sum by (namespace, cluster, grpc_service, grpc_method) (
              rate(grpc_server_handled_total{job="quorate-member"}[5m])
            )
            > 0.05
            unless on (namespace, cluster) max_over_time(ALERTS{alertname=~"QuorateNotAvailable|QuorateOutOfSpace", alertstate="firing"}[5m])
        for: 5m
        labels:
          severity: critical
      - alert: QuorateRequestsSlow
        annotations:
          description: The 99th percentile latency is {{ $value | humanizeDuration }}.
            Check disk latency, CPU and replication lag.
          runbook_url: docs/runbook.md#quoraterequestsslow
          summary: '{{ $labels.type }} requests to {{ $labels.namespace }}/{{ $labels.cluster
            }} are slow.'
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, type, le) (rate(etcd_server_request_duration_seconds_bucket{job="quorate-member"}[5m]))
          ) > 0.15
        for: 10m
        labels:
          severity: warning
    - name: quorate-resources
      rules:
      - alert: QuorateClockWrong
        annotations:
          description: Its machine's clock differs from the other members', or the last
            revision is dated in the future. Reads and restores by time may be rejected.
          runbook_url: docs/runbook.md#quorateclockwrong
          summary: The time on member {{ $labels.pod }} of {{ $labels.namespace }}/{{
            $labels.cluster }} is off by {{ $value | humanizeDuration }}.
        expr: |
          max by (namespace, cluster, pod) (
            abs(quorate_clock_skew_seconds{job="quorate-member"}) > 0
              or
            quorate_clock_timestamp_lead_seconds{job="quorate-member"} > 0
          )
        for: 15m
        labels:
          severity: warning
      - alert: QuorateMemberCertificateExpires
        annotations:
          description: The time until it expires is {{ $value | humanizeDuration }}. The
            member's log names the certificate.
          runbook_url: docs/runbook.md#quoratemembercertificateexpires
          summary: A {{ $labels.certificates }} certificate of the {{ $labels.port }}
            port of member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} is due for renewal.
        expr: |
          min by (namespace, cluster, pod, port, certificates) (
            quorate_tls_earliest_expiry_timestamp_seconds{job="quorate-member"} - time()
              and quorate_tls_renewal_due_timestamp_seconds{job="quorate-member"} <= time()
          )
        for: 10m
        labels:
          severity: warning
      - alert: QuorateMemberCertificateExpiresSoon
        annotations:
          description: The time until it expires is {{ $value | humanizeDuration }}. After
            that, new connections that depend on it fail.
          runbook_url: docs/runbook.md#quoratemembercertificateexpires
          summary: A {{ $labels.certificates }} certificate of the {{ $labels.port }}
            port of member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} is about to expire, or has expired.
        expr: |
          min by (namespace, cluster, pod, port, certificates) (
            quorate_tls_earliest_expiry_timestamp_seconds{job="quorate-member"} - time()
              < (
                quorate_tls_earliest_expiry_timestamp_seconds{job="quorate-member"}
                  - quorate_tls_renewal_due_timestamp_seconds{job="quorate-member"}
              ) / 14
          )
        for: 1m
        labels:
          severity: critical
      - alert: QuorateCertificateReloadFailed
        annotations:
          description: It still uses the previous certificates, but may not start again
            with these files. Its log gives the cause.
          runbook_url: docs/runbook.md#quoratecertificatereloadfailed
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} cannot load the certificate files of its {{ $labels.port }} port.
        expr: |
          max by (namespace, cluster, pod, port) (quorate_tls_reload_failing{job="quorate-member"}) > 0
        for: 10m
        labels:
          severity: warning
      - alert: QuorateHandshakesFailing
        annotations:
          description: A client or a peer cannot connect because of a certificate. No
            request metric shows that. The members' logs give its address.
          runbook_url: docs/runbook.md#quoratehandshakesfailing
          summary: TLS handshakes on the {{ $labels.port }} port of {{ $labels.namespace
            }}/{{ $labels.cluster }} fail with the reason {{ $labels.reason }}.
        expr: |
          sum by (namespace, cluster, port, reason) (
            rate(quorate_tls_handshake_failures_total{job="quorate-member", reason=~"expired|not_yet_valid|unknown_authority|wrong_name|revoked|no_certificate|not_allowed|bad_certificate|refused_by_other"}[5m])
          ) > 0.05
        for: 15m
        labels:
          severity: warning
      - alert: QuorateDiskSlow
        annotations:
          description: The 99th percentile WAL sync latency is {{ $value | humanizeDuration
            }}. Every write waits for a sync on a majority of the members.
          runbook_url: docs/runbook.md#quoratediskslow
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} has a slow disk.
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, pod, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member"}[5m]))
          ) > 0.5
        for: 10m
        labels:
          severity: warning
      - alert: QuorateQuotaNearlyUsed
        annotations:
          description: That is more than 95%, or the data will reach the quota within
            four hours. Writes are then rejected. Compact the history, delete keys or
            raise the quota.
          runbook_url: docs/runbook.md#quoratequotanearlyused
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage
            }} of its quota.'
        expr: |
          max by (namespace, cluster) (
            etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-member"} / (etcd_server_quota_backend_bytes{job="quorate-member"} > 0) > 0.95
              or
            etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-member"} / etcd_server_quota_backend_bytes{job="quorate-member"}
              and predict_linear(etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-member"}[4h], 4 * 3600)
                > (etcd_server_quota_backend_bytes{job="quorate-member"} > 0)
          )
        for: 10m
        labels:
          severity: warning
      - alert: QuorateMemoryNearlyUsed
        annotations:
          description: At 100%, writes are rejected with NOSPACE. Raise the memory limit,
            or delete keys or leases and compact.
          runbook_url: docs/runbook.md#quoratememorynearlyused
          summary: The keys and leases of {{ $labels.namespace }}/{{ $labels.cluster }}
            use {{ $value | humanizePercentage }} of their memory.
        expr: |
          max by (namespace, cluster) (
            quorate_memory_state_bytes{job="quorate-member"} / quorate_memory_state_limit_bytes{job="quorate-member"}
          ) > 0.9
        for: 10m
        labels:
          severity: warning
      - alert: QuorateVolumeNearlyFull
        annotations:
          description: Only {{ $value | humanize1024 }}B is free, which is less than twice
            the reserve. Expand the volume before the member rejects writes with NOSPACE.
          runbook_url: docs/runbook.md#quoratevolumenearlyfull
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} has a nearly full volume.
        expr: |
          quorate_volume_free_bytes{job="quorate-member"}
            < 2 * quorate_volume_reserve_bytes{job="quorate-member"}
        for: 10m
        labels:
          severity: warning
      - alert: QuorateHistoryDamaged
        annotations:
          description: The member has been unable to repair it for 30 minutes. Requests
            that need the damaged data fail. Its status shows what is missing.
          runbook_url: docs/runbook.md#quoratehistorydamaged
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} has damaged data on disk.
        expr: |
          quorate_history_damaged{job="quorate-member"} == 1
        for: 30m
        labels:
          severity: critical
      - alert: QuorateScrubOverdue
        annotations:
          description: Its daily scan for damage has not completed. Check its log and
            its disk.
          runbook_url: docs/runbook.md#quoratescruboverdue
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} does not verify its data.
        expr: |
          time() - quorate_history_scrub_last_timestamp_seconds{job="quorate-member"} > 2 * 86400
            and quorate_history_damaged{job="quorate-member"} == 0
        for: 1d
        labels:
          severity: warning
      - alert: QuorateFilesRunOut
        annotations:
          description: Each client connection uses a file descriptor. Check for a client
            that leaks connections.
          runbook_url: docs/runbook.md#quoratefilesrunout
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} uses {{ $value | humanizePercentage }} of its file descriptors.
        expr: |
          process_open_fds{job="quorate-member"} / process_max_fds{job="quorate-member"} > 0.8
        for: 10m
        labels:
          severity: warning
    - name: quorate-backup
      rules:
      - alert: QuorateBackupUnhealthy
        annotations:
          description: A restore would fail, lack recent writes or need a choice of timeline,
            or the latest base is two days old. Run `quorate backup status` to see the
            cause.
          runbook_url: docs/runbook.md#quoratebackupunhealthy
          summary: The backup of {{ $labels.namespace }}/{{ $labels.cluster }} does not
            work.
        expr: |
          max by (namespace, cluster) (max_over_time(quorate_backup_healthy{job="quorate-member"}[2m])) == 0
            and on (namespace, cluster) quorate_backup_interval_seconds{job="quorate-member"} > 0
            and on (namespace, cluster) max_over_time(etcd_server_has_leader{job="quorate-member"}[2m]) == 1
            or
          time() - max by (namespace, cluster) (quorate_backup_base_timestamp_seconds{job="quorate-member"} > 0) > 2 * 86400
        for: 10m
        labels:
          severity: warning
      - alert: QuorateBackupHoldHalfUsed
        annotations:
          description: That is more than half of its limit. At the limit, the member discards
            that history and the archive gets a gap. Restore access to the bucket.
          runbook_url: docs/runbook.md#quoratebackupholdhalfused
          summary: A member of {{ $labels.namespace }}/{{ $labels.cluster }} holds {{
            $value | humanize1024 }}B of history that is not archived.
        expr: |
          max by (namespace, cluster) (
            quorate_backup_held_bytes{job="quorate-member"}
              > quorate_backup_hold_limit_bytes{job="quorate-member"} / 2
          )
        for: 10m
        labels:
          severity: critical
      - alert: QuorateBackupGap
        annotations:
          description: The leader could not continue its timeline and has started another.
            The time between the two cannot be restored.
          runbook_url: docs/runbook.md#quoratebackupgap
          summary: The archive of {{ $labels.namespace }}/{{ $labels.cluster }} has a
            new gap.
        expr: |
          max by (namespace, cluster) (
            increase(quorate_backup_gaps_total{job="quorate-member"}[1h]) > 0
              or
            quorate_backup_gaps_total{job="quorate-member"} > 0
              and time() - process_start_time_seconds{job="quorate-member"} < 3600
          )
        labels:
          severity: warning
      - alert: QuorateBackupPruneFailing
        annotations:
          description: The archive grows and keeps data beyond its retention. Allow the
            credentials to delete objects, or set the retention to 0.
          runbook_url: docs/runbook.md#quoratebackupprunefailing
          summary: Expired objects in the archive of {{ $labels.namespace }}/{{ $labels.cluster
            }} could not be deleted.
        expr: |
          sum by (namespace, cluster) (increase(quorate_backup_prune_failures_total{job="quorate-member"}[26h])) > 0
        labels:
          severity: warning
      - alert: QuorateStandbyBehind
        annotations:
          description: The source cluster has stopped archiving, or the standby cannot
            read the archive. A promotion could lose the writes since then.
          runbook_url: docs/runbook.md#quoratestandbybehind
          summary: The standby {{ $labels.namespace }}/{{ $labels.cluster }} is {{ $value
            | humanizeDuration }} behind.
        expr: |
          max by (namespace, cluster) (quorate_backup_standby_lag_seconds{job="quorate-member"}) > 900
        for: 10m
        labels:
          severity: warning
    - name: quorate-keyspaces
      rules:
      - alert: QuorateSwitchDiverged
        annotations:
          description: '`quorate switch status` describes them. Keep the data of both
            stores.'
          runbook_url: docs/runbook.md#quorateswitchdiverged
          summary: The etcd from which {{ $labels.namespace }}/{{ $labels.cluster }} switches
            has changes that the cluster lacks.
        expr: group by (namespace, cluster) (quorate_switch_stage{job="quorate-member",
          diverged="true"})
        labels:
          severity: warning
      - alert: QuorateKeyspaceQuotaNearlyUsed
        annotations:
          description: At the quota, its puts and lease grants are rejected. Other keyspaces
            are not affected. Delete keys or raise its quota.
          runbook_url: docs/runbook.md#quoratekeyspacequotanearlyused
          summary: Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} uses {{ $value | humanizePercentage }} of its quota.
        expr: |
          max by (namespace, cluster, keyspace) (
            quorate_keyspace_bytes{job="quorate-member"} / (quorate_keyspace_quota_bytes{job="quorate-member"} > 0)
          ) > 0.9
        for: 10m
        labels:
          severity: warning
      - alert: QuorateKeyspacesOvercommitted
        annotations:
          description: Tenants that stay within their quotas can fill the cluster, which
            then rejects the writes of all of them.
          runbook_url: docs/runbook.md#quoratekeyspacesovercommitted
          summary: The keyspace quotas of {{ $labels.namespace }}/{{ $labels.cluster }}
            add up to {{ $value | humanizePercentage }} of the cluster's quota.
        expr: |
          max by (namespace, cluster) (
            sum without (keyspace) (quorate_keyspace_quota_bytes{job="quorate-member"})
              / etcd_server_quota_backend_bytes{job="quorate-member"}
          ) > 1
        for: 30m
        labels:
          severity: warning
      - alert: QuorateKeyspaceThrottled
        annotations:
          description: More than a tenth of its requests are delayed or rejected. Reduce
            its load or raise its limits.
          runbook_url: docs/runbook.md#quoratekeyspacethrottled
          summary: Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} is at its rate limit.
        expr: |
          sum by (namespace, cluster, keyspace) (rate(quorate_keyspace_throttled_total{job="quorate-member"}[5m]))
            / sum by (namespace, cluster, keyspace) (rate(quorate_keyspace_requests_total{job="quorate-member"}[5m])) > 0.1
        for: 15m
        labels:
          severity: warning
    - name: quorate-clusters
      rules:
      - alert: QuorateQuorumLost
        annotations:
          description: Fewer than a majority of the voters are healthy, so writes and
            linearizable reads fail. Bring the members back, and do not delete any PVC.
          runbook_url: docs/runbook.md#quoratequorumlost
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} has lost its quorum.'
        expr: |
          min by (namespace, cluster) (quorate_operator_cluster_has_quorum) == 0
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
            unless on (namespace, cluster) up{job="quorate-member"}
        for: 1m
        labels:
          severity: critical
      - alert: QuorateMembersNotReady
        annotations:
          description: The number of ready members is {{ $value }}, which is below spec.replicas.
            The cluster may still serve, but it tolerates fewer failures.
          runbook_url: docs/runbook.md#quoratemembersnotready
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} has members that are
            not ready.'
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_members_ready)
            < max by (namespace, cluster) (quorate_operator_cluster_members_desired)
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
            unless on (namespace, cluster) ALERTS{alertname=~"QuorateMemberDown|QuorateNotAvailable|QuorateQuorumLost", alertstate="firing"}
            unless on (namespace, cluster) quorate_operator_cluster_condition{type="Ready", reason=~"Standby|Hibernated"}
        for: 10m
        labels:
          severity: warning
      - alert: QuorateMembersNotSpread
        annotations:
          description: Too many members run in one place. The condition Degraded names
            it, and the pods.
          runbook_url: docs/runbook.md#quoratemembersnotspread
          summary: The loss of one node or zone would end the quorum of {{ $labels.namespace
            }}/{{ $labels.cluster }}.
        expr: |
          max by (namespace, cluster, reason) (quorate_operator_cluster_condition{type="Degraded", reason=~"SharedNode|SharedZone"}) == 1
        for: 30m
        labels:
          severity: warning
      - alert: QuorateOperationStalled
        annotations:
          description: The condition Reconciling shows what the operator is waiting for.
          runbook_url: docs/runbook.md#quorateoperationstalled
          summary: The {{ $labels.type }} operation on {{ $labels.namespace }}/{{ $labels.cluster
            }} has been in progress for {{ $value | humanizeDuration }}.
        expr: |
          max by (namespace, cluster, type) (quorate_operator_cluster_operation_age_seconds{type!="Hibernate"}) > 1800
        for: 1m
        labels:
          severity: warning
      - alert: QuorateForeignData
        annotations:
          description: The operator has stopped changing this cluster, so that no data
            is mixed or overwritten. The condition Ready names the pod.
          runbook_url: docs/runbook.md#quorateforeigndata
          summary: A member or PVC of {{ $labels.namespace }}/{{ $labels.cluster }} belongs
            to another cluster.
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_condition{type="Ready", reason="ClusterIDMismatch"}) == 1
        labels:
          severity: critical
      - alert: QuorateStorageNotReady
        annotations:
          description: A volume is missing, full or different from the spec. The condition
            StorageReady names the pod and the cause.
          runbook_url: docs/runbook.md#quoratestoragenotready
          summary: The storage of {{ $labels.namespace }}/{{ $labels.cluster }} is not
            ready.
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_condition{type="StorageReady", status="False"}) == 1
        for: 10m
        labels:
          severity: warning
      - alert: QuorateStalled
        annotations:
          description: The operator cannot continue without your intervention. The condition
            Stalled says what to do.
          runbook_url: docs/runbook.md#quoratestalled
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} is stalled with the
            reason {{ $labels.reason }}.'
        expr: |
          max by (namespace, cluster, reason) (quorate_operator_cluster_condition{type="Stalled", status="True"}) == 1
        for: 30m
        labels:
          severity: warning
      - alert: QuorateKeyspaceNotReady
        annotations:
          description: Run `kubectl describe kvk {{ $labels.keyspace }} -n {{ $labels.namespace
            }}` to see the cause and the remedy.
          runbook_url: docs/runbook.md#quoratekeyspacenotready
          summary: KvKeyspace {{ $labels.namespace }}/{{ $labels.keyspace }} has not been
            ready for 15 minutes.
        expr: |
          max by (namespace, keyspace) (quorate_operator_keyspace_status{reason!~"Ready|Suspended|Moving|Hibernated|Standby"}) == 1
        for: 15m
        labels:
          severity: warning
      - alert: QuorateUnseen
        annotations:
          description: The cluster may still be serving. The condition QuorumHealthy says
            what failed.
          runbook_url: docs/runbook.md#quorateunseen
          summary: The operator has been unable to query the members of {{ $labels.namespace
            }}/{{ $labels.cluster }} for 10 minutes.
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_condition{type="QuorumHealthy", status="Unknown"}) == 1
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
            unless on (namespace, cluster) quorate_operator_cluster_condition{type="Ready", reason=~"Standby|Hibernated"}
        for: 10m
        labels:
          severity: warning
      - alert: QuorateTLSNotReady
        annotations:
          description: Traffic is not encrypted as the spec requires, or a certificate
            is missing, invalid or about to expire. See the condition TLSReady.
          runbook_url: docs/runbook.md#quoratetlsnotready
          summary: TLS is not ready on {{ $labels.namespace }}/{{ $labels.cluster }}.
        expr: |
          min by (namespace, cluster) (quorate_operator_cluster_tls_ready) == 0
        for: 15m
        labels:
          severity: warning
      - alert: QuorateVersionSkew
        annotations:
          description: The number of voters with an outdated version or pod template is
            {{ $value }}. The rolling update is stalled, paused or manual. See the condition
            Ready.
          runbook_url: docs/runbook.md#quorateversionskew
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} has had outdated members
            for one hour.'
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_version_skew) > 0
        for: 1h
        labels:
          severity: warning
      - alert: QuorateBackupNotVerified
        annotations:
          description: The scheduled trial restore fails or does not run, so the archive
            may not be restorable. Check the log of the latest verification Job.
          runbook_url: docs/runbook.md#quoratebackupnotverified
          summary: The backup of {{ $labels.namespace }}/{{ $labels.cluster }} has not
            been verified for {{ $value | humanizeDuration }}.
        expr: |
          time() - max by (namespace, cluster) (quorate_operator_backup_verified_timestamp_seconds) > 2 * 86400
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
        for: 1h
        labels:
          severity: warning
    - name: quorate-operator
      rules:
      - alert: QuorateOperatorDown
        annotations:
          description: Clusters keep serving, but scaling, updates, member replacement
            and certificate renewal have stopped.
          runbook_url: docs/runbook.md#quorateoperatordown
          summary: No Quorate operator is running and holds the leader election Lease.
        expr: |
          absent(up{job="quorate-operator"} == 1) or max(quorate_operator_leader) == 0
        for: 10m
        labels:
          severity: critical
      - alert: QuorateReconcileErrors
        annotations:
          description: '{{ $value | humanize }} reconciliations per second fail with an
            error of this category. Check the operator log.'
          runbook_url: docs/runbook.md#quoratereconcileerrors
          summary: The Quorate operator is failing with {{ $labels.category }} errors.
        expr: |
          sum by (category) (rate(quorate_operator_reconcile_errors_total[5m])) > 0.05
        for: 15m
        labels:
          severity: warning
