//! etcd's API semantics, independent of the protocol: what a call does, who may make it, and what
//! it returns.
//!
//! gRPC, HTTP and applications that embed a node all make the same calls. Permissions, validation,
//! quota, admission, deadlines, metrics and the order of the checks are therefore implemented once,
//! here. Three types carry a request:
//!
//! ```text
//! Service        one per node: the member, its settings and its limits
//!   Client       one per connection: the caller, its credentials and its memory budget
//!     Call       one request of that caller, with its options
//! ```
//!
//! Calls use the plain values of `kv` and `member`, which the state machine and the core need
//! anyway. The server converts etcd's messages to these values, so a request has no third
//! representation.
//!
//! Reading order: `call`, `kv`, `response`, `watch`, `lease`, `election`, `cluster`, `maintenance`,
//! `history`, `backup`, `keyspace`, `inspect`, `health`, `verdict`, `admin`; then `errors`,
//! `gate`, `serving`, `overload`, `space`, `copies`, `write_window`, `logins`, `budget`.
//!
//! Must not know: messages, frames, HTTP, Raft, disks, or any clock other than `env::Clock`.

mod admin;
mod auth;
mod backup;
pub(crate) mod budget;
mod call;
mod cluster;
mod copies;
mod declared_auth;
mod defragment;
mod election;
pub mod errors;
mod gate;
mod health;
mod history;
mod inspect;
mod keyspace;
mod kv;
mod lease;
mod load;
mod logins;
mod maintenance;
mod metrics;
mod overload;
mod permissions;
mod quarantine;
mod range_stream;
mod reserve;
mod response;
mod samples;
mod serving;
mod snapshot;
mod space;
mod switch;
mod timers;
mod verdict;
mod watch;
mod write_window;

pub use admin::Changed;
pub use auth::Password;
pub use call::{ApiVersion, Call, Client, Config, Service, Terms};
pub use election::Claim;
pub use errors::{Code, Status};
pub use health::{Check, Probe};
pub use inspect::{ListedClaim, ListedLease, Rights};
pub(crate) use keyspace::Listed;
pub(crate) use load::LoadRow;
pub use maintenance::Standing;
pub(crate) use metrics::Open;
pub(crate) use overload::{Headroom, Pressure, Shares};
pub use range_stream::Pages;
pub use response::{List, Lists, Piece};
pub use space::Shortage;
pub use timers::SlowRequest;
pub use verdict::Verdict;
pub(crate) use verdict::name_of;
pub use watch::stream::WatchStream;
pub use watch::types::{SharedEvent, Watch, WatchPayload, WatchResponse};

pub use quorate_member::{
    AdminError, Bootstrap, Clients, Join, Member, MemberStatus, MembershipView, Phase, Quarantined,
    Recover, RequestError, Role, Serving,
};
