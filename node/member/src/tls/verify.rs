//! Verifiers that also ask whether the bearer of a genuine certificate is allowed here.
//!
//! Genuineness (signature, validity, revocation, name) is for rustls; only when it has said yes is
//! the rule of the port asked. Must not know: ports, files.

use super::settings::Allowed;
use quorate_api::tls::Certificate;
use quorate_api::tls::reason::NotAllowed;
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

/// The type of this error is private to the library behind rustls.
fn is_authority(error: &Error) -> bool {
    error.to_string().contains("CaUsedAsEndEntity")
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
                "its certificate is genuine, but has the common name {:?}, and only {wanted:?} is \
                 allowed",
                shown.common_name.unwrap_or_default()
            ))),
            Self::Names(wanted) if wanted.iter().any(|name| shown.covers(name)) => Ok(()),
            Self::Names(wanted) => Err(refuse(format!(
                "its certificate is genuine, but issued for [{}], and only [{}] are allowed",
                shown.names(),
                wanted.join(", ")
            ))),
        }
    }
}

macro_rules! signatures_are_for_rustls {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.genuine
                .verify_tls12_signature(message, certificate, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.genuine
                .verify_tls13_signature(message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.genuine.supported_verify_schemes()
        }
    };
}

/// Checks whoever dials us.
#[derive(Debug)]
pub(super) struct CallerVerifier {
    pub(super) genuine: Arc<dyn ClientCertVerifier>,
    /// Who shows one of the trusted certificates itself needs no chain. `openssl req -x509` makes
    /// such a one, and calls it an authority.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    pub(super) allowed: Allowed,
    /// Only certificates that are good for a server, too, are accepted: where one authority signs
    /// for everybody, this keeps its clients out.
    pub(super) must_serve: bool,
}

impl ClientCertVerifier for CallerVerifier {
    fn offer_client_auth(&self) -> bool {
        self.genuine.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.genuine.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.genuine.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self
            .genuine
            .verify_client_cert(end_entity, intermediates, now);
        let verified = match verified {
            Err(error) if is_authority(&error) && self.trusted.contains(end_entity) => {
                let shown = Certificate::parse(end_entity).map_err(refuse)?;
                let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
                let is_valid = (shown.not_before_s..=shown.not_after_s).contains(&now_s);
                is_valid.then(ClientCertVerified::assertion).ok_or(error)?
            }
            other => other?,
        };
        if self.must_serve
            && !Certificate::parse(end_entity)
                .map_err(refuse)?
                .is_for_servers
        {
            return Err(refuse(
                "its certificate is genuine, but a client's: that of a member is good for servers \
                 as well (extended key usage); members with a second one for dialling need \
                 --peer-client-cert-file on every member"
                    .to_owned(),
            ));
        }
        self.allowed.check(end_entity)?;
        Ok(verified)
    }

    signatures_are_for_rustls!();
}

/// Checks whomever we dial.
#[derive(Debug)]
pub(super) struct CalleeVerifier {
    pub(super) genuine: Arc<dyn ServerCertVerifier>,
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
        let verified = self.genuine.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        )?;
        self.allowed.check(end_entity)?;
        Ok(verified)
    }

    signatures_are_for_rustls!();
}
