//! The work that Raft requests from its driver.
//!
//! All of it is in [`Output`]. The field documentation specifies the order in which the work can be
//! carried out, and is the entire contract.

use crate::message::{Entry, Envelope};
use crate::types::{EntryId, HardState, LogIndex, MemberId, PersistId, ReadId, Term};
use alloc::vec::Vec;

/// The work that one or more inputs produced. The driver drains it and then reuses it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    /// Hard state and entries to make durable, oldest first. Several may be in flight; report each
    /// by [`crate::Node::persisted`], in any order.
    pub persist: Vec<Persist>,
    /// Messages that can be sent immediately, even while `persist` is being synced.
    pub messages: Vec<Envelope>,
    /// Votes and acknowledgments. Each can be sent only once the write with its ID, and every
    /// earlier write, is durable.
    pub after_persist: Vec<(PersistId, Envelope)>,
    /// Committed entries, in log order, each exactly once.
    pub apply: Vec<Entry>,
    /// Completed reads. Serve a confirmed read once the applied index has reached its read index.
    pub reads: Vec<ReadFloor>,
    /// Peers that need a snapshot because the log no longer reaches back far enough. The driver
    /// sends one and reports the outcome by [`crate::Node::snapshot_sent`].
    pub snapshots: Vec<SnapshotWanted>,
    /// Entries that a peer needs and that are only on disk. The driver reads them and calls
    /// [`crate::Node::loaded`], once for each request.
    pub loads: Vec<LoadWanted>,
    /// Events for logs and metrics.
    pub notices: Vec<Notice>,
}

/// One write to make durable as a unit, in this order: hard state, truncation, entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Persist {
    /// The ID to pass to [`crate::Node::persisted`] once this write is durable.
    pub id: PersistId,
    /// The term and vote to write, or `None` if they are unchanged since the previous write.
    pub hard_state: Option<HardState>,
    /// Entries to append. If the first index is at or below the last one written, the log is first
    /// truncated at that index (with a logical WAL record, never by overwriting).
    pub entries: Vec<Entry>,
}

/// The result of a linearizable read that was registered with [`crate::Node::read`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadFloor {
    /// The ID that the caller chose when it registered the read.
    pub read: ReadId,
    /// The index that must be applied before the read is served, unless the read was dropped.
    pub outcome: ReadOutcome,
}

/// The outcome of a read. Every registered read gets one (E3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// The read is linearizable once all entries up to this index are applied.
    Floor(LogIndex),
    /// Leadership was lost or the leader could not confirm; try again.
    Dropped,
}

/// A request to send a snapshot to a peer that needs entries that the log has discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotWanted {
    /// The peer that the driver must send a snapshot to.
    pub to: MemberId,
    /// The term in which the leader requested the snapshot. Pass it to the receiver's
    /// [`crate::Node::install_snapshot`], even if the sender's term has changed since (D5).
    pub term: Term,
    /// The snapshot must include all entries up to this index.
    pub at_least: LogIndex,
}

/// A request to read committed entries that [`crate::Node::unload`] has dropped from memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LoadWanted {
    /// The peer that needs the entries.
    pub to: MemberId,
    /// The first entry to read.
    pub first: EntryId,
    /// The last index that may be read. All entries up to it have the term of `first`.
    pub last: LogIndex,
    /// The maximum payload bytes to read. The first entry is read whatever its size.
    pub bytes_max: usize,
}

/// The Raft role of a member (thesis §3.3), without the state that belongs to the role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleKind {
    /// Replicates the leader's log, or waits for a leader. Learners also have this role.
    Follower,
    /// Asks whether a campaign would succeed (thesis §9.6).
    PreCandidate,
    /// Has incremented its term and is requesting votes (thesis §3.4).
    Candidate,
    /// Accepts proposals and replicates them to the other members (thesis §3.5).
    Leader,
}

