//! All Prometheus metrics of a node.
//!
//! Metrics that have an equivalent in etcd use etcd's names. The others start with `quorate_`.
//!
//! Counters on the hot path resolve their labels once, so an update is a single atomic addition.
//! Gauges that describe the current state, such as the leader, indexes and sizes, are set at scrape
//! time instead of on every change. This module does not know where the values come from or how
//! they are scraped.

use crate::core::ElectionCause;
use family::gauge_vec;
use prometheus::{Histogram, IntCounter, Registry, TextEncoder};
use quorate_api::limits::ETCD_VERSION;

#[macro_use]
mod family;
mod backup;
mod member;
mod process;
mod tls;

pub use backup::BackupMetrics;
pub use member::{ApplyOp, ApplyTimes, MemberMetrics, NetworkMetrics, PeerMetrics, StorageMetrics};
pub use tls::{TlsMetrics, TlsPortMetrics};

/// gRPC codes by number, as they appear in the label `grpc_code`.
pub const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// All Prometheus metrics of one node, in a dedicated registry.
pub struct Metrics {
    registry: Registry,
    /// Metrics for Raft, proposals, leases and applying entries.
    pub member: MemberMetrics,
    /// Metrics for the write-ahead log, the revision log and snapshots on disk.
    pub storage: StorageMetrics,
    /// Metrics for the traffic between this member and its peers.
    pub network: NetworkMetrics,
    /// Metrics for client requests, and gauges of the member's current state.
    pub server: ServerMetrics,
    /// Metrics for certificates and TLS handshakes.
    pub tls: TlsMetrics,
    /// Metrics for continuous backup.
    pub backup: BackupMetrics,
    process: process::ProcessMetrics,
}

