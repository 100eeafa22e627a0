//! The metric families for Raft, applying, the inbox, the disk and peers.
//!
//! This module only declares them. Other modules update them.

use prometheus::{Histogram, IntCounter, IntGauge};

families! {
    /// Metric families for Raft, proposals, leases and applying entries.
    pub struct MemberMetrics {
        pub leader_changes: counter "etcd_server_leader_changes_seen_total"
            "Leader changes seen by this member.";
        pub proposals_pending: gauge "etcd_server_proposals_pending"
            "Proposals waiting for a result.";
        pub proposals_failed: counter "etcd_server_proposals_failed_total"
            "Proposals that timed out or were rejected.";
        pub slow_apply: counter "etcd_server_slow_apply_total"
            "Times that applying entries took longer than --warning-apply-duration.";
        pub leases_granted: counter "etcd_debugging_lease_granted_total" "Leases granted.";
        pub leases_revoked: counter "etcd_debugging_lease_revoked_total"
            "Leases revoked or expired.";
        pub leases_expired: counter "etcd_debugging_server_lease_expired_total"
            "Leases whose expiry this member has proposed.";
        pub slow_read_indexes: counter "etcd_server_slow_read_indexes_total"
            "ReadIndex rounds that took too long.";
        pub read_indexes_failed: counter "etcd_server_read_indexes_failed_total"
            "ReadIndex rounds that failed.";
        pub heartbeat_send_failures: counter "etcd_server_heartbeat_send_failures_total"
            "Heartbeats sent too late or not at all.";
        pub learner_promote_successes: counter "etcd_server_learner_promote_successes"
            "Learners promoted.";
        pub learner_promote_failures: counter_vec "etcd_server_learner_promote_failures" ["Reason"]
            "Learner promotions that failed, by reason.";
        pub snapshot_apply_in_progress: gauge "etcd_server_snapshot_apply_in_progress_total"
            "Snapshots being installed.";
        apply_duration: histogram_vec "etcd_server_apply_duration_seconds" ["version", "op", "success"] {0.0001, 2.0, 20}
            "Time to apply a command.";
        pub turn_seconds: histogram "quorate_replica_turn_seconds" {0.000_01, 2.0, 18}
            "Duration of one iteration of the member's event loop.";
        pub inbox_batch: histogram "quorate_inbox_batch_size" {1.0, 2.0, 14}
            "Inputs processed per event loop iteration.";
        pub propose_batch: histogram "quorate_raft_propose_batch_size" {1.0, 2.0, 14}
            "Proposals per append to the log.";
        pub apply_batch: histogram "quorate_apply_batch_size" {1.0, 2.0, 14}
            "Entries applied per event loop iteration.";
        pub read_batch: histogram "quorate_raft_read_batch_size" {1.0, 2.0, 14}
            "Reads confirmed by one ReadIndex round.";
        pub campaigns: counter "quorate_raft_campaigns_total"
            "Elections started by this member, including pre-votes.";
        pub elections_won: counter_vec "quorate_raft_elections_won_total" ["cause"]
            "Elections that this member has won. The cause is leader_exit for a fast failover, timeout for an election timeout, and request for a transfer or an only voter.";
        pub messages_sent: counter "quorate_raft_messages_sent_total"
            "Raft messages sent.";
        pub messages_received: counter "quorate_raft_messages_received_total"
            "Raft messages received.";
        pub messages_dropped: counter "quorate_raft_messages_dropped_total"
            "Raft messages dropped because a queue was full.";
    }
}

/// The `op` label of `etcd_server_apply_duration_seconds`: the kind of command applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyOp {
    /// A write of a single key.
    Put = 0,
    /// A deletion of a key range.
    DeleteRange = 1,
    /// A transaction that was committed through the Raft log.
    Txn = 2,
    /// A compaction of old revisions.
    Compaction = 3,
    /// A change to the member list, labelled `ClusterMember`.
    Member = 4,
    /// The creation of a lease.
    LeaseGrant = 5,
    /// The revocation of a lease.
    LeaseRevoke = 6,
}

/// The values of label `op`, in the order of [`ApplyOp`].
const APPLY_OPS: [&str; 7] = [
    "Put",
    "DeleteRange",
    "Txn",
    "Compaction",
    "ClusterMember",
    "LeaseGrant",
    "LeaseRevoke",
];

/// The apply duration histograms, with labels resolved so that the apply path needs no lookup.
pub struct ApplyTimes {
    /// The histograms for failure and for success, indexed by [`ApplyOp`].
    times: [[Histogram; 2]; APPLY_OPS.len()],
}

impl ApplyTimes {
    /// Records how long one command took to apply. `success` is false if it was rejected.
    pub fn observe(&self, op: ApplyOp, success: bool, seconds: f64) {
        self.times[op as usize][usize::from(success)].observe(seconds);
    }
}

