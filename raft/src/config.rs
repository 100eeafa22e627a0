//! The inputs for starting a [`crate::Node`]: its limits, and the state restored from disk.
//!
//! The driver must have verified the checksums and identity of the data. Raft does not know where
//! the data was stored.

use crate::message::{Entry, SnapshotMeta};
use crate::salvage::Remnant;
use crate::types::{EntryId, HardState, LogIndex, MemberId};
use alloc::vec::Vec;

/// The identity and limits of one member. They are fixed for the lifetime of a [`crate::Node`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// This member's ID. It need not be in the membership: it may be joining or already removed.
    pub id: MemberId,
    /// The minimum election timeout, in ticks. The actual timeout is a pure function of (seed, id,
    /// term, attempt) in `election_ticks..2 * election_ticks`.
    pub election_ticks: u32,
    /// The number of ticks between heartbeats. Must be less than `election_ticks`.
    pub heartbeat_ticks: u32,
    /// The seed of the election jitter, which is the only source of randomness.
    pub seed: u64,
    /// Maximum payload bytes in one append. A larger entry is still sent, in a separate append.
    pub append_bytes_max: usize,
    /// Maximum number of unacknowledged appends that a leader sends to one peer. Must not be 0.
    pub inflight_appends_max: usize,
    /// Unacknowledged payload bytes per peer at which a leader pauses replication to that peer.
    /// One append is always allowed, whatever its size.
    pub inflight_bytes_max: usize,
    /// Maximum uncommitted payload bytes on a leader. Further proposals are rejected (B16).
    pub uncommitted_bytes_max: usize,
    /// Maximum number of reads that wait for their read index. Further reads are rejected.
    pub pending_reads_max: usize,
    /// Maximum number of committed entries that a learner can lack when it is promoted to voter.
    pub promote_lag_max: u64,
}

/// The persistent state that a member loads from disk at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// The last term and vote that were made durable.
    pub hard_state: HardState,
    /// The latest snapshot, or the base of the log. In a new cluster, `last` is 0/0 and the
    /// membership is the initial one. A joining member uses the default, with an empty membership.
    /// It cannot make a snapshot until it has applied a membership entry. To avoid that wait, start
    /// a new cluster with the default too, and put the initial membership in entry 1/1.
    pub snapshot: SnapshotMeta,
    /// The consecutive entries after `snapshot.last`. They may start below `applied`.
    pub entries: Vec<Entry>,
    /// The commit index found on disk. It is only a hint, and is clamped to the log (W10).
    pub commit: LogIndex,
    /// The index of the last entry applied to the state machine. Under repair, the log must be
    /// known to be correct up to it. If the state machine is lost, it is `snapshot.last.index`.
    pub applied: LogIndex,
    /// Set if this member has lost data that it may have acknowledged.
    pub repair: Option<Repair>,
}

/// What is left of a member that has lost data. Until [`crate::Node::repaired`] is called, the
/// member does not campaign, and its responses count toward no commit or read.
///
/// If it knows where its log ended, it votes as it would have without the damage. Its repair is
/// complete when [`crate::Node::is_restored`] says so.
///
/// Otherwise it does not vote. A leader elected without its vote has every committed entry, because
/// that majority shares another member with the majority that committed it. The repair is then
/// complete when the log durably matches a leader's, up to an entry that this leader appended after
/// the member started. The driver must find such an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Repair {
    /// Whether the state machine was lost, so that a snapshot must be installed first.
    pub state_is_lost: bool,
    /// The last entry of the log before the damage, if it is known.
    pub end: Option<EntryId>,
    /// What the disk still has of any entries.
    pub remnants: Vec<Remnant>,
}
