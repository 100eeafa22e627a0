//! The operator: keeps every `KvCluster` quorate.
//!
//! One pass is `read → validate → observe → plan → apply → publish` (`reconcile`). Read in this
//! order: `crd` (what a user writes and sees), `desired` and `observed` (what the planner works
//! on), `record` (what must survive a crash), `plan` (decisions), `status` (what a user sees),
//! `reconcile` (the six calls), `platform` (effects). Must not know: the consensus core or the
//! node; members are seen only through the API.
//!
//! The crate exports only what `quorate` and the simulator use.

mod certificates;
mod crd;
mod desired;
mod ids;
mod manifest;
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
pub use crd::{
    ANNOTATION_RECOVER_QUORUM, ANNOTATION_REPLACE_MEMBER, ANNOTATION_RESTARTED_AT,
    ANNOTATION_TRANSFER_LEADER, ConditionStatus, KvClusterStatus, MemberStatus, crd_yaml,
};
pub use manifest::validated;
pub use platform::local;
pub use process::{LeaseName, Settings, run};
pub use settings::history_bytes;
