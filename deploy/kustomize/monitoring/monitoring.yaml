# Scraping and alerts, for the Prometheus operator.
# Rendered from charts/quorate-operator by `cargo xtask chart --fix`, digest 428ca471e4a239d1. Do not edit.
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
    app.kubernetes.io/version: "0.1.1"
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
    app.kubernetes.io/version: "0.1.1"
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
    app.kubernetes.io/version: "0.1.1"
    app.kubernetes.io/component: operator
spec:
  groups:
    - name: quorate-members
      rules:
      - alert: QuorateMemberDown
        annotations:
          description: Prometheus has not reached {{ $labels.pod }} for 10 minutes. The
            cluster serves as long as a majority is up.
          runbook_url: docs/runbook.md#quoratememberdown
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} cannot be scraped.
        expr: |
          up{job="quorate-member"} == 0
        for: 10m
        labels:
          severity: warning
      - alert: QuorateInsufficientMembers
        annotations:
          description: Only {{ $value }} members are up. Without a majority nothing can
            be written, and linearizable reads fail.
          runbook_url: docs/runbook.md#quorateinsufficientmembers
          summary: Fewer than a majority of the members of {{ $labels.namespace }}/{{
            $labels.cluster }} are up.
        expr: |
          sum by (namespace, cluster) (up{job="quorate-member"})
            < floor(count by (namespace, cluster) (up{job="quorate-member"}) / 2) + 1
        for: 3m
        labels:
          severity: critical
      - alert: QuorateNoLeader
        annotations:
          description: There has been no leader for a minute. Nothing can be written,
            and linearizable reads fail.
          runbook_url: docs/runbook.md#quoratenoleader
          summary: No member of {{ $labels.namespace }}/{{ $labels.cluster }} knows a
            leader.
        expr: |
          max by (namespace, cluster) (etcd_server_has_leader{job="quorate-member"}) == 0
        for: 1m
        labels:
          severity: critical
      - alert: QuorateMemberIsolated
        annotations:
          description: The member runs and is cut off from the others, or was removed.
            Its clients get errors.
          runbook_url: docs/runbook.md#quoratememberisolated
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} knows no leader; others do.
        expr: |
          etcd_server_has_leader{job="quorate-member"} == 0
            and on (namespace, cluster)
          max by (namespace, cluster) (etcd_server_has_leader{job="quorate-member"}) == 1
        for: 5m
        labels:
          severity: warning
      - alert: QuorateLeaderFlapping
        annotations:
          description: '{{ $value | humanize }} changes of the leader in 15 minutes. Each
            stops writes for about one election timeout.'
          runbook_url: docs/runbook.md#quorateleaderflapping
          summary: The leader of {{ $labels.namespace }}/{{ $labels.cluster }} changes
            too often.
        expr: |
          max by (namespace, cluster) (increase(etcd_server_leader_changes_seen_total{job="quorate-member"}[15m])) >= 4
        for: 5m
        labels:
          severity: warning
      - alert: QuorateMemberRestarting
        annotations:
          description: The process began {{ $value | humanize }} times in 30 minutes.
          runbook_url: docs/runbook.md#quoratememberrestarting
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} restarts again and again.
        expr: |
          changes(process_start_time_seconds{job="quorate-member"}[30m]) >= 3
        labels:
          severity: warning
    - name: quorate-requests
      rules:
      - alert: QuorateRequestsFailing
        annotations:
          description: More than 1 % of {{ $labels.grpc_service }}/{{ $labels.grpc_method
            }} have failed for 10 minutes.
          runbook_url: docs/runbook.md#quoraterequestsfailing
          summary: '{{ $value | humanizePercentage }} of {{ $labels.grpc_method }} fail
            on {{ $labels.namespace }}/{{ $labels.cluster }}.'
        expr: |
          sum by (namespace, cluster, grpc_service, grpc_method) (
            rate(grpc_server_handled_total{job="quorate-member", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])
          )
            / sum by (namespace, cluster, grpc_service, grpc_method) (
              rate(grpc_server_handled_total{job="quorate-member"}[5m])
            )
            > 0.01
        for: 10m
        labels:
          severity: warning
      - alert: QuorateRequestsFailingBadly
        annotations:
          description: More than 5 % of {{ $labels.grpc_service }}/{{ $labels.grpc_method
            }} have failed for 5 minutes.
          runbook_url: docs/runbook.md#quoraterequestsfailing
          summary: '{{ $value | humanizePercentage }} of {{ $labels.grpc_method }} fail
            on {{ $labels.namespace }}/{{ $labels.cluster }}.'
        expr: |
          sum by (namespace, cluster, grpc_service, grpc_method) (
            rate(grpc_server_handled_total{job="quorate-member", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])
          )
            / sum by (namespace, cluster, grpc_service, grpc_method) (
              rate(grpc_server_handled_total{job="quorate-member"}[5m])
            )
            > 0.05
        for: 5m
        labels:
          severity: critical
      - alert: QuorateRequestsSlow
        annotations:
          description: The slowest hundredth of {{ $labels.type }} has taken {{ $value
            | humanizeDuration }} or longer for 10 minutes.
          runbook_url: docs/runbook.md#quoraterequestsslow
          summary: '{{ $labels.type }} is slow on {{ $labels.namespace }}/{{ $labels.cluster
            }}.'
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, type, le) (rate(etcd_server_request_duration_seconds_bucket{job="quorate-member"}[5m]))
          ) > 0.15
        for: 10m
        labels:
          severity: warning
      - alert: QuorateProposalsFailing
        annotations:
          description: '{{ $value | humanize }} proposals per second time out or are refused.'
          runbook_url: docs/runbook.md#quorateproposalsfailing
          summary: Writes fail on {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }}.
        expr: |
          rate(etcd_server_proposals_failed_total{job="quorate-member"}[15m]) > 5
        for: 15m
        labels:
          severity: warning
      - alert: QuorateOverloaded
        annotations:
          description: '{{ $value | humanize }} requests per second are refused because
            too many are under way.'
          runbook_url: docs/runbook.md#quorateoverloaded
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} refuses requests.
        expr: |
          rate(quorate_server_refused_overload_total{job="quorate-member"}[5m]) > 1
        for: 10m
        labels:
          severity: warning
    - name: quorate-replication
      rules:
      - alert: QuorateApplyBehind
        annotations:
          description: It knows {{ $value }} committed entries that it has not applied.
            Its reads wait or are old.
          runbook_url: docs/runbook.md#quorateapplybehind
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} applies too slowly.
        expr: |
          etcd_server_proposals_committed_total{job="quorate-member"}
            - etcd_server_proposals_applied_total{job="quorate-member"} > 5000
        for: 5m
        labels:
          severity: warning
      - alert: QuoratePeerBehind
        annotations:
          description: It lacks {{ $value }} entries of the log. While it lags, the cluster
            tolerates one failure fewer.
          runbook_url: docs/runbook.md#quoratepeerbehind
          summary: Member {{ $labels.peer }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} does not catch up.
        expr: |
          max by (namespace, cluster) (quorate_raft_last_index{job="quorate-member"})
            - on (namespace, cluster) group_right ()
          max by (namespace, cluster, peer) (quorate_raft_peer_matched_index{job="quorate-member"}) > 10000
        for: 10m
        labels:
          severity: warning
    - name: quorate-resources
      rules:
      - alert: QuorateDiskSlow
        annotations:
          description: The slowest hundredth of the log's syncs has taken {{ $value |
            humanizeDuration }} or longer for 10 minutes.
          runbook_url: docs/runbook.md#quoratediskslow
          summary: The disk of {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} is slow.
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, pod, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member"}[5m]))
          ) > 0.5
        for: 10m
        labels:
          severity: warning
      - alert: QuorateDiskStalled
        annotations:
          description: The slowest hundredth of the log's syncs has taken {{ $value |
            humanizeDuration }} or longer for 10 minutes, about an election timeout.
          runbook_url: docs/runbook.md#quoratediskslow
          summary: The disk of {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} is too slow to take part.
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, pod, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member"}[5m]))
          ) > 1
        for: 10m
        labels:
          severity: critical
      - alert: QuorateQuotaNearlyUsed
        annotations:
          description: At 100 % writes are refused with NOSPACE until history is compacted
            or the quota is raised.
          runbook_url: docs/runbook.md#quoratequotanearlyused
          summary: '{{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }}
            uses {{ $value | humanizePercentage }} of its quota.'
        expr: |
          etcd_mvcc_db_total_size_in_bytes{job="quorate-member"}
            / (etcd_server_quota_backend_bytes{job="quorate-member"} > 0) > 0.95
        for: 10m
        labels:
          severity: critical
      - alert: QuorateQuotaSoonUsed
        annotations:
          description: By the growth of the last four hours the history will be {{ $value
            | humanize1024 }}B, above the quota.
          runbook_url: docs/runbook.md#quoratequotanearlyused
          summary: '{{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }}
            will reach its quota within four hours.'
        expr: |
          predict_linear(etcd_mvcc_db_total_size_in_bytes{job="quorate-member"}[4h], 4 * 3600)
            > (etcd_server_quota_backend_bytes{job="quorate-member"} > 0)
        for: 10m
        labels:
          severity: warning
      - alert: QuorateVolumeFull
        annotations:
          description: Only {{ $value | humanize1024 }}B are free. The member refuses
            writes with NOSPACE until there is more room; reads and deletions go on.
          runbook_url: docs/runbook.md#quoratevolumefull
          summary: The volume of {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} is full.
        expr: |
          quorate_volume_free_bytes{job="quorate-member"}
            < quorate_volume_reserve_bytes{job="quorate-member"}
        for: 1m
        labels:
          severity: critical
      - alert: QuorateVolumeNearlyFull
        annotations:
          description: '{{ $value | humanize1024 }}B are free. When half of that is gone,
            the member refuses writes with NOSPACE.'
          runbook_url: docs/runbook.md#quoratevolumefull
          summary: The volume of {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster
            }} is nearly full.
        expr: |
          quorate_volume_free_bytes{job="quorate-member"}
            < 2 * quorate_volume_reserve_bytes{job="quorate-member"}
        for: 10m
        labels:
          severity: warning
      - alert: QuorateHistoryDamaged
        annotations:
          description: The member has found damage on its disk and could not replace it
            from the leader for 30 minutes. It refuses to serve what is damaged.
          runbook_url: docs/runbook.md#quoratehistorydamaged
          summary: The stored history of {{ $labels.pod }} of {{ $labels.namespace }}/{{
            $labels.cluster }} is damaged.
        expr: |
          quorate_history_damaged{job="quorate-member"} == 1
        for: 30m
        labels:
          severity: critical
      - alert: QuorateFilesRunOut
        annotations:
          description: Connections and files share the limit. When it is reached, new
            clients are refused.
          runbook_url: docs/runbook.md#quoratefilesrunout
          summary: '{{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }}
            uses {{ $value | humanizePercentage }} of its file descriptors.'
        expr: |
          process_open_fds{job="quorate-member"} / process_max_fds{job="quorate-member"} > 0.8
        for: 10m
        labels:
          severity: warning
    - name: quorate-clusters
      rules:
      - alert: QuorateQuorumLost
        annotations:
          description: Fewer than a majority of the voters are healthy. Nothing can be
            written, and the operator changes nothing until a majority is back.
          runbook_url: docs/runbook.md#quoratequorumlost
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} has lost its quorum.'
        expr: |
          min by (namespace, cluster) (quorate_operator_cluster_has_quorum) == 0
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
        for: 1m
        labels:
          severity: critical
      - alert: QuorateNotAvailable
        annotations:
          description: The condition Available is False. `kubectl describe kvc {{ $labels.cluster
            }} -n {{ $labels.namespace }}` says why.
          runbook_url: docs/runbook.md#quoratenotavailable
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} has not served for 10
            minutes.'
        expr: |
          min by (namespace, cluster) (quorate_operator_cluster_available) == 0
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
        for: 10m
        labels:
          severity: critical
      - alert: QuorateMembersNotReady
        annotations:
          description: The cluster may serve, and tolerates fewer failures than its size
            says.
          runbook_url: docs/runbook.md#quoratemembersnotready
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} has {{ $value }} ready
            members, fewer than wanted.'
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_members_ready)
            < max by (namespace, cluster) (quorate_operator_cluster_members_desired)
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
        for: 10m
        labels:
          severity: warning
      - alert: QuorateLearnerStuck
        annotations:
          description: It does not catch up with the leader, or the operator waits for
            a quorum before it promotes.
          runbook_url: docs/runbook.md#quoratelearnerstuck
          summary: A new member of {{ $labels.namespace }}/{{ $labels.cluster }} has not
            been promoted for 20 minutes.
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_learners) > 0
        for: 20m
        labels:
          severity: warning
      - alert: QuorateOperationStalled
        annotations:
          description: The operator waits for something. The condition Reconciling names
            it.
          runbook_url: docs/runbook.md#quorateoperationstalled
          summary: '{{ $labels.type }} of {{ $labels.namespace }}/{{ $labels.cluster }}
            has been under way for {{ $value | humanizeDuration }}.'
        expr: |
          max by (namespace, cluster, type) (quorate_operator_cluster_operation_age_seconds{type!="Hibernate"}) > 1800
        for: 1m
        labels:
          severity: warning
      - alert: QuorateForeignData
        annotations:
          description: The operator has stopped changing this cluster so that no data
            is mixed or overwritten.
          runbook_url: docs/runbook.md#quorateforeigndata
          summary: A member or volume of {{ $labels.namespace }}/{{ $labels.cluster }}
            belongs to another cluster.
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_condition{type="Ready", reason="ClusterIDMismatch"}) == 1
        labels:
          severity: critical
      - alert: QuorateStorageNotReady
        annotations:
          description: The condition StorageReady names the pod and the reason.
          runbook_url: docs/runbook.md#quoratestoragenotready
          summary: A volume of {{ $labels.namespace }}/{{ $labels.cluster }} is not what
            it should be.
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_condition{type="StorageReady", status="False"}) == 1
        for: 10m
        labels:
          severity: warning
      - alert: QuorateStalled
        annotations:
          description: The operator cannot go on by itself. The condition Stalled says
            what is in the way.
          runbook_url: docs/runbook.md#quoratestalled
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} waits for somebody:
            {{ $labels.reason }}.'
        expr: |
          max by (namespace, cluster, reason) (quorate_operator_cluster_condition{type="Stalled", status="True"}) == 1
        for: 30m
        labels:
          severity: warning
      - alert: QuorateUnseen
        annotations:
          description: They may serve all the same. The condition QuorumHealthy says what
            could not be read.
          runbook_url: docs/runbook.md#quorateunseen
          summary: The operator has not seen the members of {{ $labels.namespace }}/{{
            $labels.cluster }} for 10 minutes.
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_condition{type="QuorumHealthy", status="Unknown"}) == 1
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
        for: 10m
        labels:
          severity: warning
      - alert: QuorateTLSNotReady
        annotations:
          description: The condition TLSReady says which certificate or member is concerned.
          runbook_url: docs/runbook.md#quoratetlsnotready
          summary: The encryption of {{ $labels.namespace }}/{{ $labels.cluster }} is
            not what its spec asks for.
        expr: |
          min by (namespace, cluster) (quorate_operator_cluster_tls_ready) == 0
        for: 15m
        labels:
          severity: warning
      - alert: QuorateCertificateExpires
        annotations:
          description: It should have been renewed long before. The condition TLSReady
            says what is in the way.
          runbook_url: docs/runbook.md#quoratecertificateexpires
          summary: The certificate {{ $labels.certificate }} of {{ $labels.namespace }}/{{
            $labels.cluster }} expires in {{ $value | humanizeDuration }}.
        expr: |
          min by (namespace, cluster, certificate) (quorate_operator_cluster_certificate_expiry_seconds) < 7 * 86400
        for: 10m
        labels:
          severity: warning
      - alert: QuorateCertificateExpiresSoon
        annotations:
          description: When it has expired, members or clients refuse each other. The
            condition TLSReady says what is in the way.
          runbook_url: docs/runbook.md#quoratecertificateexpires
          summary: The certificate {{ $labels.certificate }} of {{ $labels.namespace }}/{{
            $labels.cluster }} expires in {{ $value | humanizeDuration }}.
        expr: |
          min by (namespace, cluster, certificate) (quorate_operator_cluster_certificate_expiry_seconds) < 86400
        for: 10m
        labels:
          severity: critical
      - alert: QuorateVersionSkew
        annotations:
          description: A rolling update is stuck or waits for somebody. The condition
            Ready says which.
          runbook_url: docs/runbook.md#quorateversionskew
          summary: '{{ $value }} members of {{ $labels.namespace }}/{{ $labels.cluster
            }} have not had the newest template for an hour.'
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_version_skew) > 0
        for: 1h
        labels:
          severity: warning
    - name: quorate-operator
      rules:
      - alert: QuorateOperatorDown
        annotations:
          description: Clusters go on serving. Nobody replaces lost members, scales or
            updates until the operator is back.
          runbook_url: docs/runbook.md#quorateoperatordown
          summary: No Quorate operator is running.
        expr: |
          absent(up{job="quorate-operator"} == 1)
        for: 10m
        labels:
          severity: critical
      - alert: QuorateOperatorNotLeading
        annotations:
          description: Nothing is reconciled. The Lease cannot be written, or another
            installation holds it.
          runbook_url: docs/runbook.md#quorateoperatornotleading
          summary: Quorate operators run and none of them holds the Lease.
        expr: |
          max(quorate_operator_leader) == 0
        for: 10m
        labels:
          severity: warning
      - alert: QuorateReconcileErrors
        annotations:
          description: '{{ $value | humanize }} passes per second end with an error of
            this category.'
          runbook_url: docs/runbook.md#quoratereconcileerrors
          summary: The Quorate operator fails with {{ $labels.category }}.
        expr: |
          sum by (category) (rate(quorate_operator_reconcile_errors_total[5m])) > 0.05
        for: 15m
        labels:
          severity: warning
      - alert: QuorateReconcileSlow
        annotations:
          description: A tenth of its passes takes {{ $value | humanizeDuration }} or
            longer. Members or the Kubernetes API answer late.
          runbook_url: docs/runbook.md#quoratereconcileslow
          summary: The Quorate operator is slow.
        expr: |
          histogram_quantile(0.9, sum by (le) (rate(quorate_operator_reconcile_duration_seconds_bucket[10m]))) > 10
        for: 15m
        labels:
          severity: warning
