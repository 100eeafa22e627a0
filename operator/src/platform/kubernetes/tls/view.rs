//! Converts the content of the Secrets and the members' reports for the planner. Pure.
//!
//! Assumes that both come from the same pass.
//!
//! Must not know: clients.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Pod;
use quorate_api::tls::{Certificate, files, provider};

use super::source::Source;
use super::store::{GRACE, Managed, REPLACED, SINCE, Secrets, TOKEN, annotation, digest, entry};
use super::{BUNDLE, KEY, LEAF, certified_names, credentials_name, provided};
use crate::certificates::{
    Asked, Authority, AuthorityFacts, Facts, Holder, LeafFacts, MemberFacts, Problem, Request, Use,
    UseView,
};
use crate::crd::{ClientAuth, Plaintext, TlsMode, TlsSpec};
use crate::ids::Slot;
use crate::observed::{NodeView, PortCertificate, Seen};
use crate::platform::kubernetes::names::Names;

/// The default time that applications get in each phase of a client CA rotation, in seconds.
pub(super) const CLIENT_GRACE_S: i64 = 86_400;

pub(in super::super) struct Around<'a> {
    pub names: &'a Names,
    /// The TLS spec that members can safely use now.
    pub spec: &'a TlsSpec,
    /// Why `spec` differs from the desired TLS spec, if it does.
    pub kept: Option<&'a Problem>,
    pub asked: Option<&'a Asked>,
    /// The ordinals that have a pod or a last known member.
    pub slots: BTreeSet<Slot>,
    pub nodes: &'a BTreeMap<Slot, Seen<NodeView>>,
    pub pods: &'a BTreeMap<Slot, Pod>,
    pub now_s: i64,
}

/// Returns the planner's view of the peer and client certificates, where TLS is enabled.
pub(in super::super) fn view(secrets: &Secrets, around: &Around) -> BTreeMap<Use, UseView> {
    let mut uses: BTreeMap<Use, UseView> = BTreeMap::new();
    for (of, kept) in &secrets.managed {
        // The peer port uses the operator's certificates only if no others are provided.
        let ports: &[&str] = match of {
            Use::Peer if around.spec.peer.mode == TlsMode::OperatorManaged => &["peer", "admin"],
            Use::Peer => &["admin"],
            Use::Client => &["client"],
        };
        let facts = facts(kept, *of, ports, around);
        let seen = uses.entry(*of).or_default();
        seen.replaced = replaced(kept, *of, around);
        seen.managed = Some(facts);
    }
    for (of, delivered) in &secrets.provided {
        let members = reports(&[of.label()], *of, "", around);
        let names = around.names;
        let spec = around.spec;
        let provided = provided::check(delivered, *of, names, spec, around.now_s, members);
        uses.entry(*of).or_default().provided = Some(provided);
    }
    let silent = around.nodes.iter().find_map(|(slot, node)| match node {
        Seen::Known(_) => None,
        Seen::Unknown(why) => Some(format!("{}: {why}", around.names.pod(*slot))),
    });
    for (of, seen) in &mut uses {
        let port = of.label();
        let in_the_clear = |slot: &&Slot| match around.nodes.get(slot).and_then(Seen::known) {
            Some(node) => !node.certificates.contains_key(port),
            // The node did not respond, so check whether its pod mounts certificates.
            None => {
                let pod = around.pods.get(slot).and_then(|pod| pod.spec.as_ref());
                pod.is_some_and(|pod| Source::of_pod(pod, port).is_none())
            }
        };
        let slots = around.slots.iter().filter(in_the_clear);
        seen.in_the_clear = slots.map(|slot| around.names.pod(*slot)).collect();
        let source = Source::wanted(around.names, around.spec, *of);
        let pods = around.pods.iter().filter(|(_, pod)| {
            let source_now = pod.spec.as_ref().and_then(|pod| Source::of_pod(pod, port));
            source_now.is_some_and(|now| now != source)
        });
        seen.elsewhere = pods.map(|(slot, _)| around.names.pod(*slot)).collect();
        seen.kept = around.kept.filter(|_| *of == Use::Peer).cloned();
        seen.answered = around.nodes.values().filter_map(Seen::known).count();
        seen.silent = silent.clone();
        seen.plaintext = *of == Use::Client && around.spec.client.plaintext == Plaintext::Allowed;
    }
    uses
}

fn facts(kept: &Managed, of: Use, ports: &[&str], around: &Around) -> Facts {
    let secret = kept.leaf_secret.as_ref();
    let told = |authority: &Authority| AuthorityFacts {
        subject: authority.facts.subject.clone(),
        not_before_s: authority.facts.not_before_s,
        not_after_s: authority.facts.not_after_s,
    };
    let hash = |authority: &Option<Authority>| {
        let hash = authority.as_ref().map(|it| it.bundle_hash.clone());
        hash.unwrap_or_default()
    };
    let mut bundle = entry(secret, BUNDLE).map(digest).unwrap_or_default();
    let mut leaf = leaf(kept, holder(of), around);
    if of == Use::Client {
        // If the applications' and the members' CA bundles differ, report none to rewrite both.
        let credentials = kept.credentials_secret.as_ref();
        if entry(credentials, BUNDLE).map(digest).unwrap_or_default() != bundle {
            bundle = String::new();
        }
        let theirs = parse(credentials);
        leaf = leaf.map(|leaf| LeafFacts {
            names_fit: leaf.names_fit
                && theirs
                    .as_ref()
                    .is_some_and(|theirs| theirs.issuer == leaf.issuer),
            ..leaf
        });
    }
    Facts {
        now_s: around.now_s,
        phase: kept.phase,
        current: kept.current.as_ref().map(told),
        next: kept.next.as_ref().map(told),
        hashes: [
            hash(&kept.current),
            digest(kept.bundle(true, true).as_bytes()),
            hash(&kept.next),
        ],
        leaf,
        members: reports(ports, of, &bundle, around),
        bundle,
        request: request(kept, around.asked),
        held_until_s: number(kept, SINCE)
            .unwrap_or(0)
            .saturating_add(grace_s(kept, of)),
        held_for: kept.held_for.clone(),
    }
}