families! {
    /// Metric families for client requests, and gauges of the member's current state.
    pub struct ServerMetrics {
        grpc_started: counter_vec "grpc_server_started_total" ["grpc_type", "grpc_service", "grpc_method"]
            "Total number of RPCs started on the server.";
        grpc_handled: counter_vec "grpc_server_handled_total" ["grpc_type", "grpc_service", "grpc_method", "grpc_code"]
            "Total number of RPCs completed on the server, regardless of success or failure.";
        grpc_received: counter_vec "grpc_server_msg_received_total" ["grpc_type", "grpc_service", "grpc_method"]
            "Messages received from clients.";
        grpc_sent: counter_vec "grpc_server_msg_sent_total" ["grpc_type", "grpc_service", "grpc_method"]
            "Messages sent to clients.";
        grpc_handling: histogram_vec "grpc_server_handling_seconds" ["grpc_type", "grpc_service", "grpc_method"] {0.005, 2.0, 12}
            "Duration of gRPC calls. Recorded only with --metrics=extensive.";
        keyspace_rejections: counter_vec "quorate_server_keyspace_rejections_total" ["grpc_service", "grpc_method"]
            "Calls that were rejected, or timed out, because of their keyspace's limits, suspension or location. They are not server errors.";
        pub hash_duration: histogram "etcd_mvcc_hash_duration_seconds" {0.01, 2.0, 15}
            "Time to hash the entire revision log.";
        pub range_duration: histogram_vec "etcd_server_range_duration_seconds" ["success"] {0.0001, 2.0, 20}
            "Duration of Range requests.";
        pub snapshot_duration: histogram "etcd_disk_backend_snapshot_duration_seconds" {0.01, 2.0, 17}
            "Time that a client took to download a snapshot.";
        pub defrag_duration: histogram "etcd_disk_backend_defrag_duration_seconds" {0.1, 2.0, 13}
            "Duration of Defragment calls.";
        pub defrag_inflight: gauge "etcd_disk_defrag_inflight"
            "Defragment calls that are waiting for space to be reclaimed.";
        pub put_bytes: gauge "etcd_debugging_mvcc_total_put_size_in_bytes"
            "Bytes of keys and values in puts seen by this member.";
        pub features: gauge_vec "etcd_server_feature_enabled" ["name", "stage"]
            "1 for each etcd feature gate whose behavior this member implements.";
        pub stream_failures: counter_vec "etcd_network_server_stream_failures_total" ["Type", "API"]
            "Stream messages that could not be sent or received.";
        pub hash_rev_duration: histogram "etcd_mvcc_hash_rev_duration_seconds" {0.01, 2.0, 15}
            "Time to hash the revision log up to a revision.";
        request_duration: histogram_vec "etcd_server_request_duration_seconds" ["type", "success"] {0.001, 2.0, 14}
            "Time from the arrival of a request to its response.";
        pub client_received_bytes: counter "etcd_network_client_grpc_received_bytes_total"
            "Payload bytes received from gRPC clients.";
        pub client_sent_bytes: counter "etcd_network_client_grpc_sent_bytes_total"
            "Payload bytes sent to gRPC clients.";
        pub client_requests: counter_vec "etcd_server_client_requests_total" ["type", "client_api_version"]
            "Client requests by call type and by the API version that the client reports.";
        pub health_success: counter "etcd_server_health_success"
            "Successful /health checks.";
        pub health_failures: counter "etcd_server_health_failures"
            "Failed /health checks.";
        pub healthcheck: gauge_vec "etcd_server_healthcheck" ["type", "name"]
            "Latest result of each health check.";
        pub healthchecks: counter_vec "etcd_server_healthchecks_total" ["type", "name", "status"]
            "Health checks by result.";
        pub clock_skew: gauge "quorate_clock_skew_seconds"
            "How far this machine's clock is ahead of the cluster's time, or behind it if negative.";
        pub timestamp_lead: gauge "quorate_clock_timestamp_lead_seconds"
            "How far the timestamp of the last revision is in the future.";
        pub feature_level: gauge "quorate_feature_level"
            "The cluster's feature level, as known to this member.";
        pub serving: gauge_vec "quorate_serving_state" ["state"]
            "1 for this member's current serving state, and 0 for the other states.";
        pub cluster_health: gauge_vec "quorate_cluster_health" ["verdict"]
            "1 for the current verdict on the cluster's health, and 0 for the other verdicts.";
        pub failures_tolerated: gauge "quorate_cluster_failures_tolerated"
            "How many more voters can fail. Absent unless the cluster is known to serve.";
        pub member_fault: gauge_vec "quorate_cluster_member_fault" ["member", "reason"]
            "1 for each member that the verdict names, by its name and the reason.";
        pub switch_stage: gauge_vec "quorate_switch_stage" ["stage", "diverged"]
            "1 for the stage of a live switch from etcd, with whether etcd has diverged.";
        pub has_leader: gauge "etcd_server_has_leader"
            "1 while a leader is known.";
        pub is_leader: gauge "etcd_server_is_leader"
            "1 while this member is the leader.";
        pub is_learner: gauge "etcd_server_is_learner"
            "1 while this member is a learner.";
        /// Commit index; a gauge under a counter's name, as in etcd.
        pub proposals_committed: gauge "etcd_server_proposals_committed_total"
            "The commit index.";
        /// Applied index; a gauge under a counter's name, as in etcd.
        pub proposals_applied: gauge "etcd_server_proposals_applied_total"
            "The applied index.";
        pub quota_bytes: gauge "etcd_server_quota_backend_bytes"
            "Effective storage quota in bytes.";
        pub volume_size_bytes: gauge "quorate_volume_size_bytes"
            "Size of the data directory's volume in bytes.";
        pub volume_free_bytes: gauge "quorate_volume_free_bytes"
            "Free bytes on the data directory's volume.";
        pub disk_stalled: gauge "quorate_disk_stalled"
            "Whether a write to this member's disk has waited for two election timeouts or more.";
        pub memory_pressure: gauge "quorate_memory_pressure"
            "How close the measured memory is to the limit: 0 normal, 1 short, 2 critical.";
        pub memory_limit_bytes: gauge "quorate_memory_limit_bytes"
            "The memory limit from which this member derives its budgets.";
        pub memory_state_bytes: gauge "quorate_memory_state_bytes"
            "Estimated memory of the key index, leases, users and roles.";
        pub memory_state_limit_bytes: gauge "quorate_memory_state_limit_bytes"
            "Memory for the key index, leases, users and roles on the smallest member. Writes are rejected above it.";
        pub volume_reserve_bytes: gauge "quorate_volume_reserve_bytes"
            "Reserved bytes on the volume. The volume counts as full when less than this is free.";
        pub settings_reloads: counter_vec "quorate_settings_reloads_total" ["result"]
            "Reloads of the settings file, by result.";
        pub server_id: gauge_vec "etcd_server_id" ["server_id"]
            "Always 1. The label is this member's ID in hexadecimal.";
        pub cluster_version: gauge_vec "etcd_cluster_version" ["cluster_version"]
            "Always 1. The label is the cluster version.";
        pub db_total_bytes: gauge "etcd_mvcc_db_total_size_in_bytes"
            "Size of the revision log in bytes.";
        pub db_in_use_bytes: gauge "etcd_mvcc_db_total_size_in_use_in_bytes"
            "Bytes of the revision log that are in use.";
        pub keys: gauge "etcd_debugging_mvcc_keys_total"
            "Number of keys that currently exist.";
        pub current_revision: gauge "etcd_debugging_mvcc_current_revision"
            "Current revision of the store.";
        pub compact_revision: gauge "etcd_debugging_mvcc_compact_revision"
            "Revision of the latest compaction.";
        pub range_ops: counter "etcd_mvcc_range_total"
            "Range operations seen by this member.";
        pub put_ops: counter "etcd_mvcc_put_total"
            "Put operations seen by this member.";
        pub delete_ops: counter "etcd_mvcc_delete_total"
            "DeleteRange operations seen by this member.";
        pub leases_renewed: counter "etcd_debugging_lease_renewed_total"
            "Lease keep-alives that this member has served.";
        pub alarms: gauge_vec "etcd_debugging_server_alarms" ["server_id", "alarm_type"]
            "1 for each active alarm.";
        pub auth_revision: gauge "etcd_debugging_auth_revision"
            "Current auth revision, which increases when users or roles change.";
        pub watch_streams: gauge "etcd_debugging_mvcc_watch_stream_total" "Open watch streams.";
        pub watchers: gauge "etcd_debugging_mvcc_watcher_total" "Watchers on all streams.";
        pub slow_watchers: gauge "etcd_debugging_mvcc_slow_watcher_total"
            "Watchers that are catching up from the revision log.";
        pub pending_events: gauge "etcd_debugging_mvcc_pending_events_total"
            "Events waiting to be sent to watchers.";
        pub events: counter "etcd_debugging_mvcc_events_total" "Events sent to watchers.";
        pub txn_ops: counter "etcd_mvcc_txn_total"
            "Transactions with more than one operation seen by this member.";
        pub keyspace_bytes: gauge_vec "quorate_keyspace_bytes" ["keyspace"]
            "Bytes of a keyspace's current keys, values and leases, which count toward its quota.";
        pub keyspace_keys: gauge_vec "quorate_keyspace_keys" ["keyspace"]
            "Number of keys in a keyspace.";
        pub keyspace_leases: gauge_vec "quorate_keyspace_leases" ["keyspace"]
            "Number of leases in a keyspace.";
        pub keyspace_stored_bytes: gauge_vec "quorate_keyspace_stored_bytes" ["keyspace"]
            "Bytes that a keyspace takes on disk, including history that the cluster has not compacted.";
        pub keyspace_share_bytes: gauge_vec "quorate_keyspace_share_bytes" ["keyspace"]
            "The most bytes that a keyspace may store now. It falls as the cluster fills.";
        pub keyspace_watched_bytes: counter_vec "quorate_keyspace_watched_bytes_total" ["keyspace"]
            "Bytes of events that this member has sent to a keyspace's watchers, or has read from the history for them.";
        pub keyspace_quota_bytes: gauge_vec "quorate_keyspace_quota_bytes" ["keyspace"]
            "Quota of a keyspace in bytes, or 0 if it has none.";
        pub keyspace_requests: counter_vec "quorate_keyspace_requests_total" ["keyspace"]
            "Requests that a keyspace's clients have sent to this member, without keep-alives.";
        pub keyspace_throttled: counter_vec "quorate_keyspace_throttled_total" ["keyspace"]
            "Times that a rate limit of a keyspace has delayed or rejected a request.";
        pub keyspace_watchers: gauge_vec "quorate_keyspace_watchers" ["keyspace"]
            "Watchers that a keyspace's clients have on this member.";
        pub connections: gauge "quorate_server_connections"
            "Open client connections.";
        pub plaintext_connections: gauge "quorate_server_plaintext_connections"
            "Open plaintext client connections on a port that also serves TLS.";
        pub flooding_connections: counter "quorate_server_flooding_connections_total"
            "Client connections closed for sending a flood of HTTP/2 frames.";
        pub evicted_connections: counter "quorate_server_evicted_connections_total"
            "Client connections closed to admit new ones, or to free memory.";
        pub evictions: counter "quorate_server_evictions_total"
            "Stalled streams and connections closed because other clients needed their memory.";
        pub refused_connections: counter "quorate_server_refused_connections_total"
            "Client connections rejected at the connection limit.";
        pub inflight_requests: gauge "quorate_server_inflight_requests"
            "Client requests in progress.";
        pub inflight_bytes: gauge "quorate_server_inflight_bytes"
            "Bytes of client requests that are being received or processed.";
        pub unsent_bytes: gauge "quorate_server_unsent_bytes"
            "Bytes of responses that are being built or that clients have not read yet.";
        pub inbox_refused: counter "quorate_inbox_refused_total"
            "Requests rejected because the member's input queue was full.";
        pub refused_overload: counter "quorate_server_refused_overload_total"
            "Requests rejected because too many were in progress.";
        pub http_requests: counter_vec "quorate_http_requests_total" ["route", "status"]
            "HTTP requests other than gRPC.";
        pub raft_term: gauge "quorate_raft_term"
            "Current Raft term.";
        pub raft_last_index: gauge "quorate_raft_last_index"
            "Index of the last entry in the Raft log.";
        pub raft_durable_index: gauge "quorate_raft_durable_index"
            "Index of the last Raft log entry that is durable on this member.";
        pub raft_role: gauge_vec "quorate_raft_role" ["role"]
            "1 for this member's current role.";
        pub raft_peer_matched: gauge_vec "quorate_raft_peer_matched_index" ["peer"]
            "Last log index known to be durable on each peer. Reported by the leader.";
        pub members: gauge_vec "quorate_members" ["role"]
            "Members by role.";
        pub member_info: gauge_vec "quorate_member_info" ["peer", "name"]
            "1 for each member of the cluster, with its ID in hexadecimal and its name.";
        pub shortage: gauge_vec "quorate_server_shortage" ["resource"]
            "1 while this member rejects writes because its quota, volume or memory is full.";
        pub leases: gauge "quorate_leases"
            "Number of leases that currently exist.";
        pub incarnation: gauge "quorate_incarnation"
            "Incarnation number, which increases each time the node starts.";
    }
}

