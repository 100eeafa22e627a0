//! Certificates on Kubernetes: the Secrets that hold them, and the operator's own connection.
//!
//! | Secret | Holds | Who reads it |
//! |---|---|---|
//! | `<name>-peer-ca`, `<name>-client-ca` | the authority with its key, the next one, the phase | the operator |
//! | `<name>-peer-tls`, `<name>-client-tls` | bundle, leaf and key | members, as files |
//! | `<name>-client-credentials` | the same for applications | applications |
//! | those of `spec.clientSecrets` | copies of it (`copies.rs`) | hosted control planes |
//!
//! `source.rs` says which of them a port takes its files from, `store.rs` reads and understands
//! them, `provided.rs` checks those that somebody else keeps, `view.rs` puts both into the
//! planner's words, `effect.rs` carries out one step, `credentials.rs` is the operator as a caller
//! of the admin service. When what changes is decided in `crate::certificates`. The admin port
//! always has certificates that the operator keeps: a leaf that somebody else provides for peers
//! opens it to nobody.

mod copies;
mod credentials;
mod effect;
mod provided;
mod source;
mod store;
mod view;

pub(super) use credentials::AdminCredentials;
pub(super) use source::{Source, volume_name};
pub(super) use store::Secrets;
pub(super) use view::{Around, view};

use crate::certificates::{ClusterNames, Use};
use crate::crd::{KvCluster, TlsMode, TlsSpec};
use crate::record::Record;

use super::names::Names;

/// Key of a Secret: certificates to trust.
pub(super) const BUNDLE: &str = "ca.crt";
/// Key of a Secret: the leaf, with what lies between it and its authority.
pub(super) const LEAF: &str = "tls.crt";
/// Key of a Secret: the private key of the leaf.
pub(super) const KEY: &str = "tls.key";

/// Where certificates of one use come from.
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

/// Whether members encrypt what they say to each other and to us. Once the cluster exists, its spec
/// cannot change that: then the status has the answer.
pub(super) fn peers_are_secure(object: &KvCluster, record: &Record) -> bool {
    if record.is_bootstrapped() {
        let status = object.status.as_ref();
        let seen = status.and_then(|status| status.certificates.as_ref());
        return seen.is_some_and(|seen| seen.peer.is_some());
    }
    object.spec.tls.peer.mode != TlsMode::Disabled
}
