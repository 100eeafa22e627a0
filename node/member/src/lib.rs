//! One member of a cluster, and the [`Handle`] through which the server uses it.
//!
//! `core` decides, `driver` carries out its effects, and `lifecycle` turns a data directory into a
//! running member. [`transport`] and [`tls`] connect it to its peers. This crate does not serve
//! HTTP or gRPC.

pub mod auto_compaction;
pub mod config;
mod core;
mod driver;
pub mod format1;
mod handle;
pub mod ids;
mod lifecycle;
pub mod metrics;
pub mod peer;
mod reply;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod tls;
pub mod transport;
mod types;

pub use driver::history::HISTORY_DIR;
pub use handle::Handle;
pub use lifecycle::error::LifecycleError;
pub use lifecycle::genesis::{WAL_DIR, from_static_list};
pub use lifecycle::restore::adopt_history;
pub use lifecycle::running::Running;
pub use quorate_base::feature_level::FeatureLevel;
pub use quorate_kv::Member;
pub use types::{
    AdminError, Bootstrap, Join, MemberStatus, MembershipView, Phase, Recover, RequestError, Role,
    Versions,
};
