# Alerts on the operator's metrics, about its clusters and about itself. Load this file as Prometheus
# rules, or let the chart create a PrometheusRule from it. The operator must be scraped with
# job="quorate-operator" and honor_labels, because the labels namespace and cluster identify a
# KvCluster. A hibernated cluster and a healthy standby raise no availability alerts. The tests are
# in deploy/alerts/tests.
groups:
  - name: quorate-clusters
    rules:
      # If Prometheus scrapes the members, QuorateNotAvailable reports the outage instead.
      - alert: QuorateQuorumLost
        expr: |
          min by (namespace, cluster) (quorate_operator_cluster_has_quorum) == 0
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
            unless on (namespace, cluster) up{job="quorate-member"}
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} has lost its quorum.'
          description: Fewer than a majority of the voters are healthy, so writes and linearizable reads fail. Bring the members back, and do not delete any PVC.
          runbook_url: docs/runbook.md#quoratequorumlost
      - alert: QuorateMembersNotReady
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_members_ready)
            < max by (namespace, cluster) (quorate_operator_cluster_members_desired)
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
            unless on (namespace, cluster) ALERTS{alertname=~"QuorateMemberDown|QuorateNotAvailable|QuorateQuorumLost", alertstate="firing"}
            unless on (namespace, cluster) quorate_operator_cluster_condition{type="Ready", reason=~"Standby|Hibernated"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} has members that are not ready.'
          description: The number of ready members is {{ $value }}, which is below spec.replicas. The cluster may still serve, but it tolerates fewer failures.
          runbook_url: docs/runbook.md#quoratemembersnotready
      - alert: QuorateMembersNotSpread
        expr: |
          max by (namespace, cluster, reason) (quorate_operator_cluster_condition{type="Degraded", reason=~"SharedNode|SharedZone"}) == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The loss of one node or zone would end the quorum of {{ $labels.namespace }}/{{ $labels.cluster }}.
          description: Too many members run in one place. The condition Degraded names it, and the pods.
          runbook_url: docs/runbook.md#quoratemembersnotspread
      - alert: QuorateOperationStalled
        expr: |
          max by (namespace, cluster, type) (quorate_operator_cluster_operation_age_seconds{type!="Hibernate"}) > 1800
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The {{ $labels.type }} operation on {{ $labels.namespace }}/{{ $labels.cluster }} has been in progress for {{ $value | humanizeDuration }}.
          description: The condition Reconciling shows what the operator is waiting for.
          runbook_url: docs/runbook.md#quorateoperationstalled
      - alert: QuorateForeignData
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_condition{type="Ready", reason="ClusterIDMismatch"}) == 1
        labels:
          severity: critical
        annotations:
          summary: A member or PVC of {{ $labels.namespace }}/{{ $labels.cluster }} belongs to another cluster.
          description: The operator has stopped changing this cluster, so that no data is mixed or overwritten. The condition Ready names the pod.
          runbook_url: docs/runbook.md#quorateforeigndata
      - alert: QuorateStorageNotReady
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_condition{type="StorageReady", status="False"}) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The storage of {{ $labels.namespace }}/{{ $labels.cluster }} is not ready.
          description: A volume is missing, full or different from the spec. The condition StorageReady names the pod and the cause.
          runbook_url: docs/runbook.md#quoratestoragenotready
      - alert: QuorateStalled
        expr: |
          max by (namespace, cluster, reason) (quorate_operator_cluster_condition{type="Stalled", status="True"}) == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} is stalled with the reason {{ $labels.reason }}.'
          description: The operator cannot continue without your intervention. The condition Stalled says what to do.
          runbook_url: docs/runbook.md#quoratestalled
      - alert: QuorateKeyspaceNotReady
        expr: |
          max by (namespace, keyspace) (quorate_operator_keyspace_status{reason!~"Ready|Suspended|Moving|Hibernated|Standby"}) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: KvKeyspace {{ $labels.namespace }}/{{ $labels.keyspace }} has not been ready for 15 minutes.
          description: Run `kubectl describe kvk {{ $labels.keyspace }} -n {{ $labels.namespace }}` to see the cause and the remedy.
          runbook_url: docs/runbook.md#quoratekeyspacenotready
      - alert: QuorateUnseen
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_condition{type="QuorumHealthy", status="Unknown"}) == 1
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
            unless on (namespace, cluster) quorate_operator_cluster_condition{type="Ready", reason=~"Standby|Hibernated"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The operator has been unable to query the members of {{ $labels.namespace }}/{{ $labels.cluster }} for 10 minutes.
          description: The cluster may still be serving. The condition QuorumHealthy says what failed.
          runbook_url: docs/runbook.md#quorateunseen
      - alert: QuorateTLSNotReady
        expr: |
          min by (namespace, cluster) (quorate_operator_cluster_tls_ready) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: TLS is not ready on {{ $labels.namespace }}/{{ $labels.cluster }}.
          description: Traffic is not encrypted as the spec requires, or a certificate is missing, invalid or about to expire. See the condition TLSReady.
          runbook_url: docs/runbook.md#quoratetlsnotready
      - alert: QuorateVersionSkew
        expr: |
          max by (namespace, cluster) (quorate_operator_cluster_version_skew) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} has had outdated members for one hour.'
          description: The number of voters with an outdated version or pod template is {{ $value }}. The rolling update is stalled, paused or manual. See the condition Ready.
          runbook_url: docs/runbook.md#quorateversionskew
      - alert: QuorateBackupNotVerified
        expr: |
          time() - max by (namespace, cluster) (quorate_operator_backup_verified_timestamp_seconds) > 2 * 86400
            unless on (namespace, cluster) quorate_operator_cluster_operation_age_seconds{type="Hibernate"}
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The backup of {{ $labels.namespace }}/{{ $labels.cluster }} has not been verified for {{ $value | humanizeDuration }}.
          description: The scheduled trial restore fails or does not run, so the archive may not be restorable. Check the log of the latest verification Job.
          runbook_url: docs/runbook.md#quoratebackupnotverified
  - name: quorate-operator
    rules:
      - alert: QuorateOperatorDown
        expr: |
          absent(up{job="quorate-operator"} == 1) or max(quorate_operator_leader) == 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: No Quorate operator is running and holds the leader election Lease.
          description: Clusters keep serving, but scaling, updates, member replacement and certificate renewal have stopped.
          runbook_url: docs/runbook.md#quorateoperatordown
      - alert: QuorateReconcileErrors
        expr: |
          sum by (category) (rate(quorate_operator_reconcile_errors_total[5m])) > 0.05
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The Quorate operator is failing with {{ $labels.category }} errors.
          description: '{{ $value | humanize }} reconciliations per second fail with an error of this category. Check the operator log.'
          runbook_url: docs/runbook.md#quoratereconcileerrors
