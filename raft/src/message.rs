//! The messages that Raft members exchange.
//!
//! Every meaning has its own variant or field. No field changes its meaning because another is
//! zero.

use crate::membership::Membership;
use crate::types::{EntryId, LogIndex, MemberId, ReadId, Term};
use alloc::sync::Arc;
use alloc::vec::Vec;

/// One entry of the replicated log (thesis §3.5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The term and index, which together identify the entry across all members.
    pub id: EntryId,
    /// The content that is applied once the entry is committed.
    pub payload: Payload,
}

/// The content of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The entry every leader appends at once after its election (opens commit and reads).
    Empty,
    /// A command for the state machine. Raft does not interpret the bytes.
    Command(Arc<[u8]>),
    /// A new membership, in force from the moment it is appended.
    Membership {
        /// The complete new membership, not a difference from the previous one.
        membership: Arc<Membership>,
        /// A command for the state machine that belongs to the change (names, addresses); may be
        /// empty, and is on the entry that leaves a joint membership.
        context: Arc<[u8]>,
    },
}

/// Where a snapshot stands: everything up to `last` is contained in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The term and index of the last entry that the snapshot includes.
    pub last: EntryId,
    /// The membership in force at `last` (not a newer one).
    pub membership: Membership,
    /// Index of the entry that brought `membership`; 0 for a bootstrap membership.
    pub membership_index: LogIndex,
}

/// A message with its addresses. `term` is the sender's, at the time of sending; for pre-vote
/// requests and granted answers it is the term that the campaign *would* have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The member that sent the message.
    pub from: MemberId,
    /// The intended recipient. Any other member ignores the message.
    pub to: MemberId,
    /// The term that the recipient compares with its own to detect stale state (thesis §3.3).
    pub term: Term,
    /// The request or response to deliver.
    pub message: Message,
}

/// All that members say to each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Would you vote for me? Changes nothing at the receiver (thesis §9.6).
    PreVote {
        /// The candidate's last entry.
        last: EntryId,
    },
    /// Answer to `PreVote`. A refusal carries the voter's own term in the envelope (A11).
    PreVoteResponse {
        /// Whether the sender would vote for the candidate. This does not bind the sender.
        granted: bool,
    },
    /// Vote for me in this term.
    Vote {
        /// The candidate's last log entry, used for the up-to-date check (thesis §3.6.1).
        last: EntryId,
        /// Set for a campaign started by leadership transfer: overrides stickiness (A17).
        transfer: bool,
    },
    /// The response to `Vote`. It is sent only after the voter's term and vote are durable.
    VoteResponse {
        /// Whether the sender voted for the candidate in this term.
        granted: bool,
    },
    /// Entries to append after `prev`; empty to probe or to announce a commit.
    Append {
        /// The entry before the first of `entries`.
        prev: EntryId,
        /// Consecutive entries that start immediately after `prev`.
        entries: Vec<Entry>,
        /// The leader's commit index, clamped to what this append proves.
        commit: LogIndex,
    },
    /// Answer to `Append`, and to an installed snapshot.
    AppendResponse {
        /// Whether the follower's log matches the leader's, and where replication should resume.
        outcome: AppendOutcome,
    },
    /// A response to `Append` from a follower whose disk is late. Neither the entries nor the term
    /// need to be durable, so it only steers what the leader sends next, and counts for no quorum.
    Received {
        /// The result for the log in the follower's memory.
        outcome: AppendOutcome,
    },
    /// Tells a follower that needs no entries what is committed (B14). Nobody answers: if it is
    /// lost, a heartbeat says the same.
    Committed {
        /// Committed, and all before it. The follower may not hold it yet.
        last: EntryId,
    },
    /// Keeps the leader in office; confirms reads.
    Heartbeat {
        /// `min(match, commit)`: never claims more than the follower is known to hold (B6).
        commit: LogIndex,
        /// Round number of this heartbeat, growing within a term; reads are confirmed by rounds
        /// that began after they were registered (E2).
        round: u64,
    },
    /// The response to `Heartbeat`, which counts toward check-quorum and read confirmation.
    HeartbeatResponse {
        /// The round it answers; 0 when it answers a heartbeat of an older term, and only teaches
        /// the newer one.
        round: u64,
    },
    /// A follower asks the leader for a read floor.
    ReadIndex {
        /// The follower's own name for the batch.
        read: ReadId,
    },
    /// Like `ReadIndex`, from a follower whose term is not durable. After a crash it could return
    /// to an older leader, so the other voters must confirm this one.
    UnsyncedReadIndex {
        /// The follower's ID for the batch.
        read: ReadId,
    },
    /// The leader's response to `ReadIndex` (thesis §6.4).
    ReadIndexResponse {
        /// The ID from the request, returned unchanged.
        read: ReadId,
        /// The floor, or `None` when the leader cannot confirm that it leads.
        floor: Option<LogIndex>,
    },
    /// Campaign at once: the leader hands over its office (thesis §3.10).
    TimeoutNow,
}

/// A follower's result for an append, which the leader uses to track replication progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The log agrees and is durable up to here.
    Matched {
        /// The highest index that is known to match the leader's log and is durable.
        last: LogIndex,
    },
    /// `prev` is not in the log.
    Conflict {
        /// Index of the `prev` that was refused: tells stale refusals apart (B4).
        refused: LogIndex,
        /// A position at or below which the logs may agree: skip back to it.
        hint: EntryId,
    },
    /// From a member under repair ([`crate::Repair`]), to appends and heartbeats alike: steers what
    /// it is sent next, and counts toward no quorum.
    Repairing {
        /// A position at or below which the logs may agree: go on behind it.
        hint: EntryId,
        /// What the member knows to be committed.
        commit: LogIndex,
        /// Its state machine is gone: entries are of no use to it before a snapshot.
        needs_snapshot: bool,
    },
}

impl Message {
    /// Whether only the leader of its term says this.
    pub(crate) const fn is_a_leaders(&self) -> bool {
        matches!(
            self,
            Self::Append { .. } | Self::Committed { .. } | Self::Heartbeat { .. }
        )
    }
}
