//! Families of certificates and handshakes, by port.
//!
//! Must not know: who updates them.

use prometheus::{IntCounter, IntCounterVec, IntGauge};
use quorate_api::tls::Reason;

families! {
    /// Metric families for certificates and TLS handshakes, labelled by port.
    pub struct TlsMetrics {
        expiry: gauge_vec "quorate_tls_certificate_expiry_timestamp_seconds" ["port"]
            "When the certificate of a port expires, in seconds since 1970.";
        handshakes: counter_vec "quorate_tls_handshakes_total" ["port", "side"]
            "TLS handshakes that succeeded, by who began.";
        failures: counter_vec "quorate_tls_handshake_failures_total" ["port", "side", "reason"]
            "TLS handshakes that failed, by who began and why.";
        reloads: counter_vec "quorate_tls_reloads_total" ["port", "result"]
            "Certificate files read again after a change.";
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
