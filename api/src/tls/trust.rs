//! Verifies the certificate chains of servers and clients by the rules of etcd.
//!
//! webpki builds the chain and checks signatures, validity, purposes and constraints. Three rules
//! of Go's `crypto/x509` are added. A trusted CA must itself be valid. Every issuer must be allowed
//! to sign certificates. A leaf that is listed among the trusted certificates needs no issuer.

use super::certificate::Certificate;
use super::files::{self, FileError};
use super::leaf::Leaf;
use super::provider;
use super::reason::{Unusable, webpki_error};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, ServerName, TrustAnchor, UnixTime,
};
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::cell::Cell;
use std::sync::Arc;
use webpki::{
    CertRevocationList, EndEntityCert, KeyUsage, OwnedCertRevocationList, RevocationCheckDepth,
    RevocationOptionsBuilder, UnknownStatusPolicy, VerifiedPath,
};
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};

/// The trusted CAs and revocation lists of one port or client.
#[derive(Debug)]
pub struct Trust {
    roots: Arc<RootCertStore>,
    /// The certificates of the roots, if they are known.
    certificates: Vec<CertificateDer<'static>>,
    revoked: Vec<CertRevocationList<'static>>,
}

impl Trust {
    /// Trusts the certificates of the file `name`.
    pub fn new(name: &str, certificates: Vec<CertificateDer<'static>>) -> Result<Self, FileError> {
        let roots = Arc::new(files::roots(name, &certificates)?);
        Ok(Self {
            certificates,
            ..Self::of_roots(roots)
        })
    }

    /// Trusts roots without their certificates. Their own validity cannot be checked.
    pub fn of_roots(roots: Arc<RootCertStore>) -> Self {
        Self {
            roots,
            certificates: Vec::new(),
            revoked: Vec::new(),
        }
    }

    /// Rejects the leaf certificates that a revocation list of the file `name` contains.
    pub fn revoke(
        &mut self,
        name: &str,
        list: &CertificateRevocationListDer<'_>,
    ) -> Result<(), FileError> {
        let list = OwnedCertRevocationList::from_der(list).map_err(|_| FileError::NotPem {
            path: name.to_owned(),
            wanted: "usable revocation list",
            block: "X509 CRL",
            why: "it must be a complete version 2 CRL; set `crlnumber` in the configuration of \
                  `openssl ca -gencrl`"
                .to_owned(),
        })?;
        self.revoked.push(list.into());
        Ok(())
    }

    pub fn roots(&self) -> &Arc<RootCertStore> {
        &self.roots
    }

    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Verifies the chain of a client.
    pub fn verify_client(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.verify(leaf, intermediates, KeyUsage::client_auth(), now)
    }

