//! The client certificate of a keyspace, which all its clusters accept.
//!
//! Must not know: how its Secret is written.

use k8s_openapi::api::core::v1::Secret;

use super::effect::life_s;
use super::store::{Secrets, entry};
use super::view::parse;
use super::{BUNDLE, KEY, LEAF};
use crate::certificates::{Authorities, IssueError, Use, common_signer, renew_at_s};
use crate::crd::TlsSpec;

/// The content of a keyspace's credentials Secret, in PEM form.
#[derive(Clone, PartialEq, Eq)]
pub(in super::super) struct TenantCredentials {
    pub bundle: Vec<u8>,
    pub leaf: Vec<u8>,
    pub key: Vec<u8>,
}

impl TenantCredentials {
    pub fn stored(secret: Option<&Secret>) -> Option<Self> {
        Some(Self {
            bundle: entry(secret, BUNDLE)?.to_vec(),
            leaf: entry(secret, LEAF)?.to_vec(),
            key: entry(secret, KEY)?.to_vec(),
        })
    }

    /// Returns what the Secret should contain, or `None` if the clusters have no CA in common. The
    /// stored certificate is kept until it is due for renewal or the signer changes.
    pub fn wanted(
        clusters: &[(&Secrets, &TlsSpec)],
        (common_name, stored): (&str, Option<&Secret>),
        now_s: i64,
    ) -> Result<Option<Self>, IssueError> {
        let pool = Vec::from_iter(clusters.iter().map(|(secrets, _)| authorities(secrets)));
        let Some(signer) = common_signer(&pool) else {
            return Ok(None);
        };
        let offered = pool.iter().flat_map(|it| it.offered());
        let mut trusted = Vec::from_iter(offered.map(|it| it.kept().certificate_pem.as_str()));
        trusted.sort_unstable();
        trusted.dedup();
        let bundle = trusted.concat().into_bytes();
        let is_usable = parse(stored).is_some_and(|leaf| {
            // Renewing cannot extend a certificate that expires with its CA.
            let is_due = now_s >= renew_at_s(leaf.not_before_s, leaf.not_after_s)
                && leaf.not_after_s < signer.facts.not_after_s;
            let is_named = leaf.common_name.as_deref() == Some(common_name);
            is_named && leaf.issuer == signer.facts.subject && !is_due
        });
        if let Some(stored) = Self::stored(stored).filter(|_| is_usable) {
            return Ok(Some(Self { bundle, ..stored }));
        }
        let lives = clusters.iter().map(|(_, spec)| life_s(spec, Use::Client));
        let issued =
            signer.issue_client(common_name.to_owned(), now_s, lives.min().unwrap_or(0))?;
        Ok(Some(Self {
            bundle,
            leaf: issued.certificate_pem.into_bytes(),
            key: issued.key_pem.into_bytes(),
        }))
    }
}

fn authorities(secrets: &Secrets) -> Authorities<'_> {
    let kept = secrets.managed.get(&Use::Client);
    Authorities {
        phase: kept.map(|it| it.phase).unwrap_or_default(),
        current: kept.and_then(|it| it.current.as_ref()),
        next: kept.and_then(|it| it.next.as_ref()),
    }
}
