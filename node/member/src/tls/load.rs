//! Builds rustls configurations from certificate files. A load either succeeds entirely or fails.
//!
//! This module assumes that the settings are validated. It does not decide when files are reloaded.

use super::expiry::{Expiry, Purpose};
use super::settings::{Callers, Own, PortName, PortTls, Version};
use super::verify::{CalleeVerifier, CallerVerifier};
use quorate_api::tls::client::any_certificate;
use quorate_api::tls::{
    Certificate, FileError, Trust, bundle_hash, certificate, files, provider, reason,
};
use quorate_base::env::Clock;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion, version};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The ALPN name of peer connections. It keeps a client or admin port from being mistaken for a
/// peer port that has the same certificate.
const PEER_PROTOCOL: &[u8] = b"quorate-peer";

/// Sessions kept so that clients without certificates may resume them.
const SESSIONS_MAX: usize = 4096;

#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) server: Arc<ServerConfig>,
    /// The configuration for outgoing connections. Only a peer port that can accept a peer has one.
    pub(super) client: Option<Arc<ClientConfig>>,
    pub(super) leaf: Certificate,
    pub(super) expiries: Vec<Expiry>,
    pub(super) roots: Option<Arc<RootCertStore>>,
    /// The digest of the trusted CA certificates, or empty if there are none.
    pub(super) bundle_hash: String,
    /// Warnings for the user about problems that do not make the files unusable.
    pub(super) doubts: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{0}")]
    Settings(String),
}

impl From<rustls::Error> for LoadError {
    fn from(error: rustls::Error) -> Self {
        Self::Settings(reason::explain(&error).text)
    }
}

struct DoorTime(Arc<dyn Clock>);

impl DoorTime {
    fn now(&self) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_millis(self.0.unix_ms()))
    }
}

impl std::fmt::Debug for DoorTime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DoorTime")
    }
}

impl TimeProvider for DoorTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.now())
    }
}

pub(super) fn load(
    port: PortName,
    settings: &PortTls,
    clock: &Arc<dyn Clock>,
) -> Result<Loaded, LoadError> {
    let crypto = Arc::new(crypto(settings));
    let time = Arc::new(DoorTime(Arc::clone(clock)));
    let mut doubts = Vec::new();
    let (pair, source) = match &settings.own {
        Own::Files { cert, key } => (read_pair(&crypto, cert, key)?, cert.as_path()),
        Own::SelfSigned { years } => {
            tracing::warn!(
                port = port.label(),
                "a self-signed certificate cannot be verified, so an attacker on the network path \
                 can read and modify all traffic. Use a certificate issued by a CA for this port"
            );
            (
                self_signed(&crypto, *years, &**clock)?,
                Path::new("self-signed"),
            )
        }
    };
    let leaf_der = leaf(&pair, source)?;
    let leaf = parse(&leaf_der, source)?;
    let trust = settings
        .trusted_ca_file
        .as_deref()
        .map(|ca| trust(ca, settings));
    let trust = trust.transpose()?;
    doubt_validity(&leaf, source, &**clock, &mut doubts);

    let verifier = caller_verifier(port, settings, trust.as_ref())?;
    if let (PortName::Peer, Some(verifier)) = (port, &verifier) {
        // Peers trust the same CAs, so they will reject a certificate that this member would
        // reject.
        if let Err(error) = verifier.verify_client_cert(&leaf_der, &pair.cert[1..], time.now()) {
            doubts.push(format!(
                "{}: the other members will reject this certificate: {}",
                source.display(),
                reason::explain(&error).text
            ));
        }
    }
    let callees = callee_verifier(port, settings, trust.as_ref());
    let dial_with = settings.dial_with.as_ref().filter(|_| callees.is_some());
    let dial_pair = dial_with.map(|(certificate, key)| read_pair(&crypto, certificate, key));
    let dial_pair = dial_pair.transpose()?;
    let expiries = expiries(&pair, dial_pair.as_ref(), trust.as_deref());
    let dial_pair = dial_pair.unwrap_or_else(|| pair.clone());
    let client = callees.map(|callees| client_config(settings, callees, &crypto, &time, dial_pair));
    let client = client.transpose()?.map(Arc::new);
    let server = server_config(port, settings, verifier, &crypto, &time, pair)?;
    Ok(Loaded {
        server: Arc::new(server),
        client,
        leaf,
        expiries,
        roots: trust.as_ref().map(|trust| Arc::clone(trust.roots())),
        bundle_hash: trust
            .map(|it| bundle_hash(it.certificates()))
            .unwrap_or_default(),
        doubts,
    })
}