/// The `grpc_server_*` series of one gRPC method, with their labels already resolved.
pub struct MethodMetrics {
    /// Number of calls that the server has started to handle.
    pub started: IntCounter,
    /// Number of completed calls, indexed by gRPC status code as in [`CODES`].
    pub handled: [IntCounter; 17],
    /// Number of messages received from clients.
    pub received: IntCounter,
    /// Number of messages sent to clients.
    pub sent: IntCounter,
    /// Call duration in seconds, or `None` if the method is not timed.
    pub handling: Option<Histogram>,
    /// Number of failed calls whose cause is the caller's keyspace.
    pub keyspace_rejections: IntCounter,
    /// Number of calls that were rejected because of overload. All methods share it.
    pub overloaded: IntCounter,
}

/// The `etcd_server_request_duration_seconds` series of one request type.
#[derive(Clone)]
pub struct RequestTimer {
    /// Duration of successful requests, in seconds.
    pub success: Histogram,
    /// Duration of failed requests, in seconds.
    pub failure: Histogram,
}

impl RequestTimer {
    /// Records the duration of one request in the histogram for its outcome.
    pub fn observe(&self, success: bool, seconds: f64) {
        let timer = if success {
            &self.success
        } else {
            &self.failure
        };
        timer.observe(seconds);
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let registry = Registry::new();
        let member = MemberMetrics::new(&registry);
        for cause in ElectionCause::ALL {
            member.elections_won.with_label_values(&[cause.label()]);
        }
        let storage = StorageMetrics::new(&registry);
        let network = NetworkMetrics::new(&registry);
        let server = ServerMetrics::new(&registry);
        let tls = TlsMetrics::new(&registry);
        let backup = BackupMetrics::new(&registry);
        backup.create_series();
        let process = process::ProcessMetrics::new(&registry);
        gauge_vec(
            &registry,
            "etcd_server_version",
            "Which version is running. 1 for 'server_version' label with current version.",
            &["server_version"],
        )
        .with_label_values(&[ETCD_VERSION])
        .set(1);
        gauge_vec(
            &registry,
            "quorate_build_info",
            "Always 1. The label is the running Quorate version.",
            &["version"],
        )
        .with_label_values(&[env!("CARGO_PKG_VERSION")])
        .set(1);
        Self {
            registry,
            member,
            storage,
            network,
            server,
            tls,
            backup,
            process,
        }
    }
}

