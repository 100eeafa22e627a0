//! The messages that Raft members exchange.
//!
//! Every meaning has its own variant or field. No field changes its meaning because another is
//! zero.

use crate::membership::Membership;
use crate::salvage::Remnant;
use crate::types::{EntryId, LogIndex, MemberId, ReadId, Term};
use alloc::sync::Arc;
use alloc::vec::Vec;

/// One entry of the replicated log (thesis §3.5).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The term and index, which together identify the entry across all members.
    pub id: EntryId,
    /// The content that is applied once the entry is committed.
    pub payload: Payload,
}

/// The content of a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Payload {
    /// The entry that a leader appends right after its election, to enable commits and reads.
    Empty,
    /// A command for the state machine. Raft does not interpret the bytes.
    Command(Arc<[u8]>),
    /// A new membership, which takes effect as soon as it is appended.
    Membership {
        /// The complete new membership, not a difference from the previous one.
        membership: Arc<Membership>,
        /// A state machine command that belongs to the change (names, addresses). It may be empty.
        /// In a joint change, the entry that leaves the joint membership carries it.
        context: Arc<[u8]>,
    },
}

/// The log position and membership of a snapshot, which contains all entries up to `last`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SnapshotMeta {
    /// The term and index of the last entry that the snapshot includes.
    pub last: EntryId,
    /// The membership in effect at `last`, never a later one.
    pub membership: Membership,
    /// The index of the entry that introduced `membership`, or 0 for a bootstrap membership.
    pub membership_index: LogIndex,
}

/// A message with its sender and recipient. `term` is the sender's term at the time of sending. In
/// pre-vote requests and grants, it is the term that the campaign *would* have.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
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

/// A request or response between Raft members.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    /// Asks whether the recipient would vote for the sender. Changes no state (thesis §9.6).
    PreVote {
        /// The candidate's last entry.
        last: EntryId,
    },
    /// The response to `PreVote`. A rejection carries the voter's own term in the envelope (A11).
    PreVoteResponse {
        /// Whether the sender would vote for the candidate. This does not bind the sender.
        granted: bool,
    },
    /// Requests the recipient's vote in the envelope's term.
    Vote {
        /// The candidate's last log entry, used for the up-to-date check (thesis §3.6.1).
        last: EntryId,
        /// Set in a leadership transfer, so that voters in contact with a leader still vote (A17).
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
        /// The leader's commit index, capped at the last index that this append covers.
        commit: LogIndex,
    },
    /// Answer to `Append`, and to an installed snapshot.
    AppendResponse {
        /// Whether the follower's log matches the leader's, and where replication should resume.
        outcome: AppendOutcome,
    },
    /// An early response to `Append` from a follower with a slow disk. The entries and term may not
    /// be durable, so it only steers what the leader sends next, and counts toward no quorum.
    Received {
        /// The result of the append on the follower's in-memory log, which may not be durable.
        outcome: AppendOutcome,
    },
    /// Announces the commit index to a follower that needs no entries (B14). It has no response. If
    /// it is lost, a later heartbeat carries the commit index.
    Committed {
        /// The last committed entry. The follower may not have it yet.
        last: EntryId,
    },
    /// Maintains the sender's leadership and confirms reads.
    Heartbeat {
        /// The leader's commit index, capped at the last index that the follower acknowledged (B6).
        commit: LogIndex,
        /// The number of this heartbeat round, which increases within a term. A read is confirmed
        /// by a round that started after the read was registered (E2).
        round: u64,
    },
    /// Names the last entry that the leader counts as durable on the recipient, which can then
    /// notice that it has lost that entry. It has no response.
    Counted {
        /// The last entry that the recipient has acknowledged in this term.
        last: EntryId,
    },
    /// The response to `Heartbeat`, which counts toward check-quorum and read confirmation.
    HeartbeatResponse {
        /// The heartbeat's round. It is 0 in response to a heartbeat of an older term, where the
        /// response only reports the newer term, and from a voter that is under repair.
        round: u64,
    },
    /// A follower asks the leader for the index that it must apply before serving a read.
    ReadIndex {
        /// The follower's ID for the batch of reads.
        read: ReadId,
    },
    /// Like `ReadIndex`, from a follower whose term is not durable yet. A crash could revert its
    /// term, so the request does not count as its confirmation of the leader.
    UnsyncedReadIndex {
        /// The follower's ID for the batch.
        read: ReadId,
    },
    /// The leader's response to `ReadIndex` (thesis §6.4).
    ReadIndexResponse {
        /// The ID from the request, returned unchanged.
        read: ReadId,
        /// The read index, or `None` if the recipient of the request cannot confirm that it leads.
        floor: Option<LogIndex>,
    },
    /// Tells the recipient to campaign immediately, for a leadership transfer (thesis §3.10).
    TimeoutNow,
    /// A member under repair asks for the entries at these indexes, of any term.
    Fetch {
        /// The lowest index that is wanted.
        first: LogIndex,
        /// The highest index that is wanted. The response starts there.
        last: LogIndex,
    },
    /// The response to `Fetch`. It never means that an entry was not committed.
    Fetched {
        /// The index from the request, returned unchanged.
        last: LogIndex,
        /// What the sender knows about the entries.
        remnants: Vec<Remnant>,
    },
    /// Entries that a pre-candidate lacks, from a member that cannot campaign. It has no response.
    Offer {
        /// The entry before the first of `entries`.
        prev: EntryId,
        /// Consecutive entries that start immediately after `prev`.
        entries: Vec<Entry>,
        /// The last entry of the log that they are from.
        end: EntryId,
    },
}

/// A follower's result for an append, which the leader uses to track replication progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AppendOutcome {
    /// The follower's log matches the leader's, and is durable, up to `last`.
    Matched {
        /// The highest index that is known to match the leader's log and is durable.
        last: LogIndex,
    },
    /// The follower's log lacks the entry that the append named as `prev`.
    Conflict {
        /// The index of the rejected `prev`, which lets the leader detect stale rejections (B4).
        refused: LogIndex,
        /// The last entry at which the logs may match. The leader skips back to it.
        hint: EntryId,
    },
    /// The response of a member under repair ([`crate::Repair`]) to both appends and heartbeats. It
    /// determines what the leader sends next, and counts toward no quorum.
    Repairing {
        /// The last entry at which the logs may match. The leader resumes after it.
        hint: EntryId,
        /// The member's commit index.
        commit: LogIndex,
        /// Whether the member lost its state machine, and needs a snapshot before any entries.
        needs_snapshot: bool,
    },
}

impl Message {
    /// Returns whether this message only copies entries, so that it is valid in any term.
    pub const fn is_leaderless(&self) -> bool {
        matches!(
            self,
            Self::Fetch { .. } | Self::Fetched { .. } | Self::Offer { .. }
        )
    }

    /// Returns whether only the leader of a term sends this kind of message.
    pub(crate) const fn is_from_leader(&self) -> bool {
        matches!(
            self,
            Self::Append { .. }
                | Self::Committed { .. }
                | Self::Heartbeat { .. }
                | Self::Counted { .. }
        )
    }
}
