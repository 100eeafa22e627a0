//! TLS as every part of Quorate needs it: reading certificate files, saying what a certificate
//! holds, connecting to a member, and telling people why a handshake failed.
//!
//! One provider of cryptography (ring, plus P-521) and one library (rustls) for all; nothing here
//! decides which port asks for what. Must not know: flags, members, Kubernetes.

pub mod certificate;
pub mod client;
pub mod files;
mod leaf;
mod p521;
pub mod reason;
pub mod trust;
pub mod verify;

pub use certificate::{Certificate, bundle_hash};
pub use client::{ClientTls, Material};
pub use files::FileError;
pub use reason::{HandshakeFailure, Reason};
pub use trust::Trust;

use rustls::crypto::CryptoProvider;
use std::sync::{Arc, LazyLock};

/// The cryptography behind every connection. Named everywhere, so that no process-wide default has
/// to be installed and no other crate can choose one for us.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(p521::provider()));
    Arc::clone(&PROVIDER)
}