impl Metrics {
    /// Renders all metrics in Prometheus text format. The caller must first update the state
    /// gauges.
    pub fn render(&self) -> String {
        self.render_without(&[])
    }

    /// Like [`Metrics::render`], but omits the families with these names.
    pub fn render_without(&self, names: &[&str]) -> String {
        self.process.refresh();
        let mut text = String::new();
        let mut families = self.registry.gather();
        families.retain(|family| !names.contains(&family.name()));
        TextEncoder::new()
            .encode_utf8(&families, &mut text)
            .expect("writing to memory cannot fail");
        text
    }
}

impl ServerMetrics {
    /// Returns the counters of one method, and creates their series at zero. `kind` is `unary`,
    /// `server_stream` or `bidi_stream`.
    pub fn method(&self, kind: &str, service: &str, method: &str, is_timed: bool) -> MethodMetrics {
        let rpc = [kind, service, method];
        MethodMetrics {
            started: self.grpc_started.with_label_values(&rpc),
            handled: CODES.map(|code| {
                self.grpc_handled
                    .with_label_values(&[kind, service, method, code])
            }),
            received: self.grpc_received.with_label_values(&rpc),
            sent: self.grpc_sent.with_label_values(&rpc),
            handling: is_timed.then(|| self.grpc_handling.with_label_values(&rpc)),
            keyspace_rejections: self.keyspace_rejections.with_label_values(&rpc[1..]),
            overloaded: self.refused_overload.clone(),
        }
    }

