//! The replicated state machine: keys by revision, transactions, compaction, membership data.
//!
//! Deterministic: the same commands in the same order give the same state, answers and digest on
//! every member. Must not know: clocks, sockets, random sources, who leads. Time and IDs arrive
//! inside the command.
//!
//! Reading order: `types`, `command`, `membership`, `validate`, `index`, `store`, `txn`, `range`,
//! `reader`, `weigh`, `provenance`, `history`, `browse`, `journal`, `events`, `leases`, `auth`,
//! `access`.

mod access;
mod alarms;
pub mod auth;
mod backup;
mod browse;
mod change;
pub mod command;
mod compactor;
mod counts;
mod digest;
pub mod error;
mod events;
mod gate;
mod hash;
mod history;
mod index;
mod interval_set;
mod journal;
mod leases;
pub mod membership;
mod provenance;
pub mod quota;
mod range;
mod reader;
mod rebuild;
mod scans;
mod state;
mod store;
mod txn;
pub mod types;
pub mod validate;
mod walk;
mod weigh;

#[cfg(test)]
mod tests;

pub use access::{Access, Granted};
pub use alarms::{Alarm, AlarmKind};
pub use backup::{Import, Imported};
pub use browse::{Browse, CHILDREN_MAX, Child, Page};
pub use command::{Applied, Command, Compact, MemberOp, Op, OpKind, RequestId, Response};
pub use compactor::{Compactor, Progress, Pruned};
pub use error::{Error, Fatal};
pub use events::{Cursor, Event, Write};
pub use gate::{Inadmissible, admit};
pub use hash::HashKv;
pub use history::{CHANGES_MAX, KeyChange};
pub use leases::{Lease, LeaseOp};
pub use membership::{ClusterInfo, Member, Members};
pub use quorate_base::caller::{Caller, Identity};
pub use quorate_storage::archive::Archive;
pub use reader::Reader;
pub use rebuild::MEMBERS_ROW;
pub use store::Store;
pub use types::*;
pub use weigh::{Reads, Weight};
