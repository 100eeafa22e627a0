//! A port's TLS settings, as plain values that their parser has already validated.
//!
//! This module does not depend on flags or on the contents of files.

use rustls::SupportedCipherSuite;
use rustls::crypto::ring::cipher_suite as suite;
use std::path::PathBuf;

/// Identifies one of the three ports that can use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortName {
    /// The port that serves the etcd API to clients.
    Client,
    /// The port that carries traffic between members.
    Peer,
    /// The port of the admin service.
    Admin,
}

impl PortName {
    /// Returns the value of the `port` label in metrics and logs.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Peer => "peer",
            Self::Admin => "admin",
        }
    }
}

/// TLS of all ports; `None` is plaintext.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    /// The TLS settings of the client port.
    pub client: Option<PortTls>,
    /// The TLS settings of the peer port.
    pub peer: Option<PortTls>,
    /// The TLS settings of the admin port.
    pub admin: Option<PortTls>,
}

/// Where the certificate of a port comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Own {
    /// PEM files, which are read again when they change.
    Files {
        /// The chain, leaf first.
        cert: PathBuf,
        /// The private key.
        key: PathBuf,
    },
    /// A self-signed certificate, generated at startup. A member that uses one trusts any peer.
    SelfSigned {
        /// The validity period, in years.
        years: u64,
    },
}

/// TLS of one port.
#[derive(Clone, Debug, PartialEq)]
pub struct PortTls {
    /// The certificate that this port presents.
    pub own: Own,
    /// The CAs that may have signed the other side's certificate.
    pub trusted_ca_file: Option<PathBuf>,
    /// The certificate revocation list.
    pub crl_file: Option<PathBuf>,
    /// Whether clients must present a certificate. Anything but `NotAsked` needs `trusted_ca_file`.
    pub callers: Callers,
    /// Which trusted certificates are accepted.
    pub allowed: Allowed,
    /// The certificate and key for outgoing connections. They default to the port's own.
    pub dial_with: Option<(PathBuf, PathBuf)>,
    /// The minimum TLS version.
    pub version_min: Version,
    /// The maximum TLS version.
    pub version_max: Version,
    /// The allowed TLS 1.2 cipher suites, or empty for all. TLS 1.3 suites are not configurable.
    pub cipher_suites: Vec<CipherSuite>,
}

impl PortTls {
    /// Creates settings that present this certificate and do not request client certificates.
    pub fn new(cert_file: impl Into<PathBuf>, key_file: impl Into<PathBuf>) -> Self {
        let cert = cert_file.into();
        let key = key_file.into();
        Self::showing(Own::Files { cert, key })
    }

    /// Creates settings that present `own`, allow TLS 1.2 and 1.3, and do not verify callers.
    pub fn showing(own: Own) -> Self {
        Self {
            own,
            trusted_ca_file: None,
            crl_file: None,
            callers: Callers::NotAsked,
            allowed: Allowed::Anyone,
            dial_with: None,
            version_min: Version::Tls12,
            version_max: Version::Tls13,
            cipher_suites: Vec::new(),
        }
    }

    /// Requires clients to present a certificate that is signed by this CA.
    #[must_use]
    pub fn mutual(self, trusted_ca_file: impl Into<PathBuf>) -> Self {
        Self {
            trusted_ca_file: Some(trusted_ca_file.into()),
            callers: Callers::Required,
            ..self
        }
    }
}

/// Whether a port requests a certificate from TLS clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callers {
    /// The port does not request a client certificate.
    NotAsked,
    /// A certificate is verified if the client presents one, but none is required.
    Optional,
    /// The handshake fails unless the client presents a trusted certificate.
    Required,
}

/// Which certificates from a trusted CA are accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// Any trusted certificate.
    Anyone,
    /// Certificates whose common name is in this comma-separated list.
    CommonName(String),
    /// Certificates issued for one of these host names or IP addresses.
    Names(Vec<String>),
}

/// A supported TLS protocol version. Later versions compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// TLS 1.2, the default minimum version.
    Tls12,
    /// TLS 1.3, the default maximum version.
    Tls13,
}

/// A supported TLS 1.2 cipher suite. [`cipher_suite`] looks one up by name.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CipherSuite {
    /// The IANA name, such as `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`.
    pub name: &'static str,
    pub(super) suite: SupportedCipherSuite,
}

/// The suites of TLS 1.2 that are served: those with forward secrecy and authenticated encryption.
const SUITES: [CipherSuite; 6] = [
    CipherSuite {
        name: "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        suite: suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    },
    CipherSuite {
        name: "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        suite: suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    },
    CipherSuite {
        name: "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        suite: suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    },
    CipherSuite {
        name: "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        suite: suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    },
    CipherSuite {
        name: "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        suite: suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    },
    CipherSuite {
        name: "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        suite: suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    },
];

/// The suite of this name, in Go's or IANA's spelling.
pub fn cipher_suite(name: &str) -> Result<CipherSuite, String> {
    // Go omits the `_SHA256` suffix from the names of the two ChaCha20 suites.
    let full = match name {
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305" | "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305" => {
            format!("{name}_SHA256")
        }
        _ => name.to_owned(),
    };
    SUITES
        .into_iter()
        .find(|suite| suite.name == full)
        .ok_or_else(|| SUITES.map(|suite| suite.name).join(", "))
}
