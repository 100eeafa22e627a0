# Alerts on the members' metrics. Load this file as Prometheus rules, or let the chart create a
# PrometheusRule from it. Members must be scraped with job="quorate-member" and the labels namespace,
# cluster and pod. The chart's PodMonitor sets them. Outside Kubernetes, set them in the scrape
# configuration. The tests are in deploy/alerts/tests.
groups:
  - name: quorate-members
    rules:
      # A member without a quorum blames the others, so only the verdicts of a serving cluster count.
      # If they name no member, a failed scrape or a missing leader counts, as for members before 0.4.0.
      - alert: QuorateMemberDown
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
        annotations:
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} is down, or does not serve.
          description: The cluster tolerates one failure fewer if it is a voter. `quorate status` gives the reason. Stop no other member.
          runbook_url: docs/runbook.md#quoratememberdown
      # Members before 0.4.0 give no verdict, so their leader stands for one unless an outage is known.
      # A standby runs no Raft, and the range covers a restart of its pod.
      - alert: QuorateNotAvailable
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
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} is not available.'
          description: For one minute, no member has confirmed that the cluster serves. `quorate status` gives the reason. Do not delete any PVC or data directory.
          runbook_url: docs/runbook.md#quoratenotavailable
      # The second part is for members before 0.4.0.
      - alert: QuorateOutOfSpace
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
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} rejects writes, because it is out of space.'
          description: Reads and deletes still work. `quorate status` says whether the quota, a volume or the memory is full.
          runbook_url: docs/runbook.md#quorateoutofspace
      # A rolling restart transfers the leadership on request, which blocks no write.
      - alert: QuorateLeaderFlapping
        expr: |
          max by (namespace, cluster) (increase(etcd_server_leader_changes_seen_total{job="quorate-member"}[15m])) >= 4
            unless (
              sum by (namespace, cluster) (increase(quorate_raft_elections_won_total{job="quorate-member", cause!="request"}[15m])) < 2
                and sum by (namespace, cluster) (increase(quorate_raft_elections_won_total{job="quorate-member", cause="request"}[15m])) > 0
            )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The leader of {{ $labels.namespace }}/{{ $labels.cluster }} is changing frequently.
          description: The leader has changed {{ $value | humanize }} times in 15 minutes. Each election blocks writes briefly. Check disk latency, CPU throttling and the network.
          runbook_url: docs/runbook.md#quorateleaderflapping
      - alert: QuorateMemberRestarting
        expr: |
          changes(process_start_time_seconds{job="quorate-member"}[30m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} is restarting repeatedly.
          description: It has restarted {{ $value | humanize }} times in 30 minutes. Check the termination reason and the previous log of its pod.
          runbook_url: docs/runbook.md#quoratememberrestarting
  - name: quorate-requests
    rules:
      # The sums leave out mistakes such as adding a user twice, and the calls that a keyspace's own limits have rejected.
      # An outage has its own alert.
      - alert: QuorateRequestsFailing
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
        annotations:
          summary: '{{ $value | humanizePercentage }} of {{ $labels.grpc_method }} calls to {{ $labels.namespace }}/{{ $labels.cluster }} are failing.'
          description: More than 1% of {{ $labels.grpc_service }}/{{ $labels.grpc_method }} calls have failed with a server error for 10 minutes.
          runbook_url: docs/runbook.md#quoraterequestsfailing
      - alert: QuorateRequestsFailingBadly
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
        annotations:
          summary: '{{ $value | humanizePercentage }} of {{ $labels.grpc_method }} calls to {{ $labels.namespace }}/{{ $labels.cluster }} are failing.'
          description: More than 5% of {{ $labels.grpc_service }}/{{ $labels.grpc_method }} calls have failed with a server error for 5 minutes.
          runbook_url: docs/runbook.md#quoraterequestsfailing
      - alert: QuorateRequestsSlow
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, type, le) (rate(etcd_server_request_duration_seconds_bucket{job="quorate-member"}[5m]))
          ) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.type }} requests to {{ $labels.namespace }}/{{ $labels.cluster }} are slow.'
          description: The 99th percentile latency is {{ $value | humanizeDuration }}. Check disk latency, CPU and replication lag.
          runbook_url: docs/runbook.md#quoraterequestsslow
  - name: quorate-resources
    rules:
      - alert: QuorateClockWrong
        expr: |
          max by (namespace, cluster, pod) (
            abs(quorate_clock_skew_seconds{job="quorate-member"}) > 0
              or
            quorate_clock_timestamp_lead_seconds{job="quorate-member"} > 0
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The time on member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} is off by {{ $value | humanizeDuration }}.
          description: Its machine's clock differs from the other members', or the last revision is dated in the future. Reads and restores by time may be rejected.
          runbook_url: docs/runbook.md#quorateclockwrong
      - alert: QuorateMemberCertificateExpires
        expr: |
          min by (namespace, cluster, pod, port, certificates) (
            quorate_tls_earliest_expiry_timestamp_seconds{job="quorate-member"} - time()
              and quorate_tls_renewal_due_timestamp_seconds{job="quorate-member"} <= time()
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A {{ $labels.certificates }} certificate of the {{ $labels.port }} port of member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} is due for renewal.
          description: The time until it expires is {{ $value | humanizeDuration }}. The member's log names the certificate.
          runbook_url: docs/runbook.md#quoratemembercertificateexpires
      # This is the last day of the 14 days of notice, and the same fraction of a shorter notice.
      - alert: QuorateMemberCertificateExpiresSoon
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
        annotations:
          summary: A {{ $labels.certificates }} certificate of the {{ $labels.port }} port of member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} is about to expire, or has expired.
          description: The time until it expires is {{ $value | humanizeDuration }}. After that, new connections that depend on it fail.
          runbook_url: docs/runbook.md#quoratemembercertificateexpires
      - alert: QuorateCertificateReloadFailed
        expr: |
          max by (namespace, cluster, pod, port) (quorate_tls_reload_failing{job="quorate-member"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} cannot load the certificate files of its {{ $labels.port }} port.
          description: It still uses the previous certificates, but may not start again with these files. Its log gives the cause.
          runbook_url: docs/runbook.md#quoratecertificatereloadfailed
      # Port scanners and TCP probes cause the other reasons.
      - alert: QuorateHandshakesFailing
        expr: |
          sum by (namespace, cluster, port, reason) (
            rate(quorate_tls_handshake_failures_total{job="quorate-member", reason=~"expired|not_yet_valid|unknown_authority|wrong_name|revoked|no_certificate|not_allowed|bad_certificate|refused_by_other"}[5m])
          ) > 0.05
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: TLS handshakes on the {{ $labels.port }} port of {{ $labels.namespace }}/{{ $labels.cluster }} fail with the reason {{ $labels.reason }}.
          description: A client or a peer cannot connect because of a certificate. No request metric shows that. The members' logs give its address.
          runbook_url: docs/runbook.md#quoratehandshakesfailing
      - alert: QuorateDiskSlow
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, pod, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-member"}[5m]))
          ) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has a slow disk.
          description: The 99th percentile WAL sync latency is {{ $value | humanizeDuration }}. Every write waits for a sync on a majority of the members.
          runbook_url: docs/runbook.md#quoratediskslow
      - alert: QuorateQuotaNearlyUsed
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
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota.'
          description: That is more than 95%, or the data will reach the quota within four hours. Writes are then rejected. Compact the history, delete keys or raise the quota.
          runbook_url: docs/runbook.md#quoratequotanearlyused
      - alert: QuorateMemoryNearlyUsed
        expr: |
          max by (namespace, cluster) (
            quorate_memory_state_bytes{job="quorate-member"} / quorate_memory_state_limit_bytes{job="quorate-member"}
          ) > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The keys and leases of {{ $labels.namespace }}/{{ $labels.cluster }} use {{ $value | humanizePercentage }} of their memory.
          description: At 100%, writes are rejected with NOSPACE. Raise the memory limit, or delete keys or leases and compact.
          runbook_url: docs/runbook.md#quoratememorynearlyused
      - alert: QuorateVolumeNearlyFull
        expr: |
          quorate_volume_free_bytes{job="quorate-member"}
            < 2 * quorate_volume_reserve_bytes{job="quorate-member"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has a nearly full volume.
          description: Only {{ $value | humanize1024 }}B is free, which is less than twice the reserve. Expand the volume before the member rejects writes with NOSPACE.
          runbook_url: docs/runbook.md#quoratevolumenearlyfull
      - alert: QuorateHistoryDamaged
        expr: |
          quorate_history_damaged{job="quorate-member"} == 1
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has damaged data on disk.
          description: The member has been unable to repair it for 30 minutes. Requests that need the damaged data fail. Its status shows what is missing.
          runbook_url: docs/runbook.md#quoratehistorydamaged
      - alert: QuorateScrubOverdue
        expr: |
          time() - quorate_history_scrub_last_timestamp_seconds{job="quorate-member"} > 2 * 86400
            and quorate_history_damaged{job="quorate-member"} == 0
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} does not verify its data.
          description: Its daily scan for damage has not completed. Check its log and its disk.
          runbook_url: docs/runbook.md#quoratescruboverdue
      - alert: QuorateFilesRunOut
        expr: |
          process_open_fds{job="quorate-member"} / process_max_fds{job="quorate-member"} > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its file descriptors.
          description: Each client connection uses a file descriptor. Check for a client that leaks connections.
          runbook_url: docs/runbook.md#quoratefilesrunout
  # Only the leader uploads. The lag and the base timestamp are 0 on the other members, and the
  # interval is 0 if backup is off.
  - name: quorate-backup
    rules:
      # The range keeps an election from counting. A base is due every day.
      - alert: QuorateBackupUnhealthy
        expr: |
          max by (namespace, cluster) (max_over_time(quorate_backup_healthy{job="quorate-member"}[2m])) == 0
            and on (namespace, cluster) quorate_backup_interval_seconds{job="quorate-member"} > 0
            and on (namespace, cluster) max_over_time(etcd_server_has_leader{job="quorate-member"}[2m]) == 1
            or
          time() - max by (namespace, cluster) (quorate_backup_base_timestamp_seconds{job="quorate-member"} > 0) > 2 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The backup of {{ $labels.namespace }}/{{ $labels.cluster }} does not work.
          description: A restore would fail, lack recent writes or need a choice of timeline, or the latest base is two days old. Run `quorate backup status` to see the cause.
          runbook_url: docs/runbook.md#quoratebackupunhealthy
      - alert: QuorateBackupHoldHalfUsed
        expr: |
          max by (namespace, cluster) (
            quorate_backup_held_bytes{job="quorate-member"}
              > quorate_backup_hold_limit_bytes{job="quorate-member"} / 2
          )
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: A member of {{ $labels.namespace }}/{{ $labels.cluster }} holds {{ $value | humanize1024 }}B of history that is not archived.
          description: That is more than half of its limit. At the limit, the member discards that history and the archive gets a gap. Restore access to the bucket.
          runbook_url: docs/runbook.md#quoratebackupholdhalfused
      # A new pod can count a gap before its first scrape, and increase() misses that.
      - alert: QuorateBackupGap
        expr: |
          max by (namespace, cluster) (
            increase(quorate_backup_gaps_total{job="quorate-member"}[1h]) > 0
              or
            quorate_backup_gaps_total{job="quorate-member"} > 0
              and time() - process_start_time_seconds{job="quorate-member"} < 3600
          )
        labels:
          severity: warning
        annotations:
          summary: The archive of {{ $labels.namespace }}/{{ $labels.cluster }} has a new gap.
          description: The leader could not continue its timeline and has started another. The time between the two cannot be restored.
          runbook_url: docs/runbook.md#quoratebackupgap
      # Pruning follows each base, so a day can pass between two attempts.
      - alert: QuorateBackupPruneFailing
        expr: |
          sum by (namespace, cluster) (increase(quorate_backup_prune_failures_total{job="quorate-member"}[26h])) > 0
        labels:
          severity: warning
        annotations:
          summary: Expired objects in the archive of {{ $labels.namespace }}/{{ $labels.cluster }} could not be deleted.
          description: The archive grows and keeps data beyond its retention. Allow the credentials to delete objects, or set the retention to 0.
          runbook_url: docs/runbook.md#quoratebackupprunefailing
      # An idle source writes to its archive only every 5 minutes.
      - alert: QuorateStandbyBehind
        expr: |
          max by (namespace, cluster) (quorate_backup_standby_lag_seconds{job="quorate-member"}) > 900
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The standby {{ $labels.namespace }}/{{ $labels.cluster }} is {{ $value | humanizeDuration }} behind.
          description: The source cluster has stopped archiving, or the standby cannot read the archive. A promotion could lose the writes since then.
          runbook_url: docs/runbook.md#quoratestandbybehind
  - name: quorate-keyspaces
    rules:
      - alert: QuorateSwitchDiverged
        expr: group by (namespace, cluster) (quorate_switch_stage{job="quorate-member", diverged="true"})
        labels:
          severity: warning
        annotations:
          summary: The etcd from which {{ $labels.namespace }}/{{ $labels.cluster }} switches has changes that the cluster lacks.
          description: '`quorate switch status` describes them. Keep the data of both stores.'
          runbook_url: docs/runbook.md#quorateswitchdiverged

      - alert: QuorateKeyspaceQuotaNearlyUsed
        expr: |
          max by (namespace, cluster, keyspace) (
            quorate_keyspace_bytes{job="quorate-member"} / (quorate_keyspace_quota_bytes{job="quorate-member"} > 0)
          ) > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota.
          description: At the quota, its puts and lease grants are rejected. Other keyspaces are not affected. Delete keys or raise its quota.
          runbook_url: docs/runbook.md#quoratekeyspacequotanearlyused
      - alert: QuorateKeyspacesOvercommitted
        expr: |
          max by (namespace, cluster) (
            sum without (keyspace) (quorate_keyspace_quota_bytes{job="quorate-member"})
              / etcd_server_quota_backend_bytes{job="quorate-member"}
          ) > 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The keyspace quotas of {{ $labels.namespace }}/{{ $labels.cluster }} add up to {{ $value | humanizePercentage }} of the cluster's quota.
          description: Tenants that stay within their quotas can fill the cluster, which then rejects the writes of all of them.
          runbook_url: docs/runbook.md#quoratekeyspacesovercommitted
      - alert: QuorateKeyspaceThrottled
        expr: |
          sum by (namespace, cluster, keyspace) (rate(quorate_keyspace_throttled_total{job="quorate-member"}[5m]))
            / sum by (namespace, cluster, keyspace) (rate(quorate_keyspace_requests_total{job="quorate-member"}[5m])) > 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster }} is at its rate limit.
          description: More than a tenth of its requests are delayed or rejected. Reduce its load or raise its limits.
          runbook_url: docs/runbook.md#quoratekeyspacethrottled
