//! One member of a cluster, and the [`Handle`] through which the server uses it.
//!
//! The design separates decisions from I/O. `core` holds Raft, the state machine and all pending
//! requests, and runs on one thread at a time. `driver` passes it inputs and carries out the
//! effects that it returns.
//!
//! ```text
//!  server ──▶ Handle ──▶ inbox ◀── peer messages, completed syncs
//!                          │
//!                          ▼        inputs
//!                        driver ─────────────▶ core
//!                         │  │  ◀─────────────  (Raft, state machine)
//!                         │  │      effects
//!                         │  └──▶ transport ──▶ peers
//!                         └─────▶ disk thread ──▶ write-ahead log
//! ```
//!
//! A write enters through the handle and is proposed by the leader. It commits when a quorum has
//! synced it. The member that received the write responds after it has applied the entry. The
//! driver drains the whole inbox at a time, so concurrent writes share one append and one sync.
//!
//! `lifecycle` turns a data directory into a running member. [`transport`] and [`tls`] connect the
//! member to its peers. The member's clock, disk, network and threads come from
//! `quorate_base::env`, so the simulator runs this same code. This crate does not serve HTTP or
//! gRPC.

pub mod auto_compaction;
mod cluster_clock;
pub mod config;
mod core;
mod driver;
pub mod format1;
mod handle;
pub mod ids;
mod lifecycle;
mod limits;
pub mod metrics;
pub mod peer;
mod quarantine;
mod reply;
mod serving;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod tls;
pub mod transport;
mod types;

pub use cluster_clock::Reading;
pub use driver::background::BackgroundThread;
pub use driver::history::{HISTORY_DIR, RESTORE_DIR, remove_tree};
pub use handle::Handle;
pub use lifecycle::error::LifecycleError;
pub use lifecycle::genesis::{WAL_DIR, from_static_list};
pub use lifecycle::inspect::inspect;
pub use lifecycle::plan::{Evidence, Missing, Plan, Source};
pub use lifecycle::restore::adopt_history;
pub use lifecycle::running::Running;
pub use limits::Limits;
pub use quarantine::Quarantined;
pub use quorate_base::feature_level::FeatureLevel;
pub use quorate_kv::Member;
pub use serving::{Clients, Serving};
pub use types::{
    AdminError, Bootstrap, CatchUp, Damage, Handover, Join, MemberStatus, MembershipView, Origin,
    PeerView, Phase, Recover, RequestError, Resources, Role, Versions,
};
