//! Applies one certificate step by writing a Secret at the resourceVersion that this pass read.
//!
//! `crate::certificates` chooses the step. An outdated write is rejected and planned again. The
//! applications' Secret is written before the members' Secret, so an interrupted step is still due
//! in the next pass.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Map, Value, json};

use super::super::Error;
use super::super::access::call;
use super::super::apply::{merge, post};
use super::super::names::Names;
use super::super::platform::{Kubernetes, Observation};
use super::store::{CURRENT, GRACE, Managed, NEXT, PHASE, REPLACED, SINCE, TOKEN, annotation};
use super::view::{CLIENT_GRACE_S, holder};
use super::{
    BUNDLE, KEY, LEAF, authority_name, certified_names, cluster_names, credentials_name, leaf_name,
};
use crate::certificates::{
    Asked, Authority, Holder, IssueError, Issued, Phase, Signer, Step, Trust, Use,
};
use crate::crd::{ANNOTATION_ROTATE_CERTIFICATES, KvCluster, TlsSpec};
use crate::observed::AuthView;
use crate::quantity::duration_ms;
use kube::ResourceExt as _;

/// The lifetime of a CA, as a multiple of the lifetime of a leaf certificate.
const AUTHORITY_LEAVES: i64 = 40;

/// A change to the entries and annotations of one Secret. An entry of `None` is removed.
#[derive(Default)]
struct Change {
    entries: Vec<(&'static str, Option<String>)>,
    annotations: Vec<(&'static str, String)>,
}

impl Change {
    fn entry(mut self, key: &'static str, text: &str) -> Change {
        self.entries.push((key, Some(text.to_owned())));
        self
    }

    fn without(mut self, key: &'static str) -> Change {
        self.entries.push((key, None));
        self
    }

    fn annotation(mut self, key: &'static str, text: impl Into<String>) -> Change {
        self.annotations.push((key, text.into()));
        self
    }

    fn pair(self, (certificate, key): (&'static str, &'static str), issued: &Issued) -> Change {
        self.entry(certificate, &issued.certificate_pem)
            .entry(key, &issued.key_pem)
    }
}

impl Kubernetes {
    pub(in super::super) async fn certify(
        &self,
        observation: &Observation,
        of: Use,
        step: &Step,
    ) -> Result<(), Error> {
        let cluster = &observation.cluster;
        let live = &observation.live;
        let now_s = live.now_s;
        let secrets = live.secrets.as_ref();
        let kept = secrets.and_then(|secrets| secrets.managed.get(&of));
        let kept = kept.ok_or_else(|| Error::Conflict("the CA Secret is not loaded".to_owned()))?;
        let names = &live.names;
        let life_s = life_s(&cluster.spec.tls, of);
        let authority = (authority_name(names, of), kept.authority_secret.as_ref());
        let asked = cluster.annotations().get(ANNOTATION_ROTATE_CERTIFICATES);
        let asked = asked.and_then(|text| Asked::parse(text).ok());
        let phase = |change: Change, phase: Phase| {
            change
                .annotation(PHASE, phase.label())
                .annotation(SINCE, now_s.to_string())
        };
        match step {
            Step::CreateAuthority | Step::CreateNext => {
                let made = self.new_authority(observation, of, kept, life_s).await?;
                let change = match step {
                    Step::CreateNext => Change::default().pair(NEXT, &made),
                    _ => {
                        let first = Change::default().pair(CURRENT, &made);
                        phase(
                            in_place_of_another(first, cluster, of, now_s),
                            Phase::Stable,
                        )
                    }
                };
                let change = with_request(change, asked.as_ref());
                let change = change.annotation(GRACE, grace_s(kept, asked.as_ref()).to_string());
                self.write(names, authority, change).await
            }
            Step::Enter(next) => {
                let change = phase(Change::default(), *next);
                self.write(names, authority, change).await
            }
            Step::Finish => {
                let next = kept
                    .next
                    .as_ref()
                    .ok_or_else(|| Error::Conflict("the next CA does not exist".to_owned()))?;
                let change = Change::default().pair(CURRENT, next.kept());
                let change = change.without(NEXT.0).without(NEXT.1);
                self.write(names, authority, phase(change, Phase::Stable))
                    .await
            }
            Step::WriteBundle(trust) => self.write_bundle(names, of, kept, *trust).await,
            Step::IssueLeaf(signer) => {
                let signer = match signer {
                    Signer::Current => kept.current.as_ref(),
                    Signer::Next => kept.next.as_ref(),
                };
                let signer = signer.ok_or_else(|| {
                    Error::Conflict("there is no CA to sign the certificate".to_owned())
                })?;
                let life = (now_s, life_s);
                let spec = &cluster.spec.tls;
                self.issue_leaf((names, spec), (of, kept), signer, life, asked.as_ref())
                    .await
            }
            Step::Wait { .. } | Step::Rest { .. } => Err(Error::Refused(format!(
                "certificate step {} has nothing to apply",
                step.name()
            ))),
        }
    }

    async fn new_authority(
        &self,
        observation: &Observation,
        of: Use,
        kept: &Managed,
        leaf_life_s: i64,
    ) -> Result<Issued, Error> {
        let names = &observation.live.names;
        let now_s = observation.live.now_s;
        let life_s = leaf_life_s.saturating_mul(AUTHORITY_LEAVES);
        if let Some(shared) = &kept.shared {
            // Without passwords, auth stays off and any tenant of the shared CA could connect.
            if let AuthView::PasswordMissing(_) = observation.observed.auth {
                let why = "The shared CA is not trusted until spec.auth has its passwords";
                return Err(Error::Refused(why.to_owned()));
            }
            let current = kept.current.as_ref();
            return self
                .take_shared(names, shared, current, now_s, life_s)
                .await;
        }
        let made = Authority::create(&cluster_names(names), of, now_s, life_s);
        Ok(made.map_err(refused)?.kept().clone())
    }

    async fn write_bundle(
        &self,
        names: &Names,
        of: Use,
        kept: &Managed,
        trust: Trust,
    ) -> Result<(), Error> {
        let bundle = match trust {
            Trust::Current => kept.bundle(true, false),
            Trust::Both => kept.bundle(true, true),
            Trust::Next => kept.bundle(false, true),
        };
        let change = || Change::default().entry(BUNDLE, &bundle);
        if of == Use::Client {
            let credentials = (credentials_name(names), kept.credentials_secret.as_ref());
            self.write(names, credentials, change()).await?;
        }
        let leaf = (leaf_name(names, of), kept.leaf_secret.as_ref());
        self.write(names, leaf, change()).await
    }

    async fn issue_leaf(
        &self,
        (names, spec): (&Names, &TlsSpec),
        (of, kept): (Use, &Managed),
        signer: &Authority,
        (now_s, life_s): (i64, i64),
        asked: Option<&Asked>,
    ) -> Result<(), Error> {
        let issue = |holder: Holder| {
            let common_name = cluster_names(names).common_name(holder);
            let certified = certified_names(names, spec, holder);
            let issued = signer.sign(common_name, certified, holder, now_s, life_s);
            let issued = issued.map_err(refused)?;
            Ok::<Change, Error>(Change::default().pair((LEAF, KEY), &issued))
        };
        if of == Use::Client {
            let credentials = (credentials_name(names), kept.credentials_secret.as_ref());
            self.write(names, credentials, issue(Holder::Client)?)
                .await?;
        }
        let leaf = (leaf_name(names, of), kept.leaf_secret.as_ref());
        self.write(names, leaf, with_request(issue(holder(of))?, asked))
            .await
    }

    async fn write(
        &self,
        names: &Names,
        (name, live): (String, Option<&Secret>),
        change: Change,
    ) -> Result<(), Error> {
        let secrets = self.secrets();
        let Some(live) = live else {
            let secret = created(names, &name, change);
            let params = post();
            let doing = format!("Secret {name} cannot be created");
            return call(&doing, secrets.create(&params, &secret))
                .await
                .map(|_| ());
        };
        let mut data = Map::new();
        for (key, text) in change.entries {
            let bytes = text.map(|text| ByteString(text.into_bytes()));
            data.insert(key.to_owned(), json!(bytes));
        }
        let annotations = change.annotations.into_iter();
        let annotations = annotations.map(|(key, text)| (key.to_owned(), Value::String(text)));
        let body = json!({
            "metadata": {
                "uid": live.metadata.uid,
                "resourceVersion": live.metadata.resource_version,
                "annotations": annotations.collect::<Map<_, _>>(),
            },
            "data": data,
        });
        let doing = format!("Secret {name} cannot be changed");
        merge(&secrets, &name, &body, &doing).await.map(|_| ())
    }
}

fn refused(error: IssueError) -> Error {
    Error::Refused(error.to_string())
}

/// Records the token of a manual rotation request in the same write as its result, so that a crash
/// cannot cause a second rotation.
fn with_request(change: Change, asked: Option<&Asked>) -> Change {
    match asked {
        Some(asked) => change.annotation(TOKEN, asked.token.clone()),
        None => change,
    }
}

pub(super) fn life_s(spec: &TlsSpec, of: Use) -> i64 {
    let duration = match of {
        Use::Peer => &spec.peer.duration,
        Use::Client => &spec.client.duration,
    };
    duration_ms(duration).unwrap_or(0) / 1000
}

/// Annotates the CA Secret with the current time if its new CA replaces one that members have used.
fn in_place_of_another(change: Change, cluster: &KvCluster, of: Use, now_s: i64) -> Change {
    let status = cluster.status.as_ref();
    let used = status.and_then(|status| status.certificates.as_ref());
    let used = used.and_then(|used| match of {
        Use::Peer => used.peer.as_ref(),
        Use::Client => used.client.as_ref(),
    });
    match used {
        Some(used) if !used.serials.is_empty() => change.annotation(REPLACED, now_s.to_string()),
        _ => change,
    }
}

/// Returns the grace period of a pending manual request in seconds, or else the default.
fn grace_s(kept: &Managed, asked: Option<&Asked>) -> i64 {
    let done = annotation(kept.authority_secret.as_ref(), TOKEN);
    let asked = asked.filter(|asked| done != Some(asked.token.as_str()));
    asked
        .and_then(|asked| asked.grace_s)
        .unwrap_or(CLIENT_GRACE_S)
}

fn created(names: &Names, name: &str, change: Change) -> Secret {
    let entries = change.entries.into_iter();
    let entries =
        entries.filter_map(|(key, text)| Some((key.to_owned(), ByteString(text?.into_bytes()))));
    let annotations = change.annotations.into_iter();
    let annotations = annotations.map(|(key, text)| (key.to_owned(), text));
    Secret {
        metadata: ObjectMeta {
            annotations: Some(annotations.collect()),
            ..names.metadata(name.to_owned())
        },
        type_: Some("Opaque".to_owned()),
        data: Some(entries.collect()),
        ..Secret::default()
    }
}
