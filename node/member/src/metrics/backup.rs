//! The metric families for continuous backup.
//!
//! This module only declares them. Other modules update them.

families! {
    /// Metric families for continuous backup and for a standby.
    pub struct BackupMetrics {
        pub interval: gauge "quorate_backup_interval_seconds"
            "Time between two uploads, or 0 if continuous backup is off.";
        pub healthy: gauge "quorate_backup_healthy"
            "1 if the leader reports the health OK, and 0 otherwise.";
        pub lag: gauge "quorate_backup_lag_seconds"
            "Age of the oldest change that is not archived. Reported by the leader.";
        pub revision: gauge "quorate_backup_revision"
            "Last archived revision. Reported by the leader.";
        pub base_timestamp: gauge "quorate_backup_base_timestamp_seconds"
            "Unix time of the newest base, or 0 if there is none. Reported by the leader.";
        pub held_bytes: gauge "quorate_backup_held_bytes"
            "Bytes of sealed revision log segments that wait for their upload.";
        pub hold_limit_bytes: gauge "quorate_backup_hold_limit_bytes"
            "Bytes that can wait for their upload before the archive gets a gap.";
        pub gaps: counter "quorate_backup_gaps_total"
            "Timelines that this member started because it could not continue the previous one.";
        pub prune_failures: counter "quorate_backup_prune_failures_total"
            "Failed attempts to delete expired objects from the archive.";
        pub requests: counter_vec "quorate_backup_requests_total" ["call", "result"]
            "Requests to the bucket, by call and result.";
        pub standby_lag: gauge "quorate_backup_standby_lag_seconds"
            "Age of a standby's data, or 0 if this node is not a standby.";
    }
}

impl BackupMetrics {
    /// Creates every series at 0, so that `increase` sees the first failure too.
    pub(super) fn create_series(&self) {
        for call in ["put", "get", "list", "delete"] {
            for result in ["ok", "not_found", "denied", "failed"] {
                self.requests.with_label_values(&[call, result]);
            }
        }
    }
}
