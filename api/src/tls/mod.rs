//! TLS code that all parts of Quorate share.
//!
//! [`files`] reads PEM files, and [`certificate`] extracts a certificate's fields. [`trust`]
//! verifies certificate chains, and [`verify`] runs that check without a connection. [`client`]
//! connects to a member, and [`reason`] explains why a handshake failed.
//!
//! Every connection uses rustls and ring. [`provider`] adds P-521 and ML-KEM, which only the
//! Kubernetes client lacks. This module does not decide what each port requires.
//!
//! Must not know: flags, members, Kubernetes.

pub mod certificate;
pub mod client;
pub mod files;
mod hybrid;
mod leaf;
mod names;
mod p521;
pub mod reason;
mod rules;
#[cfg(test)]
mod tests;
pub mod trust;
pub mod verify;

pub use certificate::{Certificate, bundle_hash};
pub use client::{ClientTls, Material};
pub use files::FileError;
pub use reason::{HandshakeFailure, Reason};
pub use trust::Trust;

use rustls::crypto::CryptoProvider;
use std::sync::{Arc, LazyLock};

/// Returns the cryptography provider for all connections. It is always passed explicitly, so no
/// process-wide default is needed and no other crate can substitute its own.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        let mut provider = p521::provider();
        provider.kx_groups.insert(0, &hybrid::X25519MlKem768);
        Arc::new(provider)
    });
    Arc::clone(&PROVIDER)
}
