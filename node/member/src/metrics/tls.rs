//! The metric families for certificates and TLS handshakes, by port.
//!
//! This module only declares them. Other modules update them.

use prometheus::{IntCounter, IntCounterVec, IntGauge};
use quorate_api::tls::Reason;

families! {
    /// Metric families for certificates and TLS handshakes, labelled by port.
    pub struct TlsMetrics {
        expiry: gauge_vec "quorate_tls_certificate_expiry_timestamp_seconds" ["port"]
            "Unix time at which the port's certificate expires.";
        handshakes: counter_vec "quorate_tls_handshakes_total" ["port", "side"]
            "Successful TLS handshakes, by port and side of the connection.";
        failures: counter_vec "quorate_tls_handshake_failures_total" ["port", "side", "reason"]
            "Failed TLS handshakes, by port, side of the connection and reason.";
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
    /// Number of successful handshakes on incoming connections.
    pub accepted: IntCounter,
    /// Number of successful handshakes on outgoing connections.
    pub dialled: IntCounter,
    failures: IntCounterVec,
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
            accepted: handshakes("accept"),
            dialled: handshakes("dial"),
            failures: self.failures.clone(),
        }
    }
}

impl TlsPortMetrics {
    /// Returns the counter of failed handshakes for `reason`. `side` is `accept` or `dial`.
    pub fn failed(&self, side: &str, reason: Reason) -> IntCounter {
        let labels = [self.port, side, reason.label()];
        self.failures.with_label_values(&labels)
    }
}