fn expiries(own: &CertifiedKey, dial: Option<&CertifiedKey>, trust: Option<&Trust>) -> Vec<Expiry> {
    let own = Expiry::of(Purpose::Serve, &own.cert);
    let dial = dial.and_then(|pair| Expiry::of(Purpose::Dial, &pair.cert));
    let trust = trust.and_then(|trust| Expiry::of(Purpose::Trust, trust.certificates()));
    [own, dial, trust].into_iter().flatten().collect()
}

fn crypto(settings: &PortTls) -> CryptoProvider {
    let mut crypto = CryptoProvider::clone(&provider());
    if !settings.cipher_suites.is_empty() {
        crypto.cipher_suites.retain(|suite| {
            suite.tls13().is_some()
                || settings
                    .cipher_suites
                    .iter()
                    .any(|chosen| chosen.suite == *suite)
        });
    }
    crypto
}

fn versions(settings: &PortTls) -> Vec<&'static SupportedProtocolVersion> {
    let spoken = settings.version_min..=settings.version_max;
    [
        (Version::Tls13, &version::TLS13),
        (Version::Tls12, &version::TLS12),
    ]
    .into_iter()
    .filter(|(version, _)| spoken.contains(version))
    .map(|(_, version)| version)
    .collect()
}

fn read_pair(
    crypto: &CryptoProvider,
    certificate: &Path,
    key: &Path,
) -> Result<CertifiedKey, FileError> {
    let certificate_name = shown(certificate);
    let key_name = shown(key);
    let chain = files::certificates(&certificate_name, &files::read(certificate)?)?;
    let private = files::private_key(&key_name, &files::read(key)?)?;
    files::pair(crypto, (&certificate_name, chain), (&key_name, private))
}

fn self_signed(
    crypto: &CryptoProvider,
    years: u64,
    clock: &dyn Clock,
) -> Result<CertifiedKey, LoadError> {
    let made = || {
        let mut params = rcgen::CertificateParams::new(["localhost".to_owned()])?;
        let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(clock.unix_ms());
        params.not_before = now - Duration::from_hours(1);
        params.not_after = now + Duration::from_hours(years.min(100) * 365 * 24);
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384)?;
        Ok((params.self_signed(&key)?, key))
    };
    let (leaf, key) =
        made().map_err(|error: rcgen::Error| LoadError::Settings(error.to_string()))?;
    Ok(CertifiedKey::from_der(
        vec![leaf.into()],
        key.into(),
        crypto,
    )?)
}

fn leaf(pair: &CertifiedKey, path: &Path) -> Result<CertificateDer<'static>, FileError> {
    let first = pair.cert.first().cloned();
    first.ok_or_else(|| FileError::BadCertificate {
        path: shown(path),
        why: "the chain is empty".to_owned(),
    })
}

fn parse(der: &CertificateDer<'_>, path: &Path) -> Result<Certificate, FileError> {
    Certificate::parse(der).map_err(|why| FileError::BadCertificate {
        path: shown(path),
        why,
    })
}

fn trust(ca: &Path, settings: &PortTls) -> Result<Arc<Trust>, FileError> {
    let name = shown(ca);
    let mut trust = Trust::new(&name, files::certificates(&name, &files::read(ca)?)?)?;
    if let Some(path) = &settings.crl_file {
        for list in files::revocation_lists(&shown(path), &files::read(path)?)? {
            trust.revoke(&shown(path), &list)?;
        }
    }
    Ok(Arc::new(trust))
}

