//! TLS for a node's client, peer and admin ports: certificate files, client authentication and
//! reloading.
//!
//! A [`Port`] holds the certificates of one port. It checks its files at every handshake, which
//! costs a few `stat` calls, and reloads them if they changed. Established connections keep the
//! certificates that they started with.
//!
//! ```text
//! handshake ──▶ files changed? ── no ──▶ use the current certificates
//!                    │ yes                          ▲
//!                    ▼                              │
//!               files usable? ── no: log it ────────┘
//!                    │ yes
//!                    ▼
//!         switch to the new certificates
//! ```
//!
//! Unusable files never replace a working configuration. This module does not depend on HTTP or
//! frames, and does not know which member dials which.
//!
//! Caveat: session resumption is disabled on ports that request client certificates, because a
//! resumed session would not verify them again.

mod expiry;
mod load;
mod port;
mod settings;
#[cfg(test)]
mod tests;
mod verify;

pub use port::{Port, Side};
pub use settings::{
    Allowed, Callers, CipherSuite, Own, PortName, PortTls, Settings, Version, cipher_suite,
};

use crate::metrics::TlsMetrics;
use quorate_api::tls::FileError;
use quorate_base::env::Clock;
use std::sync::Arc;

/// The reason why TLS could not be set up for a port.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A certificate, key, CA or revocation list file is unreadable or invalid.
    #[error("TLS on the {port} port: {source}")]
    File {
        /// The affected port: `client`, `peer` or `admin`.
        port: &'static str,
        /// The error, which identifies the file.
        source: FileError,
    },
    /// The TLS settings are unusable or unsafe.
    #[error("TLS on the {port} port: {why}")]
    Settings {
        /// The affected port: `client`, `peer` or `admin`.
        port: &'static str,
        /// An explanation for the user.
        why: String,
    },
}

/// The TLS state of a node's client, peer and admin ports.
#[derive(Clone, Debug, Default)]
pub struct Ports {
    /// TLS for client connections, or `None` for plaintext.
    pub client: Option<Arc<Port>>,
    /// TLS for incoming and outgoing peer connections, or `None` for plaintext.
    pub peer: Option<Arc<Port>>,
    /// TLS for the admin service, or `None` for plaintext.
    pub admin: Option<Arc<Port>>,
}

impl Ports {
    /// Loads the certificates of every port that has TLS configured.
    ///
    /// # Errors
    /// Fails if a port's files or settings are unusable, or if the admin port would accept every
    /// client certificate because it trusts the same CA and does not restrict names.
    pub fn open(
        settings: &Settings,
        clock: &Arc<dyn Clock>,
        metrics: &TlsMetrics,
    ) -> Result<Self, TlsError> {
        let open = |name: PortName, settings: &Option<PortTls>| {
            let open = |settings: &PortTls| {
                let metrics = metrics.port(name.label());
                Port::open(name, settings.clone(), Arc::clone(clock), metrics).map(Arc::new)
            };
            settings.as_ref().map(open).transpose()
        };
        let ports = Self {
            client: open(PortName::Client, &settings.client)?,
            peer: open(PortName::Peer, &settings.peer)?,
            admin: open(PortName::Admin, &settings.admin)?,
        };
        ports.check_roles()?;
        Ok(ports)
    }

    /// Checks ports that share a CA, where only names distinguish clients from admins and peers.
    fn check_roles(&self) -> Result<(), TlsError> {
        let admits_clients = |port: &Option<Arc<Port>>| {
            let both = port.as_ref().zip(self.client.as_ref());
            both.is_some_and(|(port, client)| port.admits_callers_of(client))
        };
        if admits_clients(&self.admin) {
            return Err(TlsError::Settings {
                port: PortName::Admin.label(),
                why:
                    "--admin-trusted-ca-file and --trusted-ca-file point to the same CA, so every \
                     client would be an administrator. Restrict administrators with \
                     --admin-cert-allowed-cn, or use a separate CA for the admin port"
                        .to_owned(),
            });
        }
        if admits_clients(&self.peer) {
            tracing::warn!(
                "--peer-trusted-ca-file and --trusted-ca-file point to the same CA, so any server \
                 certificate from it can authenticate as a peer. Restrict peers with \
                 --peer-cert-allowed-cn or --peer-cert-allowed-hostname"
            );
        }
        Ok(())
    }

    /// Reloads the certificate files of each port whose files have changed.
    pub fn refresh(&self) {
        self.all().for_each(Port::refresh);
    }

    /// Describes the certificate or CA that expires first, if its renewal is overdue.
    pub fn expiry_warning(&self) -> Option<String> {
        let warnings = self.all().flat_map(Port::expiry_warnings);
        warnings.min().map(|(_, warning)| warning)
    }

    /// Returns the ports that use TLS, in the order client, peer, admin.
    pub fn all(&self) -> impl Iterator<Item = &Port> {
        [&self.client, &self.peer, &self.admin]
            .into_iter()
            .filter_map(|port| port.as_deref())
    }
}
