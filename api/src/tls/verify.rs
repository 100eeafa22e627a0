//! Checks whether a certificate would be accepted, without opening a connection.
//!
//! Code that distributes certificates uses this to find problems before the certificates are in
//! use. The same library makes the decision here and in a handshake.
//!
//! Must not know: where certificates come from.

use super::Trust;
use super::reason::{HandshakeFailure, explain};
use rustls::RootCertStore;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::sync::Arc;
use std::time::Duration;

impl Trust {
    /// Checks the chain of a server that is dialed as `host`, at `now_s` (seconds since 1970).
    pub fn accepts_server(
        &self,
        chain: &[CertificateDer<'_>],
        host: &str,
        now_s: i64,
    ) -> Result<(), HandshakeFailure> {
        let (leaf, rest) = split(chain)?;
        let name = ServerName::try_from(host.to_owned()).map_err(|error| unusable(&error))?;
        let verified = self.verify_server_cert(leaf, rest, &name, &[], moment(now_s));
        verified.map(drop).map_err(|error| explain(&error))
    }

    /// Checks the chain of a client at `now_s` (seconds since 1970).
    pub fn accepts_client(
        &self,
        chain: &[CertificateDer<'_>],
        now_s: i64,
    ) -> Result<(), HandshakeFailure> {
        let (leaf, rest) = split(chain)?;
        let verified = self.verify_client(leaf, rest, moment(now_s));
        verified.map_err(|error| explain(&error))
    }
}

/// Like [`Trust::accepts_server`], but cannot check the validity and the limits of the CAs.
pub fn accepts_callee(
    roots: &Arc<RootCertStore>,
    chain: &[CertificateDer<'_>],
    host: &str,
    now_s: i64,
) -> Result<(), HandshakeFailure> {
    Trust::of_roots(Arc::clone(roots)).accepts_server(chain, host, now_s)
}

/// Like [`Trust::accepts_client`], but cannot check the validity and the limits of the CAs.
pub fn accepts_caller(
    roots: &Arc<RootCertStore>,
    chain: &[CertificateDer<'_>],
    now_s: i64,
) -> Result<(), HandshakeFailure> {
    Trust::of_roots(Arc::clone(roots)).accepts_client(chain, now_s)
}

fn split<'a, 'b>(
    chain: &'a [CertificateDer<'b>],
) -> Result<(&'a CertificateDer<'b>, &'a [CertificateDer<'b>]), HandshakeFailure> {
    chain.split_first().ok_or_else(|| {
        HandshakeFailure::new(
            super::Reason::BadCertificate,
            "the certificate chain is empty",
        )
    })
}

fn unusable(error: &dyn std::fmt::Display) -> HandshakeFailure {
    HandshakeFailure::new(super::Reason::BadCertificate, error.to_string())
}

fn moment(now_s: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(now_s).unwrap_or(0)))
}
