//! Chooses the Secret that members mount, and decides when the peer Secret can be switched.
//!
//! During a rolling restart, some members use the old Secret and others the new one. Unless they
//! all accept each other, the first restart disconnects a member from its peers. Pods therefore
//! keep their current Secret until mutual trust is confirmed.
//!
//! Must not know: the planner.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PodSpec;
use quorate_api::tls::{Reason, Trust, files};
use serde_json::Value;

use super::super::names::Names;
use super::super::platform::Kubernetes;
use super::super::unused::Pods;
use super::super::{Error, decode};
use super::provided::{check, host};
use super::store::{Delivered, Secrets, digest, entry};
use super::{BUNDLE, LEAF, leaf_name, mode};
use crate::certificates::{Problem, Use};
use crate::crd::{PeerTls, TlsMode, TlsSpec};
use crate::ids::Slot;
use crate::observed::{NodeView, Seen};

/// The Secrets that one port of a pod takes its files from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in super::super) struct Source {
    /// The Secret with the leaf certificate and its key.
    pub secret: String,
    /// The Secret with the CA bundle, if that is a separate one.
    pub ca: Option<String>,
}

/// The StatefulSet, its pods, and the reports of their nodes.
type There<'a> = (
    Option<&'a Option<Value>>,
    &'a Pods,
    &'a BTreeMap<Slot, Seen<NodeView>>,
);

impl Source {
    pub fn managed(names: &Names, of: Use) -> Source {
        Source {
            secret: leaf_name(names, of),
            ca: None,
        }
    }

    pub fn wanted(names: &Names, spec: &TlsSpec, of: Use) -> Source {
        let (secret, ca) = match of {
            Use::Peer => (&spec.peer.secret_name, &spec.peer.ca_secret_name),
            Use::Client => (&spec.client.secret_name, &spec.client.ca_secret_name),
        };
        match mode(spec, of) {
            TlsMode::OperatorManaged | TlsMode::Disabled => Source::managed(names, of),
            TlsMode::Secret | TlsMode::CertManager => Source {
                secret: secret
                    .clone()
                    .unwrap_or_else(|| format!("{}-{}-certificate", names.cluster, of.label())),
                ca: ca.clone(),
            },
        }
    }

    pub fn of_pod(pod: &PodSpec, port: &str) -> Option<Source> {
        let name = volume_name(port);
        let mut volumes = pod.volumes.iter().flatten();
        let volume = volumes.find(|volume| volume.name == name)?;
        if let Some(source) = &volume.secret {
            let secret = source.secret_name.clone()?;
            return Some(Source { secret, ca: None });
        }
        let mut sources = volume.projected.iter().flat_map(|all| all.sources.iter());
        let mut names = sources.next()?.iter().filter_map(|source| {
            let secret = source.secret.as_ref()?;
            Some(secret.name.clone())
        });
        Some(Source {
            secret: names.next()?,
            ca: names.next(),
        })
    }

    pub fn spec(&self, names: &Names, wanted: &PeerTls) -> PeerTls {
        let duration = wanted.duration.clone();
        if *self == Source::managed(names, Use::Peer) {
            return PeerTls {
                duration,
                ..PeerTls::default()
            };
        }
        PeerTls {
            mode: TlsMode::Secret,
            issuer_ref: None,
            secret_name: Some(self.secret.clone()),
            ca_secret_name: self.ca.clone(),
            duration,
        }
    }

    fn authority(&self) -> &str {
        self.ca.as_ref().unwrap_or(&self.secret)
    }
}

pub(in super::super) fn volume_name(port: &str) -> String {
    format!("tls-{port}")
}

impl Kubernetes {
    /// Returns the TLS spec that members can safely use now, and the reason if it differs from
    /// `wanted`. If they must keep their current peer Secret, it replaces the one in `secrets`.
    pub(in super::super) async fn tls_in_force(
        &self,
        names: &Names,
        wanted: &TlsSpec,
        secrets: &mut Result<Secrets, Error>,
        there: There<'_>,
        now_s: i64,
    ) -> (TlsSpec, Option<Problem>) {
        let Some((source, why)) = self.kept_source(names, wanted, there, now_s).await else {
            return (wanted.clone(), None);
        };
        let mut tls = wanted.clone();
        tls.peer = source.spec(names, &tls.peer);
        if let Ok(secrets) = secrets {
            secrets.provided.remove(&Use::Peer);
            if tls.peer.mode != TlsMode::OperatorManaged
                && let Ok(delivered) = self.read_delivered(source).await
            {
                secrets.provided.insert(Use::Peer, delivered);
            }
        }
        (tls, Some(why))
    }

