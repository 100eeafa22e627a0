//! Everything that is counted, in one place: etcd's families by etcd's names where the thing
//! exists here, ours under `quorate_`.
//!
//! Counters on the hot path are resolved once and are then a single atomic addition. What is a
//! picture of the state (leader, indexes, sizes) is set when somebody scrapes, not when it changes.
//! Must not know: who scrapes and how, where the values come from.

use family::gauge_vec;
use prometheus::{Histogram, IntCounter, Registry, TextEncoder};
use quorate_api::limits::ETCD_VERSION;

#[macro_use]
mod family;
mod member;
mod process;
mod tls;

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
            "Time from the beginning of a call to its end; with --metrics=extensive.";
        pub hash_duration: histogram "etcd_mvcc_hash_duration_seconds" {0.01, 2.0, 15}
            "Time to hash the whole history.";
        pub range_duration: histogram_vec "etcd_server_range_duration_seconds" ["success"] {0.0001, 2.0, 20}
            "Time from the arrival of a Range to its answer.";
        pub snapshot_duration: histogram "etcd_disk_backend_snapshot_duration_seconds" {0.01, 2.0, 17}
            "Time that a client has taken to fetch a snapshot.";
        pub defrag_duration: histogram "etcd_disk_backend_defrag_duration_seconds" {0.1, 2.0, 13}
            "Calls of Defragment, which take no time.";
        _defrag_inflight: gauge "etcd_disk_defrag_inflight"
            "Always 0: space is reclaimed in the background.";
        pub put_bytes: gauge "etcd_debugging_mvcc_total_put_size_in_bytes"
            "Bytes of keys and values in writes seen by this member.";
        pub features: gauge_vec "etcd_server_feature_enabled" ["name", "stage"]
            "1 for each of etcd's feature gates whose behaviour this member has.";
        pub stream_failures: counter_vec "etcd_network_server_stream_failures_total" ["Type", "API"]
            "Messages of streams that could not be sent or received.";
        pub hash_rev_duration: histogram "etcd_mvcc_hash_rev_duration_seconds" {0.01, 2.0, 15}
            "Time to hash the history up to a revision.";
        request_duration: histogram_vec "etcd_server_request_duration_seconds" ["type", "success"] {0.001, 2.0, 14}
            "Time from the arrival of a request to its answer.";
        pub client_received_bytes: counter "etcd_network_client_grpc_received_bytes_total"
            "Payload bytes received from gRPC clients.";
        pub client_sent_bytes: counter "etcd_network_client_grpc_sent_bytes_total"
            "Payload bytes sent to gRPC clients.";
        pub client_requests: counter_vec "etcd_server_client_requests_total" ["type", "client_api_version"]
            "Requests by kind of call and claimed API version.";
        pub health_success: counter "etcd_server_health_success"
            "Times /health said yes.";
        pub health_failures: counter "etcd_server_health_failures"
            "Times /health said no.";
        pub healthcheck: gauge_vec "etcd_server_healthcheck" ["type", "name"]
            "Newest outcome of a health check.";
        pub healthchecks: counter_vec "etcd_server_healthchecks_total" ["type", "name", "status"]
            "Outcomes of health checks.";
        pub feature_level: gauge "quorate_feature_level"
            "Feature level of the cluster, as this member knows it.";
        pub has_leader: gauge "etcd_server_has_leader"
            "1 while a leader is known.";
        pub is_leader: gauge "etcd_server_is_leader"
            "1 while this member leads.";
        pub is_learner: gauge "etcd_server_is_learner"
            "1 while this member is a learner.";
        /// Commit index; a gauge under a counter's name, as in etcd.
        pub proposals_committed: gauge "etcd_server_proposals_committed_total"
            "The commit index.";
        /// Applied index; a gauge under a counter's name, as in etcd.
        pub proposals_applied: gauge "etcd_server_proposals_applied_total"
            "The applied index.";
        pub quota_bytes: gauge "etcd_server_quota_backend_bytes"
            "Effective quota of the stored history.";
        pub volume_size_bytes: gauge "quorate_volume_size_bytes"
            "Size of the volume of the data directory.";
        pub volume_free_bytes: gauge "quorate_volume_free_bytes"
            "Free bytes of the volume of the data directory.";
        pub volume_reserve_bytes: gauge "quorate_volume_reserve_bytes"
            "Free bytes of the volume below which writes are refused.";
        pub settings_reloads: counter_vec "quorate_settings_reloads_total" ["result"]
            "The settings file read again after a change.";
        pub server_id: gauge_vec "etcd_server_id" ["server_id"]
            "1 for the ID of this member, in hexadecimal.";
        pub cluster_version: gauge_vec "etcd_cluster_version" ["cluster_version"]
            "1 for the version of the cluster.";
        pub db_total_bytes: gauge "etcd_mvcc_db_total_size_in_bytes"
            "Size of the stored history.";
        pub db_in_use_bytes: gauge "etcd_mvcc_db_total_size_in_use_in_bytes"
            "The part of the stored history that is alive.";
        pub keys: gauge "etcd_debugging_mvcc_keys_total"
            "Keys alive.";
        pub current_revision: gauge "etcd_debugging_mvcc_current_revision"
            "The store's revision.";
        pub compact_revision: gauge "etcd_debugging_mvcc_compact_revision"
            "Revision of the newest compaction.";
        pub range_ops: counter "etcd_mvcc_range_total"
            "Reads of intervals seen by this member.";
        pub put_ops: counter "etcd_mvcc_put_total"
            "Writes of keys seen by this member.";
        pub delete_ops: counter "etcd_mvcc_delete_total"
            "Deletions of intervals seen by this member.";
        pub leases_renewed: counter "etcd_debugging_lease_renewed_total"
            "Keep-alives that this member has answered.";
        pub alarms: gauge_vec "etcd_debugging_server_alarms" ["server_id", "alarm_type"]
            "1 for each alarm that is raised.";
        pub auth_revision: gauge "etcd_debugging_auth_revision" "Counts changes of users and roles.";
        pub watch_streams: gauge "etcd_debugging_mvcc_watch_stream_total" "Open watch streams.";
        pub watchers: gauge "etcd_debugging_mvcc_watcher_total" "Watchers on all streams.";
        pub slow_watchers: gauge "etcd_debugging_mvcc_slow_watcher_total"
            "Watchers that read from the history to catch up.";
        pub pending_events: gauge "etcd_debugging_mvcc_pending_events_total"
            "Events that wait to be sent.";
        pub events: counter "etcd_debugging_mvcc_events_total" "Events sent to watchers.";
        pub txn_ops: counter "etcd_mvcc_txn_total"
            "Transactions with more than one operation seen by this member.";
        pub connections: gauge "quorate_server_connections"
            "Open client connections.";
        pub plaintext_connections: gauge "quorate_server_plaintext_connections"
            "Open client connections without TLS on a port that has it.";
        pub flooding_connections: counter "quorate_server_flooding_connections_total"
            "Client connections closed for a flood of HTTP/2 frames.";
        pub evictions: counter "quorate_server_evictions_total"
            "Stalled streams and connections closed because other clients needed their memory.";
        pub refused_connections: counter "quorate_server_refused_connections_total"
            "Client connections refused because there was no room and nobody idle.";
        pub inflight_requests: gauge "quorate_server_inflight_requests"
            "Client requests being answered.";
        pub inflight_bytes: gauge "quorate_server_inflight_bytes"
            "Bytes of client requests being received or answered.";
        pub unsent_bytes: gauge "quorate_server_unsent_bytes"
            "Bytes of answers being made, or not taken by their clients yet.";
        pub inbox_refused: counter "quorate_inbox_refused_total"
            "Inputs refused because the inbox was full.";
        pub refused_overload: counter "quorate_server_refused_overload_total"
            "Requests refused because too many were under way.";
        pub http_requests: counter_vec "quorate_http_requests_total" ["route", "status"]
            "HTTP requests other than gRPC.";
        pub raft_term: gauge "quorate_raft_term"
            "Raft's term.";
        pub raft_last_index: gauge "quorate_raft_last_index"
            "Last entry in the log.";
        pub raft_durable_index: gauge "quorate_raft_durable_index"
            "Last entry durable in the log here.";
        pub raft_role: gauge_vec "quorate_raft_role" ["role"]
            "1 for what this member does.";
        pub raft_peer_matched: gauge_vec "quorate_raft_peer_matched_index" ["peer"]
            "Durable index of a peer, on the leader.";
        pub members: gauge_vec "quorate_members" ["role"]
            "Members by role.";
        pub incarnation: gauge "quorate_incarnation"
            "Grows at every start of the node.";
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
        let storage = StorageMetrics::new(&registry);
        let network = NetworkMetrics::new(&registry);
        let server = ServerMetrics::new(&registry);
        let tls = TlsMetrics::new(&registry);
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
            "1 for the version of Quorate that runs.",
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
            process,
        }
    }
}

