//! Verifies the certificate chains of servers and clients by the rules of etcd.
//!
//! webpki builds the chain and checks signatures, validity, purposes and constraints. The module
//! `rules` adds the checks that only Go makes. As in Go, a leaf that is listed among the trusted
//! certificates needs no issuer.

use super::certificate::Certificate;
use super::files::{self, FileError};
use super::leaf::Leaf;
use super::provider;
use super::reason::{Unusable, webpki_error};
use super::rules::{self, Purpose};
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
use x509_parser::prelude::X509Certificate;

/// The trusted CAs and revocation lists of one port or client.
#[derive(Debug)]
pub struct Trust {
    roots: Arc<RootCertStore>,
    /// The full certificates of the trusted CAs. Empty if only a rustls root store was given.
    certificates: Vec<CertificateDer<'static>>,
    revoked: Vec<CertRevocationList<'static>>,
}

impl Trust {
    /// Trusts `certificates`. `name` is their file name, for error messages.
    pub fn new(name: &str, certificates: Vec<CertificateDer<'static>>) -> Result<Self, FileError> {
        let roots = Arc::new(files::roots(name, &certificates)?);
        Ok(Self {
            certificates,
            ..Self::of_roots(roots)
        })
    }

    /// Trusts a rustls root store. It lacks the full CA certificates, so their validity periods,
    /// purposes and path lengths cannot be checked. Prefer [`Trust::new`].
    pub fn of_roots(roots: Arc<RootCertStore>) -> Self {
        Self {
            roots,
            certificates: Vec::new(),
            revoked: Vec::new(),
        }
    }

    /// Adds a revocation list, read from the file `name`. Chains with a listed certificate fail.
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
        self.verify(leaf, intermediates, Purpose::Client, now)
    }

    fn verify(
        &self,
        issued: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        let holder = rules::parse(issued)?;
        rules::check_critical(&holder)?;
        self.check_revocation(&holder)?;
        for intermediate in intermediates {
            self.check_revocation(&rules::parse(intermediate)?)?;
        }
        let usage = match purpose {
            Purpose::Client => KeyUsage::client_auth(),
            Purpose::Server => KeyUsage::server_auth(),
        };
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
            self.check_issuers(&holder, path, purpose, now)
                .map_err(|why| {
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
            // A directly trusted leaf needs no issuer. webpki has checked its validity and purpose.
            Err(
                webpki::Error::UnknownIssuer
                | webpki::Error::UnsupportedSignatureAlgorithmContext(_)
                | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
            ) if self.certificates.contains(issued) => Ok(()),
            Err(error) => Err(bad_issuer
                .take()
                .map_or_else(|| webpki_error(error), Into::into)),
        }
    }

    /// As in etcd, a listed serial number is revoked regardless of which CA issued it.
    fn check_revocation(&self, certificate: &X509Certificate<'_>) -> Result<(), Error> {
        let mut lists = self.revoked.iter();
        if lists.any(|list| !matches!(list.find_serial(certificate.raw_serial()), Ok(None))) {
            return Err(CertificateError::Revoked.into());
        }
        Ok(())
    }

    fn check_issuers(
        &self,
        holder: &X509Certificate<'_>,
        path: &VerifiedPath<'_>,
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Unusable> {
        let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let intermediates = Vec::from_iter(path.intermediate_certificates().map(|ca| ca.der()));
        let mut chain = vec![holder.clone()];
        for der in &intermediates {
            let ca = rules::parse(der)?;
            rules::check_issuer(&ca, &chain, purpose, now_s)?;
            chain.push(ca);
        }
        rules::check_policies(&chain)?;
        // One valid root suffices. Several can match, as a renewed CA keeps its name and key.
        let is_anchor = |anchor: &TrustAnchor<'_>| anchor == path.anchor();
        let roots = self.certificates.iter().zip(&self.roots.roots);
        let roots = roots.filter(|(_, anchor)| is_anchor(anchor));
        let verdicts = roots
            .map(|(root, _)| rules::check_issuer(&rules::parse(root)?, &chain, purpose, now_s));
        verdicts.reduce(Result::or).unwrap_or(Ok(()))
    }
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
        self.verify(issued, intermediates, Purpose::Server, now)?;
        // Match the host name here: webpki rejects a wildcard such as `*.etcd`, which Go accepts.
        let leaf = Certificate::parse(issued).map_err(Unusable)?;
        if !leaf.covers(&name.to_str()) {
            return Err(Error::from(CertificateError::NotValidForNameContext {
                expected: name.to_owned(),
                presented: vec![leaf.names()],
            }));
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_handshake_signatures!();
}
