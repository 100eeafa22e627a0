//! Raft consensus as a pure state machine, with no clock, disk, network, randomness or logging.
//!
//! A [`Node`] is one member. Every event is a method call: a tick, a message, a proposal or a
//! completed write. The node adds the work that it needs done to an [`Output`], which a *driver*
//! carries out. The node holds no handles to the outside, so a test can replay it and a simulator
//! can run a thousand of them.
//!
//! ```text
//! tick, step, propose, read     ┌──────┐          ┌─ persist        write and sync
//! ─────────────────────────────▶│ Node │─ Output ─┼─ messages       send now
//!                  ┌───────────▶│      │          ├─ after_persist  send after the sync
//!                  │            └──────┘          └─ apply, reads   execute in order
//!     persisted, when a sync completes
//! ```
//!
//! # The protocol
//!
//! This crate implements Raft as described in Ongaro's thesis ("Consensus: Bridging Theory and
//! Practice", 2014), whose sections are cited throughout. Where the thesis leaves a choice, it
//! decides as follows:
//!
//! - **Elections** start with a pre-vote (§9.6), and a leader steps down when it does not hear from
//!   a quorum (§6.2). Both are always enabled. A voter that is in contact with a leader neither
//!   votes nor adopts a candidate's term, except during a transfer that the leader started.
//! - **Writes are asynchronous** (§10.2.1). A leader sends appends while its own disk is still
//!   writing. Its copy is one vote among the others, and counts once it is durable. Several writes
//!   can be in flight and complete in any order. A write counts when all earlier writes have
//!   completed.
//! - **A membership takes effect when it is appended** (§4.1), on every member, and is rolled back
//!   if its entry is truncated. A change of one voter is a simple change, and larger ones use joint
//!   consensus (§4.3). Changes run one at a time, and only after the leader has committed an entry
//!   of its own term.
//! - **An entry that removes a member's vote** is withheld from that member until it is committed.
//!   Similarly, a leader that is not an incoming voter lets another leader leave the joint
//!   membership. A member with such an entry can neither campaign nor vote for a log that lacks the
//!   entry, and the others might need its vote (`replicate.rs`, `change.rs`).
//! - **Reads** are confirmed by a heartbeat round that starts after them (§6.4), including reads on
//!   followers. There are no leader leases, so no guarantee depends on a clock.
//!
//! # The contract
//!
//! The documentation of the [`Output`] fields specifies the order in which they can be carried out.
//! A driver must follow that order, and the one condition of [`Node::trim`]. In short:
//!
//! - `messages` can be sent immediately.
//! - An element of `after_persist` can be sent when its write and all earlier writes are durable.
//! - `apply` and `reads` can be processed immediately, in order.
//!
//! Messages can be lost, duplicated, delayed and reordered. A write must not be lost after it is
//! reported with [`Node::persisted`], and the driver must stop if a write fails.
//!
//! A situation that is impossible while every member follows this contract causes a panic, which
//! shows the relevant values. A member that detects another member's data loss must not continue. A
//! driver whose peers may lie first checks each message with [`Node::impossible`].
//!
//! # Reading order
//!
//! 1. `types`, `membership`, `message` and `output` define the vocabulary.
//! 2. `node` has the entry points, and `roles` handles terms and role changes.
//! 3. `follower`, `candidate` (with `vote`) and `leader` implement the roles.
//! 4. `replicate` (with `progress`), `change`, `read` and `transfer` are parts of the leader.
//! 5. `repair` (with `salvage`) and `offer` move entries while there is no leader.
//! 6. `common`, `log`, `quorum` and `timer` support all roles.
//!
//! # Caveats
//!
//! - If the network is a chain in which each member reaches only its neighbors, the cluster may
//!   fail to elect a leader for a long time. Raft does not solve this, but it stays safe.
//! - A removed member that never learns of its removal keeps requesting pre-votes. They are
//!   rejected and change nothing.
//! - Member IDs must never be reused, and a disk must never be rolled back. This crate cannot
//!   detect either, so the disk's identity is checked before a message reaches it.
#![no_std]
#![forbid(unsafe_code)]
#![deny(clippy::wildcard_enum_match_arm)]
extern crate alloc;

#[macro_use]
pub mod marks;

mod candidate;
mod change;
mod common;
mod config;
mod doubt;
mod error;
mod follower;
mod leader;
mod log;
mod loss;
mod membership;
mod message;
mod node;
mod offer;
mod output;
mod progress;
pub mod quorum;
mod read;
mod repair;
mod replicate;
mod roles;
mod salvage;
mod timer;
mod transfer;
mod types;
mod view;
mod vote;

pub use config::{Config, Repair, Restored};
pub use error::{
    ChangeError, InstallOutcome, InvalidChange, ProposeError, ReadError, StartError, TransferError,
};
pub use membership::{Change, Membership};
pub use message::{AppendOutcome, Entry, Envelope, Message, Payload, SnapshotMeta};
pub use node::Node;
pub use output::{
    LoadWanted, Notice, Output, PeerStatus, Persist, ReadFloor, ReadOutcome, Refusal, RoleChange,
    RoleKind, SnapshotWanted, Status,
};
pub use repair::Missing;
pub use salvage::{Remnant, entries_between};
pub use types::{EntryId, HardState, LogIndex, MemberId, PersistId, ReadId, Term};