fn number(kept: &Managed, key: &str) -> Option<i64> {
    annotation(kept.authority_secret.as_ref(), key)?
        .parse()
        .ok()
}

pub(super) fn grace_s(kept: &Managed, of: Use) -> i64 {
    match of {
        Use::Peer => 0,
        Use::Client => number(kept, GRACE).unwrap_or(CLIENT_GRACE_S),
    }
}

/// Returns the pending rotation. A cluster also rotates if its CA differs from the shared CA.
fn request(kept: &Managed, asked: Option<&Asked>) -> Option<Request> {
    let shared = kept.shared.as_ref();
    if shared.is_some_and(|it| !it.holds(kept.current.as_ref())) {
        return Some(Request::Authority);
    }
    let leaf = kept.leaf_secret.as_ref();
    let authority = kept.authority_secret.as_ref();
    asked?.pending(annotation(leaf, TOKEN), annotation(authority, TOKEN))
}

/// Returns a warning, for a limited time, that the client CA was lost and replaced. Applications
/// that still use certificates from the old CA are rejected.
fn replaced(kept: &Managed, of: Use, around: &Around) -> Option<String> {
    let since_s = number(kept, REPLACED)?;
    let is_told = of == Use::Client && around.now_s < since_s.saturating_add(CLIENT_GRACE_S);
    is_told.then(|| {
        format!(
            "A new client CA was generated at {}, because the previous one was missing. \
             Applications that still use certificates from the old CA are rejected. Give them \
             the certificates in Secret {}.",
            quorate_api::tls::certificate::utc(since_s),
            credentials_name(around.names)
        )
    })
}

/// Returns which leaf certificate members present: that of the peer port or the client port.
pub(in super::super) const fn holder(of: Use) -> Holder {
    match of {
        Use::Peer => Holder::Member,
        Use::Client => Holder::ClientPort,
    }
}

/// Describes the members' leaf certificate. Returns `None` if it is unreadable or lacks its key.
fn leaf(kept: &Managed, holder: Holder, around: &Around) -> Option<LeafFacts> {
    let leaf = parse(kept.leaf_secret.as_ref())?;
    let named = |name: &String| {
        let address = name.parse().is_ok_and(|ip| leaf.ip_addresses.contains(&ip));
        address || leaf.dns_names.contains(name)
    };
    let wanted = certified_names(around.names, around.spec, holder);
    // A name that is removed from the spec must leave the certificate too.
    let has_no_others = leaf.dns_names.len() + leaf.ip_addresses.len() == wanted.len();
    Some(LeafFacts {
        names_fit: has_no_others && wanted.iter().all(named),
        serial: leaf.serial,
        issuer: leaf.issuer,
        not_before_s: leaf.not_before_s,
        not_after_s: leaf.not_after_s,
    })
}

/// Returns the DNS names in one of the members' certificates. The operator's own peer certificate
/// comes first, because it has no names from the user.
pub(in super::super) fn dns_names(secrets: &Secrets) -> Vec<String> {
    let managed = secrets.managed.values().map(|it| it.leaf_secret.as_ref());
    let provided = secrets.provided.values().map(|it| it.secret.as_ref());
    let leaf = managed.chain(provided).find_map(parse);
    leaf.map(|leaf| leaf.dns_names).unwrap_or_default()
}

/// Parses the leaf certificate of a Secret. Returns `None` unless the private key matches it.
pub(super) fn parse(secret: Option<&k8s_openapi::api::core::v1::Secret>) -> Option<Certificate> {
    let chain = files::certificates(LEAF, entry(secret, LEAF)?).ok()?;
    let key = files::private_key(KEY, entry(secret, KEY)?).ok()?;
    let leaf = Certificate::parse(chain.first()?).ok()?;
    files::pair(&provider(), (LEAF, chain), (KEY, key)).ok()?;
    Some(leaf)
}

/// Returns the certificates that members report for these ports. A port without client
/// authentication reports no CA bundle, so `bundle` is assumed for it.
fn reports(ports: &[&str], of: Use, bundle: &str, around: &Around) -> Vec<MemberFacts> {
    let blind = of == Use::Client && around.spec.client.client_auth == ClientAuth::None;
    let report = |slot: &Slot| {
        let node = around.nodes.get(slot)?.known()?;
        let seen: Vec<&PortCertificate> = ports
            .iter()
            .filter_map(|port| node.certificates.get(*port))
            .collect();
        // A serial or digest counts only if all these ports use TLS and report the same value.
        let one = |of: fn(&PortCertificate) -> &String| {
            let first = seen.first().map(|port| of(port).clone());
            let first = first.unwrap_or_default();
            let same = seen.len() == ports.len() && seen.iter().all(|port| *of(port) == first);
            if same { first } else { String::new() }
        };
        let trusts = if blind {
            bundle.to_owned()
        } else {
            one(|port| &port.bundle)
        };
        Some((one(|port| &port.serial), trusts))
    };
    let members = around.slots.iter().map(|slot| MemberFacts {
        name: around.names.pod(*slot),
        report: report(slot),
    });
    members.collect()
}
