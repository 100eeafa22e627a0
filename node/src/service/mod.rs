//! etcd's semantics without a wire: what a call means, who may make it, and what it is told.
//!
//! gRPC, plain HTTP and programs that embed a node make the same calls. So the order of the checks,
//! permission, validation, quota, admission, deadlines and counting are here, once, and every call
//! knows its caller. Calls speak the plain values of `kv` and `member`, which the state machine and
//! the core need anyway: etcd's messages are turned into them at the edge, and there is no third
//! shape of a request.
//!
//! Reading order: `call`, `kv`, `watch`, `lease`, `election`, `cluster`, `maintenance`,
//! `history`, `inspect`, `health`, `admin`; then `errors`, `overload`, `budget`.
//! Must not know: messages, frames, HTTP, Raft, disks, and no time but that of `env::Clock`.

mod admin;
mod auth;
pub(crate) mod budget;
mod call;
mod cluster;
mod declared_auth;
mod election;
pub mod errors;
mod health;
mod history;
mod inspect;
mod kv;
mod lease;
mod maintenance;
mod metrics;
mod overload;
mod permissions;
mod range_stream;
mod snapshot;
mod startup;
mod timers;
mod watch;

pub use admin::Changed;
pub use auth::Password;
pub(crate) use call::LONG_ANSWER_THREADS_MAX;
pub use call::{ApiVersion, Call, Client, Config, Service, Terms};
pub use election::Claim;
pub use errors::{Code, Status};
pub use health::{Check, Probe};
pub use inspect::{ListedClaim, ListedLease, Rights};
pub use maintenance::{Shortage, Standing};
pub use overload::INFLIGHT_REQUESTS_MAX;
pub use range_stream::Pages;
pub use timers::SlowRequest;
pub use watch::stream::WatchStream;
pub use watch::types::{SharedEvent, Watch, WatchPayload, WatchResponse};

pub use quorate_member::{
    AdminError, Bootstrap, Join, Member, MemberStatus, MembershipView, Phase, Recover,
    RequestError, Role,
};
