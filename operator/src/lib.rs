//! The operator, which reconciles each `KvCluster` with its spec while preserving the quorum.
//!
//! The operator works in passes (`reconcile`). Each pass reads the live state, applies at most one
//! step, and publishes the status:
//!
//! ```text
//! read ──> validate ──> Desired ──┐
//!   │                             ├──> plan ──> Step ──> apply ──> publish
//!   └────> observe ───> Observed ─┘   (pure)           (platform)   (status)
//! ```
//!
//! The planner is a pure function, and a platform performs all I/O. The same planner therefore
//! manages pods on Kubernetes and child processes for `quorate up`. Each step is safe to repeat,
//! and the intent of an operation is recorded before its first effect. After a crash, the next pass
//! observes what was done and continues from there.
//!
//! The code uses three platform-neutral terms. A *slot* is a pod ordinal. A *life* is one instance
//! of the pod or process in a slot. A *stamp* is the ownership annotation of a volume.
//!
//! Read the modules in this order: `crd` (the resource), `desired` and `observed` (the planner's
//! inputs), `record` (state that must survive a crash), `plan` (decisions), `status` (reporting),
//! `reconcile` (one pass) and `platform` (effects). `keyspace` makes the decisions about a
//! `KvKeyspace`. The crate exports only what `quorate` and the simulator use.
//!
//! Its long-running functions return boxed futures and are never inlined. The body of an `async fn`
//! is compiled in the crate that polls it, so the CLI would otherwise compile the operator again.
//!
//! Must not know: the consensus core or the node. Members are reached only through the API.

mod arguments;
mod certificates;
mod check;
pub mod condition;
mod crd;
mod desired;
mod fit;
mod ids;
mod keyspace;
mod manifest;
mod message;
mod observed;
mod plan;
mod platform;
mod process;
mod quantity;
mod reconcile;
mod record;
mod requests;
mod seen;
mod settings;
#[cfg(any(test, feature = "sim"))]
pub mod sim;
mod status;
#[cfg(test)]
mod tests;
mod validate;

pub use certificates::{Authority, ClusterNames, Holder, Issued, Use};
pub use check::{Checked, check, wildcard_warning};
pub use crd::{
    ANNOTATION_FORCE_PROMOTION, ANNOTATION_RECOVER_QUORUM, ANNOTATION_REPLACE_MEMBER,
    ANNOTATION_RESTARTED_AT, ANNOTATION_TRANSFER_LEADER, ConditionStatus, KvClusterStatus,
    KvKeyspaceStatus, MemberStatus, crd_yaml,
};
pub use manifest::validated;
pub use platform::local;
pub use process::{LeaseName, Settings, run};
pub use settings::history_bytes;

/// Moves a keyspace between clusters and changes its routes, with or without Kubernetes.
pub mod partitions {
    pub use crate::keyspace::moving::{EXACT_LEVEL, Order, Outcome, is_complete, move_id};
    pub use crate::keyspace::routing::route_change;
    pub use crate::platform::mover::{Mover, Side};
}