    /// Returns the peer Secret that members must keep and the reason, or `None` if they can use the
    /// one that the spec names.
    async fn kept_source(
        &self,
        names: &Names,
        spec: &TlsSpec,
        (set, pods, nodes): There<'_>,
        now_s: i64,
    ) -> Option<(Source, Problem)> {
        let set = set?.as_ref();
        let pods = pods.known()?;
        let wanted = Source::wanted(names, spec, Use::Peer);
        let (count, template) = coming(set);
        let mut sources: BTreeMap<Slot, Source> = (0..count)
            .filter_map(|slot| Some((Slot(slot), template.clone()?)))
            .collect();
        let specs = pods
            .iter()
            .filter_map(|(slot, pod)| Some((*slot, pod.spec.as_ref()?)));
        sources.extend(specs.filter_map(|(slot, pod)| Some((slot, Source::of_pod(pod, "peer")?))));
        let have_it = sources.values().filter(|source| **source == wanted).count();
        // If most members use the wanted Secret, switch the rest, so a bad change can be reverted.
        if have_it * 2 > sources.len() {
            return None;
        }
        let mut others = sources.iter().filter(|(_, source)| **source != wanted);
        let (_, old) = others.clone().next()?;
        let why = match self.difference(names, spec, old, &wanted, now_s).await {
            Err(why) => why,
            // The pod template already has the new Secret, and a member restart must not undo that.
            Ok(_) if template.as_ref() == Some(&wanted) => return None,
            Ok(bundle) => {
                // A pod that is not running loads the latest files when it starts.
                let (slot, _) = others.find(|(slot, _)| match nodes.get(slot) {
                    None => false,
                    Some(Seen::Unknown(_)) => true,
                    Some(Seen::Known(node)) => {
                        let peer = node.certificates.get("peer");
                        peer.is_none_or(|peer| peer.bundle != bundle)
                    }
                })?;
                Problem::Awaited(format!(
                    "Members will switch to the peer certificates of Secret {} once all of them \
                     have loaded the latest {BUNDLE} of Secret {}, which takes a minute or two. \
                     {} has not loaded it yet.",
                    wanted.secret,
                    old.authority(),
                    names.pod(*slot)
                ))
            }
        };
        Some((old.clone(), why))
    }

    /// Returns the digest of the CA bundle that members on the `old` Secret must load before any
    /// member switches to `new`. The error explains why the two groups would reject each other.
    async fn difference(
        &self,
        names: &Names,
        spec: &TlsSpec,
        old: &Source,
        new: &Source,
        now_s: i64,
    ) -> Result<String, Problem> {
        let refused = format!(
            "Members keep the peer certificates of Secret {}: a member restarted with those of \
             Secret {} would be rejected by its peers",
            old.secret, new.secret
        );
        let managed = Source::managed(names, Use::Peer);
        if *old == managed || *new == managed {
            return Err(Problem::NotShared(format!(
                "{refused}. Set spec.tls.peer back. To change it anyway, stop all members: set \
                 spec.hibernate to true, and to false once the cluster is Hibernated."
            )));
        }
        let unread = |error| Problem::Awaited(format!("{error}."));
        let theirs = self.read_delivered(old.clone()).await.map_err(unread)?;
        let ours = self.read_delivered(new.clone()).await.map_err(unread)?;
        if let Some(problem) = check(&ours, Use::Peer, names, spec, now_s, Vec::new()).problem {
            return Err(problem);
        }
        let host = host(names, Use::Peer);
        if is_trusted(&theirs, &ours, &host, now_s) && is_trusted(&ours, &theirs, &host, now_s) {
            return Ok(theirs.authority().1.map(digest).unwrap_or_default());
        }
        Err(Problem::NotShared(format!(
            "{refused}, because different CAs signed them. Put both CA certificates into \
             {BUNDLE} of Secret {} and of Secret {}; the change then continues automatically. \
             Remove the old CA when TLSReady has the reason Ready.",
            old.authority(),
            new.authority()
        )))
    }
}

/// Returns the StatefulSet's replica count, and the peer Secret in its template.
fn coming(set: Option<&Value>) -> (u32, Option<Source>) {
    let set = set.and_then(|set| decode::<StatefulSet>(set).ok());
    let Some(set) = set.and_then(|set| set.spec) else {
        return (0, None);
    };
    let count = u32::try_from(set.replicas.unwrap_or(1)).unwrap_or(0);
    let pod = set.template.spec;
    (count, pod.and_then(|pod| Source::of_pod(&pod, "peer")))
}

/// Returns whether the CA bundle of `one` accepts the certificate of `other`, ignoring expiry.
fn is_trusted(one: &Delivered, other: &Delivered, host: &str, now_s: i64) -> bool {
    let trusted = one
        .authority()
        .1
        .and_then(|pem| files::certificates(BUNDLE, pem).ok());
    let trust = trusted.and_then(|trusted| Trust::new(BUNDLE, trusted).ok());
    let shown = entry(other.secret.as_ref(), LEAF);
    let chain = shown.and_then(|pem| files::certificates(LEAF, pem).ok());
    let (Some(trust), Some(chain)) = (trust, chain) else {
        return false;
    };
    let accepted = trust
        .accepts_server(&chain, host, now_s)
        .and_then(|()| trust.accepts_client(&chain, now_s));
    // Every member rejects an expired certificate anyway, so it must not block the switch.
    accepted.map_or_else(|failure| failure.reason == Reason::Expired, |()| true)
}
