//! The client certificate of a keyspace, which all its clusters accept.
//!
//! Must not know: how its Secret is written.

use k8s_openapi::api::core::v1::Secret;
use quorate_api::tls::{Certificate, files};

use super::effect::life_s;
use super::store::{Secrets, entry};
use super::view::{grace_s, parse};
use super::{BUNDLE, KEY, LEAF};
use crate::certificates::{
    Authorities, IssueError, Phase, Use, common_signer, last_word, renew_at_s,
};
use crate::crd::{CredentialsStatus, KvKeyspace, TlsSpec};
use crate::ids::UnixMs;
use crate::keyspace::depends_on_old_ca;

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

    pub fn common_name(secret: Option<&Secret>) -> Option<String> {
        parse(secret)?.common_name
    }

    /// Returns the issuer and the trusted CAs of a keyspace's credentials Secret.
    pub fn authorities(secret: Option<&Secret>) -> Option<CredentialsStatus> {
        let bundle = files::certificates(BUNDLE, entry(secret, BUNDLE)?).ok()?;
        let subjects = bundle
            .iter()
            .filter_map(|it| Some(Certificate::parse(it).ok()?.subject));
        Some(CredentialsStatus {
            issuer: parse(secret)?.issuer,
            trusted: subjects.collect(),
            ..CredentialsStatus::default()
        })
    }

    /// Returns what the Secret should contain, or `None` if the clusters have no CA in common. The
    /// stored certificate is kept until it is due for renewal or the signer changes.
    pub fn wanted(
        clusters: &[(&Secrets, &TlsSpec)],
        common_name: &str,
        stored: Option<&Secret>,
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

impl Secrets {
    /// Returns the subjects of the client CAs that the members are told to trust.
    pub(in super::super) fn trusted_client_cas(&self) -> Vec<String> {
        let offered = authorities(self).offered().into_iter();
        offered.map(|it| it.facts.subject.clone()).collect()
    }

    /// Returns the subject of the CA whose certificates the members present to clients.
    pub(in super::super) fn client_signer(&self) -> String {
        let kept = self.managed.get(&Use::Client);
        let signer = kept.and_then(|kept| kept.signer());
        signer.map_or_else(String::new, |signer| signer.facts.subject.clone())
    }

    /// Returns the time that applications get in each phase of a rotation of the client CA.
    pub(in super::super) fn client_grace_s(&self) -> i64 {
        self.managed
            .get(&Use::Client)
            .map_or(0, |kept| grace_s(kept, Use::Client))
    }

    /// Returns whether the cluster is rotating a shared client CA, and trusts both old and new.
    pub(in super::super) fn is_rotating_in_pool(&self) -> bool {
        let kept = self.managed.get(&Use::Client);
        kept.is_some_and(|managed| {
            managed.shared.is_some() && matches!(managed.phase, Phase::TrustBoth | Phase::NewLeaves)
        })
    }

    /// Records the keyspaces whose clients block the next phase of a CA rotation. There are none if
    /// an administrator has `given_up` the old CA.
    pub(in super::super) fn hold_for(
        &mut self,
        tenants: &[KvKeyspace],
        given_up: Option<&String>,
        now_s: i64,
    ) {
        let since_s = now_s.saturating_sub(self.client_grace_s());
        let since = UnixMs(since_s.saturating_mul(1000));
        let Some(kept) = self.managed.get_mut(&Use::Client) else {
            return;
        };
        let unexpired = kept.current.as_ref().filter(|ca| {
            now_s < ca.facts.not_after_s
                && given_up.is_none_or(|mark| mark != last_word(&ca.facts.subject))
        });
        let Some((old, new)) = unexpired.zip(kept.next.as_ref()) else {
            return;
        };
        let dropped = (kept.phase == Phase::NewLeaves).then_some(&*old.facts.subject);
        let held = tenants
            .iter()
            .filter(|tenant| depends_on_old_ca(tenant, &new.facts.subject, dropped, since));
        kept.held_for = held.filter_map(|it| it.metadata.name.clone()).collect();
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
