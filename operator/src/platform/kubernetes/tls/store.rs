//! Reads and parses the certificate Secrets.
//!
//! Secrets are read live and by name, and are never listed or watched. A Secret that has another
//! owner is never used.
//!
//! Must not know: how the results are acted on.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _};
use quorate_api::tls::files;

use super::super::Error;
use super::super::access::call;
use super::super::names::Names;
use super::super::platform::Kubernetes;
use super::pool::Shared;
use super::source::Source;
use super::{BUNDLE, authority_name, credentials_name, leaf_name, mode};
use crate::certificates::{Authority, Issued, Phase, Use};
use crate::crd::{TlsMode, TlsSpec};

/// The keys of the CA Secret that hold the current CA's certificate and private key.
pub(super) const CURRENT: (&str, &str) = ("ca.crt", "ca.key");
/// The keys of the CA Secret that hold the next CA during a rotation.
pub(super) const NEXT: (&str, &str) = ("next-ca.crt", "next-ca.key");
/// Annotation of the CA Secret: the phase of the rotation.
pub(super) const PHASE: &str = "quorate.dev/ca-phase";
/// Annotation of the CA Secret: the start of the phase, in Unix seconds.
pub(super) const SINCE: &str = "quorate.dev/ca-phase-since";
/// Annotation of the CA Secret: the seconds that applications get to follow each rotation phase.
pub(super) const GRACE: &str = "quorate.dev/ca-grace";
/// Annotation of the CA Secret: when this CA replaced a lost one, in Unix seconds.
pub(super) const REPLACED: &str = "quorate.dev/ca-replaced";
/// Annotation: the token of the manual rotation request that the content was issued for.
pub(super) const TOKEN: &str = "quorate.dev/rotated-for";

#[derive(Debug, Default)]
pub(in super::super) struct Secrets {
    pub(super) managed: BTreeMap<Use, Managed>,
    pub(in super::super) provided: BTreeMap<Use, Delivered>,
}

#[derive(Debug, Default)]
pub(super) struct Managed {
    /// The live Secret of the CA, kept because a write needs its resourceVersion.
    pub(super) authority_secret: Option<Secret>,
    pub(super) leaf_secret: Option<Secret>,
    /// The credentials for applications. Only `Use::Client` has them.
    pub(super) credentials_secret: Option<Secret>,
    pub(super) current: Option<Authority>,
    pub(super) next: Option<Authority>,
    pub(super) phase: Phase,
    /// The client CA that several clusters share. `current` is, or will become, a copy of it.
    pub(super) shared: Option<Shared>,
    /// The keyspaces whose clients are not ready for the next phase of the CA rotation.
    pub(super) held_for: Vec<String>,
}

impl Secrets {
    /// Returns the names of the Secrets that an earlier cluster of this name has orphaned.
    pub(in super::super) fn left(&self, names: &Names) -> Vec<String> {
        let secrets = self.managed.values().flat_map(|kept| {
            let authority = kept.authority_secret.iter().chain(&kept.leaf_secret);
            authority.chain(&kept.credentials_secret)
        });
        let left = secrets.filter(|secret| names.are_left_on(&secret.metadata));
        left.map(|secret| secret.name_any()).collect()
    }
}

/// The peer or client certificates that the user or cert-manager provides.
#[derive(Debug)]
pub(in super::super) struct Delivered {
    pub(super) name: String,
    pub(super) secret: Option<Secret>,
    /// The name and content of the CA's Secret, if that is a separate one.
    pub(super) ca: Option<(String, Option<Secret>)>,
}

impl Delivered {
    pub(super) fn authority(&self) -> (&str, Option<&[u8]>) {
        let (name, secret) = match &self.ca {
            Some((name, secret)) => (name, secret.as_ref()),
            None => (&self.name, self.secret.as_ref()),
        };
        (name, entry(secret, BUNDLE))
    }
}

/// Returns one entry of a Secret, or `None` if it is missing or empty.
pub(super) fn entry<'a>(secret: Option<&'a Secret>, key: &str) -> Option<&'a [u8]> {
    let bytes = &secret?.data.as_ref()?.get(key)?.0;
    (!bytes.is_empty()).then_some(bytes)
}

pub(super) fn annotation<'a>(secret: Option<&'a Secret>, key: &str) -> Option<&'a str> {
    secret?.annotations().get(key).map(String::as_str)
}

impl Kubernetes {
    pub(in super::super) fn secrets(&self) -> Api<Secret> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(in super::super) async fn read_secrets(
        &self,
        names: &Names,
        spec: &TlsSpec,
        secure: bool,
    ) -> Result<Secrets, Error> {
        let mut secrets = Secrets::default();
        for of in [Use::Peer, Use::Client] {
            let mode = mode(spec, of);
            let keeps = match of {
                Use::Peer => secure,
                Use::Client => mode == TlsMode::OperatorManaged,
            };
            if keeps {
                let mut kept = self.read_kept(names, of).await?;
                if let (Use::Client, Some(name)) = (of, spec.client.authority_secret_name.clone()) {
                    let secret = self.read_secret(&name).await?;
                    kept.shared = Some(Shared { name, secret });
                }
                secrets.managed.insert(of, kept);
            }
            let is_provided = matches!(mode, TlsMode::Secret | TlsMode::CertManager);
            if is_provided && (of == Use::Client || secure) {
                let delivered = self.read_delivered(Source::wanted(names, spec, of)).await?;
                secrets.provided.insert(of, delivered);
            }
        }
        Ok(secrets)
    }