/// Adds a warning if the certificate is expired or not yet valid. It is still used, because a
/// running node can load a renewed one without a restart, and a stopped node cannot be managed.
fn doubt_validity(leaf: &Certificate, path: &Path, clock: &dyn Clock, doubts: &mut Vec<String>) {
    let now_s = i64::try_from(clock.unix_ms() / 1000).unwrap_or(i64::MAX);
    let path = path.display();
    let now = certificate::utc(now_s);
    if leaf.not_after_s < now_s {
        doubts.push(format!(
            "{path}: the certificate expired on {} (the current time is {now}); replace the file, \
             which needs no restart",
            certificate::utc(leaf.not_after_s)
        ));
    } else if leaf.not_before_s > now_s {
        doubts.push(format!(
            "{path}: the certificate is not valid before {} (the current time is {now}); correct \
             the clock, or reissue the certificate",
            certificate::utc(leaf.not_before_s)
        ));
    }
}

fn caller_verifier(
    port: PortName,
    settings: &PortTls,
    trust: Option<&Arc<Trust>>,
) -> Result<Option<Arc<dyn ClientCertVerifier>>, LoadError> {
    let optional = match settings.callers {
        Callers::NotAsked => return Ok(None),
        Callers::Optional => true,
        Callers::Required => false,
    };
    let trust = trust.ok_or_else(|| {
        LoadError::Settings(
            "client certificates are required, but no trusted CA is configured".to_owned(),
        )
    })?;
    Ok(Some(Arc::new(CallerVerifier {
        trust: Arc::clone(trust),
        hints: trust.roots().subjects(),
        is_required: !optional,
        allowed: settings.allowed.clone(),
        // Members dial with their server certificate, unless they have a separate client one.
        must_serve: port == PortName::Peer && settings.dial_with.is_none(),
    })))
}

fn server_config(
    port: PortName,
    settings: &PortTls,
    verifier: Option<Arc<dyn ClientCertVerifier>>,
    crypto: &Arc<CryptoProvider>,
    time: &Arc<DoorTime>,
    pair: CertifiedKey,
) -> Result<ServerConfig, LoadError> {
    let time = Arc::clone(time) as Arc<dyn TimeProvider>;
    let builder = ServerConfig::builder_with_details(Arc::clone(crypto), time)
        .with_protocol_versions(&versions(settings))?;
    let verified = verifier.is_some();
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
    config.alpn_protocols = match port {
        PortName::Client => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
        PortName::Admin => vec![b"h2".to_vec()],
        PortName::Peer => vec![PEER_PROTOCOL.to_vec()],
    };
    if verified {
        // A resumed session would not verify the client's certificate again.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    } else {
        config.session_storage = rustls::server::ServerSessionMemoryCache::new(SESSIONS_MAX);
    }
    Ok(config)
}

/// Returns `None` for a port that does not dial.
fn callee_verifier(
    port: PortName,
    settings: &PortTls,
    trust: Option<&Arc<Trust>>,
) -> Option<Arc<dyn ServerCertVerifier>> {
    match (port, trust, &settings.own) {
        (PortName::Peer, Some(trust), _) => Some(Arc::new(CalleeVerifier {
            trust: Arc::clone(trust),
            allowed: settings.allowed.clone(),
        })),
        (PortName::Peer, None, Own::SelfSigned { .. }) => Some(any_certificate()),
        (PortName::Peer | PortName::Client | PortName::Admin, ..) => None,
    }
}

fn client_config(
    settings: &PortTls,
    verifier: Arc<dyn ServerCertVerifier>,
    crypto: &Arc<CryptoProvider>,
    time: &Arc<DoorTime>,
    pair: CertifiedKey,
) -> Result<ClientConfig, LoadError> {
    let time = Arc::clone(time) as Arc<dyn TimeProvider>;
    let mut config = ClientConfig::builder_with_details(Arc::clone(crypto), time)
        .with_protocol_versions(&versions(settings))?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
    config.alpn_protocols = vec![PEER_PROTOCOL.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}
