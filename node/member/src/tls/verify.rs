//! Certificate verifiers that also check whether a trusted certificate is allowed on this port.
//!
//! `Trust` verifies the signature, validity period, revocation status and name. The port's rule is
//! checked only after that succeeds. This module does not depend on ports or files.

use super::settings::Allowed;
use quorate_api::tls::reason::NotAllowed;
use quorate_api::tls::{Certificate, Trust};
use quorate_api::verify_handshake_signatures;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use std::sync::Arc;

fn refuse(why: String) -> Error {
    let other = OtherError(Arc::new(NotAllowed(why)));
    Error::InvalidCertificate(CertificateError::Other(other))
}

impl Allowed {
    fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        if matches!(self, Self::Anyone) {
            return Ok(());
        }
        let shown = Certificate::parse(certificate).map_err(refuse)?;
        let is_named = |name: &str| !name.is_empty() && shown.common_name.as_deref() == Some(name);
        match self {
            Self::Anyone => Ok(()),
            Self::CommonName(wanted) if wanted.split(',').any(is_named) => Ok(()),
            Self::CommonName(wanted) => Err(refuse(format!(
                "its certificate is trusted, but has the common name {:?}, and only {wanted:?} is \
                 allowed",
                shown.common_name.unwrap_or_default()
            ))),
            Self::Names(wanted) if wanted.iter().any(|name| shown.covers(name)) => Ok(()),
            Self::Names(wanted) => Err(refuse(format!(
                "its certificate is trusted, but was issued for [{}], and only [{}] are allowed",
                shown.names(),
                wanted.join(", ")
            ))),
        }
    }
}

/// Verifies the client certificates of incoming connections.
#[derive(Debug)]
pub(super) struct CallerVerifier {
    pub(super) trust: Arc<Trust>,
    /// The names of the trusted CAs, by which a client chooses its certificate.
    pub(super) hints: Vec<DistinguishedName>,
    pub(super) is_required: bool,
    pub(super) allowed: Allowed,
    /// Whether a certificate must also be valid for servers. If clients and peers share a CA, this
    /// keeps clients from posing as peers.
    pub(super) must_serve: bool,
}

impl ClientCertVerifier for CallerVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify_client(end_entity, intermediates, now)?;
        if self.must_serve
            && !Certificate::parse(end_entity)
                .map_err(refuse)?
                .is_for_servers
        {
            return Err(refuse(
                "its certificate is trusted, but is for clients only: a peer certificate also \
                 needs the serverAuth extended key usage. To use separate client certificates \
                 between peers, set --peer-client-cert-file on every member"
                    .to_owned(),
            ));
        }
        self.allowed.check(end_entity)?;
        Ok(ClientCertVerified::assertion())
    }

    verify_handshake_signatures!();
}

/// Verifies the server certificates of outgoing connections.
#[derive(Debug)]
pub(super) struct CalleeVerifier {
    pub(super) trust: Arc<Trust>,
    pub(super) allowed: Allowed,
}

impl ServerCertVerifier for CalleeVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.trust.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        )?;
        self.allowed.check(end_entity)?;
        Ok(verified)
    }

    verify_handshake_signatures!();
}
