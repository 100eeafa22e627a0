//! The Kubernetes platform, which runs a cluster as one StatefulSet with supporting objects.
//!
//! | Planner term | On Kubernetes |
//! |---|---|
//! | object | the `KvCluster`, read live at the start of every pass |
//! | slot | pod `<name>-<slot>` of the StatefulSet `<name>`, `lives.rs` |
//! | volume | PVC `data-<name>-<slot>` with a stamp in its annotations, `claims.rs`, `volumes.rs` |
//! | intent, latches, status | the status of the `KvCluster`, compare-and-set, `record.rs` |
//! | supporting objects | `objects/`, one file per kind, compared by `drift.rs` |
//! | certificates | Secrets, `tls/`, with the DNS domains of `domains.rs` |
//! | backup verification | the CronJob `<name>-verify`, `verification.rs` |
//! | keyspaces | `KvKeyspace` resources, which have passes of their own, `keyspace/` |
//! | time | the API server's clock, `clock.rs` |
//! | member calls | the admin service on the pod's address, `platform/members.rs` |
//!
//! `platform.rs` combines these parts, `observe.rs` reads, `compare.rs` finds the objects that
//! differ, and `apply.rs` applies one step. Caches and watches only trigger passes. Every decision
//! is based on live reads (H49, H50), every delete carries a UID, and every update carries a
//! resourceVersion.
//!
//! Must not know: the planner's rules, the queue, leader election.

mod access;
mod apply;
mod auth;
mod claim_metadata;
mod claims;
mod clock;
mod compare;
mod containers;
mod crashes;
mod domains;
mod drift;
pub mod events;
pub mod keyspace;
mod lives;
mod missing;
mod names;
mod nodes;
pub mod objects;
mod observe;
mod platform;
mod pods;
mod record;
mod restore;
mod slots;
mod template;
mod tls;
mod unused;
mod verification;
mod volumes;
mod zones;

pub use access::connect;
pub use clock::Clock;
pub use names::*;
pub use platform::*;

use super::members;

/// Decodes a large Kubernetes type through text, as the API client does. `from_value` would compile
/// the deserializers of all its nested types a second time.
fn decode<T: serde::de::DeserializeOwned>(value: &serde_json::Value) -> serde_json::Result<T> {
    serde_json::from_str(&value.to_string())
}

pub use objects::keyspace::LABEL_KEYSPACE;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The state has changed since the step was planned. The next pass reads it again.
    #[error("{0}")]
    Conflict(String),
    /// A member or the API server rejected the request, and nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// A member is not ready for the request, and nothing was changed. The step is retried.
    #[error("{0}")]
    NotYet(String),
    /// There was no response, so the outcome is unknown.
    #[error("{0}")]
    Unanswered(String),
    /// The operator lacks an RBAC permission.
    #[error("{0}. Grant the operator the RBAC permissions that the chart defines")]
    Forbidden(String),
    /// The object cannot be read as a `KvCluster`, or its records cannot be understood.
    #[error("{0}")]
    Unreadable(String),
}

impl Error {
    /// Returns the kind of failure as a metric label from a fixed set.
    pub fn category(&self) -> &'static str {
        match self {
            Error::Conflict(_) => "conflict",
            Error::Refused(_) => "refused",
            Error::NotYet(_) => "not-yet",
            Error::Unanswered(_) => "unanswered",
            Error::Forbidden(_) => "forbidden",
            Error::Unreadable(_) => "unreadable",
        }
    }
}

impl From<members::Error> for Error {
    fn from(error: members::Error) -> Error {
        match error {
            members::Error::Conflict(text) => Error::Conflict(text),
            members::Error::Refused(text) => Error::Refused(text),
            members::Error::NotYet(text) => Error::NotYet(text),
            members::Error::Unanswered(text) => Error::Unanswered(text),
        }
    }
}
