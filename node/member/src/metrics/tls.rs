//! Families of certificates and handshakes, by port.
//!
//! Must not know: who updates them.

use prometheus::{IntCounter, IntCounterVec, IntGauge};
use quorate_api::tls::Reason;

families! {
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

pub struct TlsPortMetrics {
    port: &'static str,
    pub expiry: IntGauge,
    pub reloaded: IntCounter,
    pub reload_failed: IntCounter,
    pub accepted: IntCounter,
    pub dialled: IntCounter,
    failures: IntCounterVec,
}

impl TlsMetrics {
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
    pub fn failed(&self, side: &str, reason: Reason) -> IntCounter {
        let labels = [self.port, side, reason.label()];
        self.failures.with_label_values(&labels)
    }
}