impl MemberMetrics {
    /// Returns the apply duration histograms, and creates their series.
    pub fn apply_times(&self) -> ApplyTimes {
        let of = |op: &str, success: &str| {
            let labels = ["v3", op, success];
            self.apply_duration.with_label_values(&labels)
        };
        ApplyTimes {
            times: APPLY_OPS.map(|op| [of(op, "false"), of(op, "true")]),
        }
    }
}

families! {
    /// Metric families for the write-ahead log, the revision log and snapshots on disk.
    pub struct StorageMetrics {
        pub wal_fsync_seconds: histogram "etcd_disk_wal_fsync_duration_seconds" {0.001, 2.0, 14}
            "Duration of write-ahead log syncs.";
        pub wal_write_seconds: histogram "etcd_disk_wal_write_duration_seconds" {0.001, 2.0, 14}
            "Duration of write-ahead log writes.";
        pub wal_write_bytes: gauge "etcd_disk_wal_write_bytes_total"
            "Bytes written to the write-ahead log.";
        pub wal_batch: histogram "quorate_wal_batch_entries" {1.0, 2.0, 14}
            "Entries made durable by one sync.";
        pub wal_segments: gauge "quorate_wal_segments"
            "Write-ahead log segments, including spare ones.";
        pub snapshot_sync_seconds: histogram "etcd_snap_db_fsync_duration_seconds" {0.001, 2.0, 14}
            "Duration of syncs of an incoming snapshot.";
        pub snapshot_save_seconds: histogram "etcd_snap_db_save_total_duration_seconds" {0.1, 2.0, 10}
            "Time to save and verify an incoming snapshot.";
        pub snapshot_base_seconds: histogram "etcd_snap_fsync_duration_seconds" {0.001, 2.0, 14}
            "Time to durably record that the Raft log starts after a snapshot.";
        pub history_sync_seconds: histogram "etcd_disk_backend_commit_duration_seconds" {0.001, 2.0, 14}
            "Duration of revision log syncs.";
        pub history_unsynced_bytes: gauge "quorate_history_unsynced_bytes"
            "Bytes applied and not yet durable in the revision log.";
        pub history_damaged: gauge "quorate_history_damaged"
            "1 while either of this member's logs is known to be damaged.";
        pub history_replaced: counter "quorate_history_replaced_total"
            "Times that a damaged revision log was repaired while the member ran.";
        pub history_scrubbed_bytes: counter "quorate_history_scrubbed_bytes_total"
            "Bytes of the revision log that the background scrub has checked for damage.";
        pub history_scrub_last: gauge "quorate_history_scrub_last_timestamp_seconds"
            "Unix time at which a scrub last found both logs intact.";
        pub compacted_keys: counter "etcd_debugging_mvcc_db_compaction_keys_total"
            "Keys removed by compaction.";
        pub compaction_last: gauge "etcd_debugging_mvcc_db_compaction_last"
            "Unix time of the last finished compaction.";
    }
}

families! {
    /// Metric families for peer traffic. [`NetworkMetrics::peer`] returns the series of one peer.
    pub struct NetworkMetrics {
        round_trip: histogram_vec "etcd_network_peer_round_trip_time_seconds" ["To"] {0.0001, 2.0, 16}
            "Round-trip time between peers.";
        sent_bytes: counter_vec "etcd_network_peer_sent_bytes_total" ["To"]
            "Bytes sent to a peer.";
        received_bytes: counter_vec "etcd_network_peer_received_bytes_total" ["From"]
            "Bytes received from a peer.";
        sent_failures: counter_vec "etcd_network_peer_sent_failures_total" ["To"]
            "Messages that could not be sent to a peer.";
        received_failures: counter_vec "etcd_network_peer_received_failures_total" ["From"]
            "Frames from a peer that could not be read.";
        active: gauge_vec "etcd_network_active_peers" ["Local", "Remote"]
            "1 while connected to the peer.";
        known: gauge_vec "etcd_network_known_peers" ["Local", "Remote"]
            "1 for each known peer.";
        disconnected: counter_vec "etcd_network_disconnected_peers_total" ["Local", "Remote"]
            "Times the connection to a peer was lost.";
        snapshot_sends: counter_vec "etcd_network_snapshot_send_success" ["To"]
            "Snapshots sent.";
        snapshot_send_failures: counter_vec "etcd_network_snapshot_send_failures" ["To"]
            "Snapshots that could not be sent.";
        snapshot_sends_inflight: gauge_vec "etcd_network_snapshot_send_inflights_total" ["To"]
            "Snapshots being sent.";
        snapshot_send_seconds: histogram_vec "etcd_network_snapshot_send_total_duration_seconds" ["To"] {0.1, 2.0, 10}
            "Time to send a snapshot.";
        snapshot_receives: counter_vec "etcd_network_snapshot_receive_success" ["From"]
            "Snapshots received.";
        snapshot_receive_failures: counter_vec "etcd_network_snapshot_receive_failures" ["From"]
            "Snapshots that could not be received.";
        snapshot_receives_inflight: gauge_vec "etcd_network_snapshot_receive_inflights_total" ["From"]
            "Snapshots being received.";
        snapshot_receive_seconds: histogram_vec "etcd_network_snapshot_receive_total_duration_seconds" ["From"] {0.1, 2.0, 10}
            "Time to receive a snapshot.";
    }
}

