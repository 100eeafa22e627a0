//! Certificates on Kubernetes: their Secrets, and the operator's own credentials.
//!
//! | Secret | Content | Read by |
//! |---|---|---|
//! | `<name>-peer-ca`, `<name>-client-ca` | the CA with its key, the next CA, the phase | the operator |
//! | `<name>-peer-tls`, `<name>-client-tls` | bundle, leaf and key | members, as files |
//! | `<name>-client-credentials` | the same for applications | applications |
//! | that of `authoritySecretName` | the client CA of a pool (`pool.rs`) | the operator |
//! | those of `spec.clientSecrets` | copies of it (`copies.rs`) | hosted control planes |
//!
//! `source.rs` chooses the Secret for each port, `store.rs` reads and parses Secrets, and
//! `provided.rs` validates user-provided ones. `view.rs` converts both kinds for the planner,
//! `effect.rs` applies one step, and `credentials.rs` authenticates the operator to the admin
//! service. `crate::certificates` decides when certificates change.
//!
//! The admin port always uses operator-managed certificates, so a user-provided peer certificate
//! grants no access to it.

mod copies;
mod credentials;
mod effect;
mod pool;
mod provided;
mod source;
mod store;
mod tenant;
mod view;

pub(super) use credentials::AdminCredentials;
pub(super) use source::{Source, volume_name};
pub(super) use store::Secrets;
pub(super) use tenant::TenantCredentials;
pub(super) use view::{Around, dns_names, holder, view};

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::certificates::{ClusterNames, Holder, Use};
use crate::crd::{KvCluster, TlsMode, TlsSpec};
use crate::record::Record;

use super::names::Names;

pub(super) use crate::arguments::tls::{BUNDLE, KEY, LEAF};

/// The domain of nearly every Kubernetes cluster, which clients can always use.
const USUAL_DOMAIN: &str = "cluster.local";

pub(super) fn mode(spec: &TlsSpec, of: Use) -> TlsMode {
    match of {
        Use::Peer => spec.peer.mode,
        Use::Client => spec.client.mode,
    }
}

pub(super) fn authority_name(names: &Names, of: Use) -> String {
    format!("{}-{}-ca", names.cluster, of.label())
}

pub(super) fn leaf_name(names: &Names, of: Use) -> String {
    format!("{}-{}-tls", names.cluster, of.label())
}

pub(super) fn credentials_name(names: &Names) -> String {
    format!("{}-client-credentials", names.cluster)
}

pub(super) fn cluster_names(names: &Names) -> ClusterNames {
    ClusterNames {
        cluster: names.cluster.clone(),
        namespace: names.namespace.clone(),
        domain: names.domain.clone(),
        peer_service: names.peers(),
        client_services: vec![names.client()],
    }
}

/// Returns the DNS names and IP addresses in the certificate of a holder.
pub(super) fn certified_names(names: &Names, spec: &TlsSpec, holder: Holder) -> Vec<String> {
    let mut domains = names.certified_domains.clone();
    if holder == Holder::ClientPort {
        domains.insert(USUAL_DOMAIN.to_owned());
    }

    let mut all = Vec::new();
    for domain in [None].into_iter().chain(domains.iter().map(Some)) {
        let in_domain = ClusterNames {
            domain: domain.cloned(),
            ..cluster_names(names)
        };
        all.extend(in_domain.alternatives(holder));
    }

    if holder == Holder::ClientPort {
        let canonical = |name: &String| match name.parse::<IpAddr>() {
            Ok(address) => address.to_string(),
            Err(_) => name.clone(),
        };
        all.push(names.client());
        all.extend(spec.client.extra_names.iter().map(canonical));
        all.extend(pool::service_wildcards(names, spec, &domains));
    }

    let mut seen = BTreeSet::new();
    all.retain(|name| seen.insert(name.clone()));
    all
}

/// Returns whether the peer and admin ports use TLS. The spec cannot change this once the cluster
/// exists, so the result then comes from the status.
pub(super) fn peers_are_secure(object: &KvCluster, record: &Record) -> bool {
    if record.is_bootstrapped() {
        let status = object.status.as_ref();
        let seen = status.and_then(|status| status.certificates.as_ref());
        return seen.is_some_and(|seen| seen.peer.is_some());
    }
    object.spec.tls.peer.mode != TlsMode::Disabled
}