    /// Returns the timers of one request type, by etcd's name for it (`Range`, `Put`, `Txn`, …).
    pub fn timer(&self, kind: &str) -> RequestTimer {
        RequestTimer {
            success: self.request_duration.with_label_values(&[kind, "true"]),
            failure: self.request_duration.with_label_values(&[kind, "false"]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Families that dashboards and alerts of etcd read; a missing one is a blank panel.
    const NEEDED: &[&str] = &[
        "etcd_server_has_leader 0",
        "etcd_server_leader_changes_seen_total 0",
        "# TYPE etcd_server_proposals_committed_total gauge",
        "# TYPE etcd_server_proposals_applied_total gauge",
        "etcd_server_proposals_pending 0",
        "etcd_server_proposals_failed_total 0",
        "etcd_server_quota_backend_bytes 0",
        "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"} 0",
        "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"8.192\"} 0",
        "etcd_disk_backend_commit_duration_seconds_bucket{le=\"0.001\"} 0",
        "etcd_mvcc_db_total_size_in_bytes 0",
        "etcd_mvcc_db_total_size_in_use_in_bytes 0",
        "etcd_network_client_grpc_sent_bytes_total 0",
        "etcd_network_client_grpc_received_bytes_total 0",
        "etcd_server_version{server_version=\"3.7.3\"} 1",
        "process_resident_memory_bytes",
        "process_open_fds",
    ];

    /// The golden list of all metric families. Changing one can break dashboards and alerts.
    const FAMILIES: &str = include_str!("metrics/families.txt");

    #[test]
    fn metric_families_match_the_golden_file() {
        let groups = [
            ServerMetrics::ROWS,
            MemberMetrics::ROWS,
            StorageMetrics::ROWS,
            NetworkMetrics::ROWS,
            TlsMetrics::ROWS,
            BackupMetrics::ROWS,
        ];
        let mut rows: Vec<String> = groups
            .iter()
            .flat_map(|rows| rows.iter())
            .map(|(name, kind, labels, help)| {
                let labels = if labels.is_empty() {
                    "-".to_owned()
                } else {
                    labels.join(",")
                };
                format!("{name} {kind} {labels} {help}")
            })
            .collect();
        rows.sort();
        let golden: Vec<&str> = FAMILIES.lines().collect();
        assert_eq!(rows, golden, "metrics/families.txt lists what is served");
    }

    #[test]
    fn new_node_exports_every_metric_that_etcd_dashboards_use() {
        let text = Metrics::default().render();
        for line in NEEDED {
            assert!(text.contains(line), "missing {line} in\n{text}");
        }
    }

    #[test]
    fn grpc_method_exports_zero_for_every_status_code_before_its_first_call() {
        let metrics = Metrics::default();
        let put = metrics
            .server
            .method("unary", "etcdserverpb.KV", "Put", false);
        let text = metrics.render();
        for code in CODES {
            let series = format!(
                "grpc_server_handled_total{{grpc_code=\"{code}\",grpc_method=\"Put\",\
                 grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}} 0"
            );
            assert!(text.contains(&series), "missing {series}");
        }
        put.handled[14].inc();
        assert!(metrics.render().contains("grpc_code=\"Unavailable\",grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 1"));
    }

    #[test]
    fn peer_metrics_are_labelled_with_direction_and_hex_member_id() {
        let metrics = Metrics::default();
        let peer = metrics.network.peer(0xa, 0xbeef);
        peer.sent_bytes.inc_by(7);
        peer.received_bytes.inc_by(9);
        let text = metrics.render();
        assert!(text.contains("etcd_network_peer_sent_bytes_total{To=\"beef\"} 7"));
        assert!(text.contains("etcd_network_peer_received_bytes_total{From=\"beef\"} 9"));
        assert!(text.contains("etcd_network_known_peers{Local=\"a\",Remote=\"beef\"} 1"));
    }
}