/// The `etcd_network_*` series of one peer, with their labels already resolved.
#[derive(Clone)]
pub struct PeerMetrics {
    /// Round-trip time of probes sent to the peer, in seconds.
    pub round_trip_seconds: Histogram,
    /// Number of bytes sent to the peer.
    pub sent_bytes: IntCounter,
    /// Number of bytes received from the peer.
    pub received_bytes: IntCounter,
    /// Number of failed attempts to send to the peer.
    pub sent_failures: IntCounter,
    /// Number of message streams from the peer that terminated with an error.
    pub received_failures: IntCounter,
    /// 1 while this member is connected to the peer, otherwise 0.
    pub active: IntGauge,
    /// Number of times that the connection to the peer was lost.
    pub disconnected: IntCounter,
    /// Number of snapshots sent to the peer successfully.
    pub snapshot_sends: IntCounter,
    /// Number of snapshot transfers to the peer that failed.
    pub snapshot_send_failures: IntCounter,
    /// Number of snapshots currently being sent to the peer.
    pub snapshot_sends_inflight: IntGauge,
    /// Duration of snapshot transfers to the peer, in seconds.
    pub snapshot_send_seconds: Histogram,
    /// Number of snapshots received from the peer successfully.
    pub snapshot_receives: IntCounter,
    /// Number of snapshot transfers from the peer that failed.
    pub snapshot_receive_failures: IntCounter,
    /// 1 while a snapshot is being received from the peer, otherwise 0.
    pub snapshot_receives_inflight: IntGauge,
    /// Duration of snapshot transfers from the peer in seconds, including failed ones.
    pub snapshot_receive_seconds: Histogram,
}

impl NetworkMetrics {
    /// Lists this member among its own known peers, as etcd does.
    pub fn know(&self, local: &str) {
        self.known.with_label_values(&[local, local]).set(1);
    }

    /// Returns the metrics of one peer, and creates their series.
    pub fn peer(&self, local: u64, remote: u64) -> PeerMetrics {
        let local = format!("{local:x}");
        let remote = format!("{remote:x}");
        let one = [remote.as_str()];
        let both = [local.as_str(), remote.as_str()];
        self.known.with_label_values(&both).set(1);
        PeerMetrics {
            round_trip_seconds: self.round_trip.with_label_values(&one),
            sent_bytes: self.sent_bytes.with_label_values(&one),
            received_bytes: self.received_bytes.with_label_values(&one),
            sent_failures: self.sent_failures.with_label_values(&one),
            received_failures: self.received_failures.with_label_values(&one),
            active: self.active.with_label_values(&both),
            disconnected: self.disconnected.with_label_values(&both),
            snapshot_sends: self.snapshot_sends.with_label_values(&one),
            snapshot_send_failures: self.snapshot_send_failures.with_label_values(&one),
            snapshot_sends_inflight: self.snapshot_sends_inflight.with_label_values(&one),
            snapshot_send_seconds: self.snapshot_send_seconds.with_label_values(&one),
            snapshot_receives: self.snapshot_receives.with_label_values(&one),
            snapshot_receive_failures: self.snapshot_receive_failures.with_label_values(&one),
            snapshot_receives_inflight: self.snapshot_receives_inflight.with_label_values(&one),
            snapshot_receive_seconds: self.snapshot_receive_seconds.with_label_values(&one),
        }
    }

    /// Deletes the series of a removed member.
    pub fn forget(&self, local: u64, remote: u64) {
        let local = format!("{local:x}");
        let remote = format!("{remote:x}");
        let one = [remote.as_str()];
        let both = [local.as_str(), remote.as_str()];
        // Errors are ignored, because they only mean that a series does not exist.
        for gauge in [&self.active, &self.known] {
            let _ = gauge.remove_label_values(&both);
        }
        let _ = self.disconnected.remove_label_values(&both);
        for counter in [
            &self.sent_bytes,
            &self.received_bytes,
            &self.sent_failures,
            &self.received_failures,
            &self.snapshot_sends,
            &self.snapshot_send_failures,
            &self.snapshot_receives,
            &self.snapshot_receive_failures,
        ] {
            let _ = counter.remove_label_values(&one);
        }
        for gauge in [
            &self.snapshot_sends_inflight,
            &self.snapshot_receives_inflight,
        ] {
            let _ = gauge.remove_label_values(&one);
        }
        for histogram in [
            &self.round_trip,
            &self.snapshot_send_seconds,
            &self.snapshot_receive_seconds,
        ] {
            let _ = histogram.remove_label_values(&one);
        }
    }
}
