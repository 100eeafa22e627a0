//! The replicated state machine: a multi-version key-value store with etcd's semantics.
//!
//! It also holds leases, users, roles, keyspaces, alarms and member metadata.
//!
//! # Revisions
//!
//! Each command that changes keys creates one new revision. A put adds a version of the key, and a
//! delete adds a tombstone. Neither overwrites anything:
//!
//! ```text
//! revision   2      3      4      5
//! key a      "x"           "y"
//! key b             "z"           tombstone
//! ```
//!
//! A read at revision 3 sees `a = "x"` and `b = "z"`. A read at revision 5 sees only `a = "y"`.
//! Compacting at revision 4 discards `a = "x"`, which is not visible at revision 4 or later, and
//! rejects reads below revision 4 from then on.
//!
//! # Structure
//!
//! ```text
//! committed entries --> Store --+--> key index (memory): key -> versions -> locations
//!                               +--> journal (memory):   revision -> locations
//!                               +--> revision log (disk): location -> record
//! ```
//!
//! [`Store`] is the only writer. It applies commands in log order and publishes a revision once all
//! of its writes are in place. A [`Reader`] runs on any thread and ignores unpublished versions, so
//! it always sees a consistent state. Ranges use the key index, and watches use the journal. Both
//! are rebuilt from the revision log at startup. The [`Compactor`] removes obsolete versions in the
//! background.
//!
//! # Determinism
//!
//! The same commands in the same order produce the same state, responses and digest on every
//! member. This crate must not know about clocks, sockets, random sources or which member is the
//! leader. Timestamps and IDs are part of the command.
//!
//! Suggested reading order: `types`, `command`, `membership`, `validate`, `index`, `store`, `txn`,
//! `range`, `reader`, `weigh`, `unread`, `listing`, `provenance`, `history`, `browse`, `journal`,
//! `events`, `leases`, `auth`, `keyspace`, `access`.

mod access;
mod alarms;
pub mod auth;
mod authorities;
mod authors;
mod backup;
mod browse;
mod change;
mod changed;
pub mod command;
mod compactor;
pub mod copies;
mod counts;
mod digest;
pub mod error;
mod events;
mod export;
mod gate;
pub mod guarded;
mod hash;
mod history;
mod index;
mod interval_set;
mod journal;
pub mod keyspace;
mod leases;
mod listing;
pub mod membership;
pub mod memory;
mod provenance;
pub mod quota;
mod range;
mod reader;
mod rebuild;
mod scans;
mod state;
mod store;
pub mod switch;
mod txn;
pub mod types;
mod unread;
pub mod validate;
mod values;
mod walk;
mod weigh;

#[cfg(test)]
mod tests;

pub use access::{Access, Granted};
pub use alarms::{Alarm, AlarmKind};
pub use authorities::Authorities;
pub use backup::{Backup, Import, Imported, changed_at_ms, dated_at_ms, recovered_at_ms};
pub use browse::{Browse, CHILDREN_MAX, Child, Page};
pub use command::{Applied, Command, Compact, MemberOp, Op, OpKind, RequestId, Response};
pub use compactor::{Compactor, Progress, Pruned};
pub use digest::Digest;
pub use error::{Error, Fatal};
pub use events::{Cursor, Event, Write};
pub use export::{Export, Exported};
pub use gate::{Inadmissible, admit};
pub use hash::HashKv;
pub use history::{CHANGES_MAX, KeyChange};
pub use leases::{Lease, LeaseOp};
pub use listing::{Events, Pairs};
pub use membership::{ClusterInfo, Member, Members};
pub use provenance::{CLOCK_TOLERANCE_MS, Skipped, Uncertain};
pub use quorate_base::caller::{Caller, Identity};
pub use quorate_storage::archive::Archive;
pub use reader::Reader;
pub use rebuild::MEMBERS_ROW;
pub use scans::Scanned;
pub use store::{Examined, PendingLeap, Raise, Store};
pub use types::*;
pub use unread::{PLACEHOLDER, Unread};
pub use values::{candidates_in_wal, reads_values, supply_from_wal};
pub use weigh::{Reads, Weight};
