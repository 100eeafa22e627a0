//! Generates CAs and the certificates that they sign.
//!
//! Keys are generated here, and every other input is an argument. A leaf certificate never outlives
//! its CA.
//!
//! Must not know: when to issue, where the result is stored.

use super::names::{ClusterNames, Holder, Use};
use quorate_api::tls::{Certificate, bundle_hash, files};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384,
};
use std::time::Duration;

/// How far a certificate is backdated, in seconds, because members' clocks may lag behind ours. One
/// day covers a clock that was set to local time instead of UTC.
const CLOCK_SKEW_S: i64 = 86_400;

#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// `rcgen` failed, for example on an invalid name or for lack of randomness.
    #[error("cannot issue a certificate: {0}")]
    Issue(#[from] rcgen::Error),
    /// The stored CA cannot be parsed.
    #[error("{0}")]
    Kept(String),
}

/// A certificate and its key in PEM form, as stored in a Secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Issued {
    /// The certificate.
    pub certificate_pem: String,
    /// Its private key.
    pub key_pem: String,
}

/// Omits the contents, so that private keys never appear in logs.
impl std::fmt::Debug for Issued {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Issued(..)")
    }
}

/// A CA with its key. It signs either the peer or the client certificates of one cluster.
#[derive(Debug)]
pub struct Authority {
    kept: Issued,
    /// The parsed CA certificate.
    pub facts: Certificate,
    /// The bundle digest that a member reports when it trusts only this CA.
    pub bundle_hash: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Generates a new CA that is valid for `life_s` seconds.
    pub fn create(
        names: &ClusterNames,
        of: Use,
        now_s: i64,
        life_s: i64,
    ) -> Result<Self, IssueError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384)?;
        let mut params = CertificateParams::default();
        // The CAs of a cluster need distinct names, because a leaf identifies its issuer by name.
        let cluster = &names.cluster;
        let namespace = &names.namespace;
        let mark: String = key.public_key_raw()[1..5]
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        params.distinguished_name =
            named(format!("{cluster}.{namespace} {} CA {mark}", of.label()));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        valid(&mut params, begins_s(now_s, life_s), now_s + life_s);
        let certificate_pem = params.self_signed(&key)?.pem();
        Self::read(Issued {
            certificate_pem,
            key_pem: key.serialize_pem(),
        })
    }

    /// Parses a CA that was stored in a Secret.
    pub fn read(kept: Issued) -> Result<Self, IssueError> {
        let wrong = |why: String| {
            IssueError::Kept(format!(
                "the stored CA cannot be used: {why}; delete its Secret to generate a new CA, \
                 which every member must then trust"
            ))
        };
        let pem = kept.certificate_pem.as_bytes();
        let ders = files::certificates("ca.crt", pem).map_err(|error| wrong(error.to_string()))?;
        let [der] = &ders[..] else {
            return Err(wrong(format!("{} certificates instead of one", ders.len())));
        };
        let facts = Certificate::parse(der).map_err(wrong)?;
        let key = KeyPair::from_pem(&kept.key_pem).map_err(|error| wrong(error.to_string()))?;
        let issuer =
            Issuer::from_ca_cert_der(der, key).map_err(|error| wrong(error.to_string()))?;
        Ok(Self {
            facts,
            bundle_hash: bundle_hash(&ders),
            issuer,
            kept,
        })
    }

    /// Returns the CA's certificate and key, to be stored in a Secret.
    pub fn kept(&self) -> &Issued {
        &self.kept
    }

    /// Signs a leaf certificate with the subject names of `holder`.
    pub fn issue(
        &self,
        names: &ClusterNames,
        holder: Holder,
        now_s: i64,
        life_s: i64,
    ) -> Result<Issued, IssueError> {
        let alternatives = names.alternatives(holder);
        self.sign(
            names.common_name(holder),
            alternatives,
            holder,
            now_s,
            life_s,
        )
    }

    /// Signs a client certificate with this common name.
    pub(crate) fn issue_client(
        &self,
        common_name: String,
        now_s: i64,
        life_s: i64,
    ) -> Result<Issued, IssueError> {
        self.sign(common_name, Vec::new(), Holder::Client, now_s, life_s)
    }

    /// Signs a certificate with these names, for the purposes of a holder.
    pub(crate) fn sign(
        &self,
        common_name: String,
        alternatives: Vec<String>,
        holder: Holder,
        now_s: i64,
        life_s: i64,
    ) -> Result<Issued, IssueError> {
        // Some TLS 1.2 clients accept only P-256, so a renewal must not change the curve.
        let is_p384 = self.issuer.key().is_compatible(&PKCS_ECDSA_P384_SHA384);
        let algorithm = if is_p384 {
            &PKCS_ECDSA_P384_SHA384
        } else {
            &PKCS_ECDSA_P256_SHA256
        };
        let key = KeyPair::generate_for(algorithm)?;

        let mut params = CertificateParams::new(alternatives)?;
        params.distinguished_name = named(common_name);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match holder {
            Holder::Member => vec![
                ExtendedKeyUsagePurpose::ServerAuth,
                ExtendedKeyUsagePurpose::ClientAuth,
            ],
            Holder::ClientPort => vec![ExtendedKeyUsagePurpose::ServerAuth],
            Holder::Operator | Holder::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
        };
        let until_s = (now_s + life_s).min(self.facts.not_after_s);
        let from_s = begins_s(now_s, life_s).max(self.facts.not_before_s);
        valid(&mut params, from_s, until_s);
        Ok(Issued {
            certificate_pem: params.signed_by(&key, &self.issuer)?.pem(),
            key_pem: key.serialize_pem(),
        })
    }
}