/// An event for logs, metrics and test scripts. This crate does no logging itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The local member switched to a different role.
    RoleChanged {
        /// The role before the transition.
        from: RoleKind,
        /// The role after the transition.
        to: RoleKind,
        /// The member's term after the transition.
        term: Term,
        /// The event that caused the transition.
        why: RoleChange,
    },
    /// The known leader changed.
    LeaderChanged {
        /// The new leader, or `None` if no leader is known.
        leader: Option<MemberId>,
        /// The local member's term at the time of the change.
        term: Term,
    },
    /// The local member rejected a vote or pre-vote request.
    VoteRefused {
        /// The member that requested the vote.
        candidate: MemberId,
        /// The reason why the request was rejected.
        why: Refusal,
    },
    /// A membership took effect or was rolled back.
    MembershipChanged {
        /// The log index of the membership that is now in effect.
        index: LogIndex,
        /// Whether a log truncation rolled back the previous membership.
        rolled_back: bool,
    },
    /// Entries that conflicted with the leader's log or snapshot were discarded.
    LogCut {
        /// The index of the first discarded entry. All later entries were discarded too.
        from: LogIndex,
    },
    /// A leadership transfer was aborted before the target became leader.
    TransferAborted {
        /// The member that was meant to become leader.
        to: MemberId,
    },
    /// A stale or invalid message was ignored.
    MessageIgnored {
        /// The sender, or the local member if a local call was ignored.
        from: MemberId,
        /// The kind of input and why it was ignored, as text for logs.
        what: &'static str,
    },
    /// A snapshot from the leader was accepted, and the log now starts after it.
    SnapshotInstalled {
        /// The term and index of the last entry that the snapshot includes.
        last: EntryId,
    },
}

/// The event that caused a [`Notice::RoleChanged`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleChange {
    /// The election timeout elapsed without contact from a leader.
    ElectionTimeout,
    /// [`crate::Node::campaign`] was called, or the leader is transferring leadership here.
    CampaignRequested,
    /// A quorum granted the member's pre-vote or vote request.
    Won,
    /// A quorum rejected the candidate, or it heard from a leader, or it withdrew.
    Lost,
    /// A message with a higher term arrived (thesis §3.3).
    HigherTerm,
    /// Heard from too few voters for an election timeout (thesis §6.2).
    QuorumLost,
    /// [`crate::Node::step_down`] was called.
    SteppedDown,
    /// The leader removed itself and the removal has committed.
    Removed,
}

/// The reason why a member rejected a vote or pre-vote request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The candidate's log is less up to date than the voter's (thesis §3.6.1).
    LogBehind {
        /// The last entry in the voter's log.
        ours: EntryId,
        /// The last entry in the candidate's log.
        theirs: EntryId,
    },
    /// The voter has already voted for this other member in the same term.
    AlreadyVoted(MemberId),
    /// The voter still recognizes this member as the leader (thesis §4.2.3).
    LeaderAlive(MemberId),
    /// The request has a lower term than the voter's current term.
    OldTerm,
    /// The voter is under repair, so its log may lack entries that it acknowledged.
    Repairing,
}

/// A point-in-time view of a member's Raft state, returned by [`crate::Node::status`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The member that this status describes.
    pub id: MemberId,
    /// The member's role in its current term.
    pub role: RoleKind,
    /// The current term, which may not be durable yet.
    pub term: Term,
    /// The leader of the current term, or `None` if no leader is known.
    pub leader: Option<MemberId>,
    /// The highest index that this member knows to be committed.
    pub commit: LogIndex,
    /// The last index that was passed to the driver for applying.
    pub applied: LogIndex,
    /// The term and index of the last log entry, which may not be durable yet.
    pub last: EntryId,
    /// The last index of the longest locally durable prefix of the log.
    pub durable: LogIndex,
    /// First index still in memory.
    pub first: LogIndex,
    /// The index of the latest membership entry, which a membership change must pass as `expected`.
    pub membership_index: LogIndex,
    /// Whether the latest membership is committed and is not joint.
    pub membership_settled: bool,
    /// The target of the leadership transfer in progress. Always `None` on a non-leader.
    pub transferring_to: Option<MemberId>,
    /// On the leader: one row for each member, including the leader.
    pub peers: Vec<PeerStatus>,
}

/// The leader's view of the replication progress of one member, which may be the leader itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The member that this row describes.
    pub id: MemberId,
    /// The highest index that is known to be durable on the member.
    pub matched: LogIndex,
    /// The index of the next entry to send to the member (`nextIndex` in the Raft paper).
    pub next: LogIndex,
    /// Ticks since the member last acknowledged this leader in this term, or `None` if it never
    /// has. It is 0 for the leader itself.
    pub silent_ticks: Option<u32>,
    /// Whether replication to the member is paused until a snapshot transfer completes.
    pub snapshotting: bool,
    /// Whether the member is under repair ([`crate::Repair`]). If so, it cannot campaign and
    /// `matched` stays 0.
    pub repairing: bool,
}