impl Metrics {
    /// Everything in Prometheus' text format. The caller has filled in the pictures of the state.
    pub fn render(&self) -> String {
        self.process.refresh();
        let mut text = String::new();
        TextEncoder::new()
            .encode_utf8(&self.registry.gather(), &mut text)
            .expect("writing to memory cannot fail");
        text
    }
}

impl ServerMetrics {
    /// The counters of one method; `kind` is `unary`, `server_stream` or `bidi_stream`. From then
    /// on the method has series, at zero.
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
        }
    }

    /// The timers of one kind of request, as etcd calls it (`Range`, `Put`, `Txn`, …).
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

    /// Every family with its kind, labels and help: a changed one breaks dashboards and alerts.
    const FAMILIES: &str = include_str!("metrics/families.txt");

    #[test]
    fn the_families_are_those_that_dashboards_know() {
        let groups = [
            ServerMetrics::ROWS,
            MemberMetrics::ROWS,
            StorageMetrics::ROWS,
            NetworkMetrics::ROWS,
            TlsMetrics::ROWS,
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
    fn a_fresh_node_shows_every_family_the_dashboards_read() {
        let text = Metrics::default().render();
        for line in NEEDED {
            assert!(text.contains(line), "missing {line} in\n{text}");
        }
    }

    #[test]
    fn a_method_has_series_at_zero_for_every_code_before_the_first_call() {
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
    fn peers_are_labelled_in_hex_by_direction() {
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