    /// Reads only the CAs, which is enough to call the members and to issue certificates.
    pub(in super::super) async fn read_authorities(&self, names: &Names) -> Result<Secrets, Error> {
        let mut secrets = Secrets::default();
        for of in [Use::Peer, Use::Client] {
            let secret = self.read_own(names, authority_name(names, of)).await?;
            secrets
                .managed
                .insert(of, Managed::new(secret, None, None)?);
        }
        Ok(secrets)
    }

    async fn read_kept(&self, names: &Names, of: Use) -> Result<Managed, Error> {
        let mut wanted = vec![authority_name(names, of), leaf_name(names, of)];
        if of == Use::Client {
            wanted.push(credentials_name(names));
        }
        let reads = wanted.into_iter().map(|name| self.read_own(names, name));
        let found: Result<Vec<_>, Error> = join_all(reads).await.into_iter().collect();
        let mut found = found?.into_iter();
        let authority = found.next().flatten();
        let leaf = found.next().flatten();
        Managed::new(authority, leaf, found.next().flatten())
    }

    async fn read_own(&self, names: &Names, name: String) -> Result<Option<Secret>, Error> {
        let secret = self.read_secret(&name).await?;
        if secret.as_ref().is_some_and(|it| !names.own(&it.metadata)) {
            return Err(Error::Refused(format!(
                "Secret {name} exists and does not belong to this cluster. Remove or rename it, \
                 or wait until the cluster that owns it is deleted"
            )));
        }
        Ok(secret)
    }

    pub(in super::super) async fn read_delivered(
        &self,
        source: Source,
    ) -> Result<Delivered, Error> {
        let name = source.secret;
        let secret = self.read_secret(&name).await?;
        let ca = match source.ca {
            Some(name) => {
                let secret = self.read_secret(&name).await?;
                Some((name, secret))
            }
            None => None,
        };
        Ok(Delivered { name, secret, ca })
    }

    pub(in super::super) async fn read_secret(&self, name: &str) -> Result<Option<Secret>, Error> {
        let doing = format!("Secret {name} cannot be read");
        call(&doing, self.secrets().get_opt(name)).await
    }
}

pub(super) fn read_authority(
    secret: Option<&Secret>,
    (certificate, key): (&str, &str),
) -> Result<Option<Authority>, Error> {
    let Some(pem) = entry(secret, certificate) else {
        return Ok(None);
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let kept = Issued {
        certificate_pem: text(pem),
        key_pem: text(entry(secret, key).unwrap_or_default()),
    };
    let authority = Authority::read(kept).map_err(|error| unreadable(secret, &error))?;
    Ok(Some(authority))
}

fn unreadable(secret: Option<&Secret>, why: &dyn std::fmt::Display) -> Error {
    let name = secret.map(|secret| secret.name_any()).unwrap_or_default();
    Error::Unreadable(format!("Secret {name}: {why}"))
}

impl Managed {
    fn new(
        authority_secret: Option<Secret>,
        leaf_secret: Option<Secret>,
        credentials_secret: Option<Secret>,
    ) -> Result<Managed, Error> {
        let secret = authority_secret.as_ref();
        let current = read_authority(secret, CURRENT)?;
        let next = read_authority(secret, NEXT)?;
        let phase = match annotation(secret, PHASE) {
            None => Phase::Stable,
            Some(text) => Phase::parse(text).ok_or_else(|| {
                let why = format!("its annotation {PHASE} has an unknown phase: {text}");
                unreadable(secret, &why)
            })?,
        };
        Ok(Managed {
            current,
            next,
            phase,
            authority_secret,
            leaf_secret,
            credentials_secret,
            shared: None,
            held_for: Vec::new(),
        })
    }

    /// Returns the certificates of the selected CAs, in PEM form.
    pub(super) fn bundle(&self, current: bool, next: bool) -> String {
        let wanted = [(&self.current, current), (&self.next, next)];
        let authorities = wanted.into_iter().filter(|(_, wanted)| *wanted);
        let pems = authorities.filter_map(|(authority, _)| authority.as_ref());
        let pems = pems.map(|authority| authority.kept().certificate_pem.as_str());
        pems.collect::<Vec<_>>().concat()
    }

    /// Returns the CA that signs in this phase, which is one that all members trust.
    pub(super) fn signer(&self) -> Option<&Authority> {
        match self.phase {
            Phase::Stable | Phase::TrustBoth => self.current.as_ref(),
            Phase::NewLeaves | Phase::TrustNew => self.next.as_ref().or(self.current.as_ref()),
        }
    }
}

/// Returns the digest of PEM certificates as members report it, or an empty string without any.
pub(super) fn digest(pem: &[u8]) -> String {
    let found = files::certificates(super::BUNDLE, pem);
    found.map_or_else(
        |_| String::new(),
        |ders| quorate_api::tls::bundle_hash(&ders),
    )
}
