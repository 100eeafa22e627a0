//! The metric families for certificates and TLS handshakes, by port.
//!
//! This module only declares them. Other modules update them.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};
use quorate_api::tls::Reason;

families! {
    /// Metric families for certificates and TLS handshakes, labelled by port.
    pub struct TlsMetrics {
        expiry: gauge_vec "quorate_tls_certificate_expiry_timestamp_seconds" ["port"]
            "Unix time at which the port's certificate expires.";
        earliest_expiry: gauge_vec "quorate_tls_earliest_expiry_timestamp_seconds"
            ["port", "certificates"]
            "Unix time at which the first certificate expires: of the port's chain (server), of \
             the separate chain that it dials with (client), or of its trusted CAs (ca).";
        renewal_due: gauge_vec "quorate_tls_renewal_due_timestamp_seconds" ["port", "certificates"]
            "Unix time from which the renewal of that certificate is overdue: 14 days before it \
             expires, or in the last fifth of a shorter lifetime.";
        handshakes: counter_vec "quorate_tls_handshakes_total" ["port", "side"]
            "Successful TLS handshakes, by port and side of the connection.";
        failures: counter_vec "quorate_tls_handshake_failures_total" ["port", "side", "reason"]
            "Failed TLS handshakes, by port, side of the connection and reason.";
        reload_failing: gauge_vec "quorate_tls_reload_failing" ["port"]
            "1 while the port's certificate files are unusable, and it uses the previous ones.";
        reloads: counter_vec "quorate_tls_reloads_total" ["port", "result"]
            "Reloads of changed certificate files, by port and result.";
    }
}

/// The `quorate_tls_*` series of one port.
pub struct TlsPortMetrics {
    port: &'static str,
    /// Expiry time of the current certificate, in seconds since the Unix epoch.
    pub expiry: IntGauge,
    /// Number of times that changed certificate files were loaded successfully.
    pub reloaded: IntCounter,
    /// Number of failed reloads. After each, the previous certificate stayed in use.
    pub reload_failed: IntCounter,
    /// 1 if the latest reload has failed.
    pub reload_failing: IntGauge,
    /// Number of successful handshakes on incoming connections.
    pub accepted: IntCounter,
    /// Number of successful handshakes on outgoing connections.
    pub dialled: IntCounter,
    failures: IntCounterVec,
    earliest_expiry: IntGaugeVec,
    renewal_due: IntGaugeVec,
}

impl TlsMetrics {
    /// Returns the series whose `port` label has this value, and creates them if necessary.
    pub fn port(&self, port: &'static str) -> TlsPortMetrics {
        let handshakes = |side| self.handshakes.with_label_values(&[port, side]);
        let reloads = |result| self.reloads.with_label_values(&[port, result]);
        TlsPortMetrics {
            port,
            expiry: self.expiry.with_label_values(&[port]),
            reloaded: reloads("ok"),
            reload_failed: reloads("failed"),
            reload_failing: self.reload_failing.with_label_values(&[port]),
            accepted: handshakes("accept"),
            dialled: handshakes("dial"),
            failures: self.failures.clone(),
            earliest_expiry: self.earliest_expiry.clone(),
            renewal_due: self.renewal_due.clone(),
        }
    }
}

impl TlsPortMetrics {
    /// Records when the first of these certificates expires, and when its renewal is overdue.
    pub fn set_expiry(&self, certificates: &str, expiry_s: i64, due_s: i64) {
        let labels = [self.port, certificates];
        self.earliest_expiry
            .with_label_values(&labels)
            .set(expiry_s);
        self.renewal_due.with_label_values(&labels).set(due_s);
    }

    /// Returns the counter of failed handshakes for `reason`. `side` is `accept` or `dial`.
    pub fn failed(&self, side: &str, reason: Reason) -> IntCounter {
        let labels = [self.port, side, reason.label()];
        self.failures.with_label_values(&labels)
    }
}