/// Returns the backdated start of a certificate's validity. The renewal time is computed from it,
/// so backdating is limited to half the lifetime. Otherwise a short-lived certificate would be due
/// for renewal immediately.
fn begins_s(now_s: i64, life_s: i64) -> i64 {
    now_s - CLOCK_SKEW_S.min(life_s / 2)
}

fn named(common_name: String) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}

/// Sets a certificate's validity period. Both times are in seconds since 1970.
fn valid(params: &mut CertificateParams, from_s: i64, until_s: i64) {
    let start = rcgen::date_time_ymd(1970, 1, 1);
    let after = |seconds: i64| Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
    params.not_before = start + after(from_s);
    params.not_after = start + after(until_s);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::renew_at_s;

    const DAY_S: i64 = 86_400;
    const NOW_S: i64 = 1_800_000_000;

    fn names() -> ClusterNames {
        ClusterNames {
            cluster: "orders".to_owned(),
            namespace: "data".to_owned(),
            domain: None,
            peer_service: "orders-peers".to_owned(),
            client_services: vec!["orders-client".to_owned()],
        }
    }

    fn parse(issued: &Issued) -> Certificate {
        let pem = issued.certificate_pem.as_bytes();
        Certificate::parse(&files::certificates("x", pem).unwrap()[0]).unwrap()
    }

    #[test]
    fn stored_ca_is_parsed_back_unchanged() {
        let made = Authority::create(&names(), Use::Peer, NOW_S, 1000 * DAY_S).unwrap();
        let read = Authority::read(made.kept().clone()).unwrap();
        assert_eq!(
            (&read.facts, &read.bundle_hash),
            (&made.facts, &made.bundle_hash)
        );
        assert!(read.facts.is_ca);
        let other = Authority::create(&names(), Use::Peer, NOW_S, 1000 * DAY_S).unwrap();
        assert_ne!(other.facts.subject, made.facts.subject);
        let damaged = Issued {
            certificate_pem: "x".to_owned(),
            key_pem: made.kept().key_pem.clone(),
        };
        let text = Authority::read(damaged).unwrap_err().to_string();
        assert!(text.contains("delete its Secret"), "{text}");
        assert_eq!(format!("{:?}", made.kept()), "Issued(..)");
    }

    #[test]
    fn leaf_key_is_on_the_curve_of_its_ca() {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let stored = Issued {
            certificate_pem: params.self_signed(&key).unwrap().pem(),
            key_pem: key.serialize_pem(),
        };
        let old = Authority::read(stored).unwrap();
        let new = Authority::create(&names(), Use::Peer, NOW_S, 1000 * DAY_S).unwrap();

        for (authority, expected) in [
            (old, &PKCS_ECDSA_P256_SHA256),
            (new, &PKCS_ECDSA_P384_SHA384),
        ] {
            let leaf = authority
                .issue(&names(), Holder::Member, NOW_S, DAY_S)
                .unwrap();
            assert_eq!(
                KeyPair::from_pem(&leaf.key_pem).unwrap().algorithm(),
                expected
            );
        }
    }

    #[test]
    fn leaf_certificate_is_backdated_but_not_yet_due_for_renewal() {
        for life_s in [600, 3_600, 90 * DAY_S] {
            let authority = Authority::create(&names(), Use::Peer, NOW_S, 40 * life_s).unwrap();
            let leaf = authority.issue(&names(), Holder::Member, NOW_S, life_s);
            let facts = parse(&leaf.unwrap());
            let behind_s = NOW_S - facts.not_before_s;
            assert!(behind_s >= DAY_S.min(life_s / 2), "{life_s}: {behind_s}");
            let due_s = renew_at_s(facts.not_before_s, facts.not_after_s);
            assert!(due_s >= NOW_S + life_s / 2, "{life_s}: due at {due_s}");
        }
    }

    #[test]
    fn leaf_certificate_has_holder_names_and_never_outlives_its_ca() {
        let authority = Authority::create(&names(), Use::Peer, NOW_S, 100 * DAY_S).unwrap();
        let leaf = authority
            .issue(&names(), Holder::Member, NOW_S, 90 * DAY_S)
            .unwrap();
        let facts = parse(&leaf);
        assert_eq!(facts.issuer, authority.facts.subject);
        assert_eq!(facts.not_after_s, NOW_S + 90 * DAY_S);
        assert_eq!(facts.common_name.as_deref(), Some("orders.data.member"));
        assert!(facts.covers("orders-2.orders-peers.data.svc") && facts.covers("127.0.0.1"));
        let late = authority
            .issue(&names(), Holder::Operator, NOW_S + 50 * DAY_S, 90 * DAY_S)
            .unwrap();
        assert_eq!(parse(&late).not_after_s, authority.facts.not_after_s);
        assert_ne!(parse(&late).serial, facts.serial);
    }
}