    fn verify(
        &self,
        issued: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = Leaf::new(issued);
        let parsed = EndEntityCert::try_from(&leaf.der).map_err(webpki_error)?;
        let supported = provider().signature_verification_algorithms.all;
        let wrapped = Vec::from_iter(supported.iter().map(|it| leaf.algorithm(*it)));
        let lists = Vec::from_iter(&self.revoked);
        let revocation = RevocationOptionsBuilder::new(&lists).ok().map(|options| {
            let options = options.with_depth(RevocationCheckDepth::EndEntity);
            options
                .with_status_policy(UnknownStatusPolicy::Allow)
                .build()
        });
        let bad_issuer = Cell::new(None);
        let check_path = |path: &VerifiedPath<'_>| {
            self.check_issuers(path, now).map_err(|why| {
                bad_issuer.set(Some(why));
                webpki::Error::UnknownIssuer
            })
        };
        let verified = parsed.verify_for_usage(
            &Vec::from_iter(wrapped.iter().map(|it| it as _)),
            &self.roots.roots,
            intermediates,
            now,
            usage,
            revocation,
            Some(&check_path),
        );
        match verified {
            Ok(_) => Ok(()),
            // webpki has checked the leaf's validity and purpose before it looked for an issuer.
            Err(
                webpki::Error::UnknownIssuer
                | webpki::Error::UnsupportedSignatureAlgorithmContext(_)
                | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
            ) if self.certificates.contains(issued) && !self.is_listed(&parsed) => Ok(()),
            Err(error) => Err(bad_issuer
                .take()
                .map_or_else(|| webpki_error(error), Into::into)),
        }
    }

    /// Returns whether any revocation list has the serial number, whoever issued it.
    fn is_listed(&self, leaf: &EndEntityCert<'_>) -> bool {
        let mut lists = self.revoked.iter();
        lists.any(|list| !matches!(list.find_serial(leaf.serial()), Ok(None)))
    }

    fn check_issuers(&self, path: &VerifiedPath<'_>, now: UnixTime) -> Result<(), Unusable> {
        for intermediate in path.intermediate_certificates() {
            check_issuer(&intermediate.der(), now)?;
        }
        // A renewed CA has the name and the key of the old one, and both may be in the file.
        let is_anchor = |it: &TrustAnchor<'_>| it == path.anchor();
        let roots = self.certificates.iter().zip(&self.roots.roots);
        let roots = roots.filter(|(_, anchor)| is_anchor(anchor));
        let verdicts = roots.map(|(root, _)| check_issuer(root, now));
        verdicts.reduce(Result::or).unwrap_or(Ok(()))
    }
}

fn check_issuer(der: &[u8], now: UnixTime) -> Result<(), Unusable> {
    let unreadable = || Unusable("the certificate of its CA is malformed; issue it again".into());
    let (_, ca) = X509Certificate::from_der(der).map_err(|_| unreadable())?;
    let (name, validity) = (ca.subject(), ca.validity());
    let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if !(validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&now_s) {
        let [from, to] = [validity.not_before, validity.not_after]
            .map(|time| super::certificate::utc(time.timestamp()));
        return Err(Unusable(format!(
            "the certificate of its CA ({name}) is valid only from {from} to {to}; renew the CA, or \
             check the clock"
        )));
    }
    let usage = ca.key_usage().map_err(|_| unreadable())?;
    let is_ca = ca.is_ca() || ca.version() == X509Version::V1;
    if !is_ca || usage.is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err(Unusable(format!(
            "its issuer ({name}) is not allowed to sign certificates; create the CA with `-addext \
             basicConstraints=CA:TRUE -addext keyUsage=keyCertSign,cRLSign`"
        )));
    }
    Ok(())
}

/// Verifies the signature of a TLS 1.2 handshake.
pub fn verify_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let algorithms = provider().signature_verification_algorithms;
    let leaf = Leaf::new(certificate);
    rustls::crypto::verify_tls12_signature(message, &leaf.der, signed, &algorithms)
}

/// Verifies the signature of a TLS 1.3 handshake.
pub fn verify_tls13(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let algorithms = provider().signature_verification_algorithms;
    let leaf = Leaf::new(certificate);
    rustls::crypto::verify_tls13_signature(message, &leaf.der, signed, &algorithms)
}

/// Implements the methods of a rustls verifier that check the signature of the handshake.
#[macro_export]
#[doc(hidden)]
macro_rules! verify_handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            $crate::tls::trust::verify_tls12(message, certificate, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            $crate::tls::trust::verify_tls13(message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            let algorithms = $crate::tls::provider().signature_verification_algorithms;
            algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        issued: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(issued, intermediates, KeyUsage::server_auth(), now)?;
        let leaf = Leaf::new(issued);
        let parsed = EndEntityCert::try_from(&leaf.der).map_err(webpki_error)?;
        parsed.verify_is_valid_for_subject_name(name).map_err(|_| {
            CertificateError::NotValidForNameContext {
                expected: name.to_owned(),
                presented: Vec::from_iter(Certificate::parse(issued).map(|it| it.names())),
            }
        })?;
        Ok(ServerCertVerified::assertion())
    }

    verify_handshake_signatures!();
}
