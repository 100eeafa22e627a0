//! The reasons why Raft rejects a request: one small enum per entry point, with the relevant
//! values.
//!
//! A call that returns one of these errors has changed nothing. A broken invariant causes a panic
//! instead.

use crate::types::{LogIndex, MemberId, Term};
use core::fmt;

/// The reason why a node cannot start from its configuration and the state restored from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartError {
    /// A field of [`crate::Config`] is invalid. The text describes the violated rule.
    Config(&'static str),
    /// The restored entries do not follow the snapshot with consecutive indexes.
    NotContiguous {
        /// The index that should have come next.
        expected: LogIndex,
        /// The index of the entry found in its place.
        found: LogIndex,
    },
    /// The term of an entry is older than that of the one before it, or newer than the term of the
    /// hard state, which is made durable first.
    TermOrder {
        /// The index of the offending entry.
        index: LogIndex,
        /// The term that is out of order.
        found: Term,
    },
    /// The state machine contains more than the log and the snapshot do (W10).
    AppliedBeyondLog {
        /// The index of the last entry applied to the state machine.
        applied: LogIndex,
        /// The index of the last entry in the log, or in the snapshot if the log is empty.
        last: LogIndex,
    },
    /// The state machine lacks entries that the log no longer holds.
    AppliedBeforeLog {
        /// The index of the last entry applied to the state machine.
        applied: LogIndex,
        /// The index of the last entry in the snapshot at the base of the log.
        base: LogIndex,
    },
    /// The membership at this log index is invalid, so no correct log can contain it.
    Membership(LogIndex),
}

/// The reason why a proposal was rejected. None of its commands was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// The local member is not the leader. Contains the leader's ID, if it is known.
    NotLeader(Option<MemberId>),
    /// Leadership is being transferred to the given member, so proposals are suspended.
    Transferring(MemberId),
    /// The leader has given up its vote, and steps down when that change is committed (C11).
    SteppingDown,
    /// The limit on uncommitted bytes has been reached. Retry later (B16).
    TooMuchUncommitted,
}

/// The reason why [`crate::Node::propose_membership`] rejected a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeError {
    /// The local member is not the leader. Contains the leader's ID, if it is known.
    NotLeader(Option<MemberId>),
    /// Leadership is being transferred to the given member, so membership changes are suspended.
    Transferring(MemberId),
    /// The latest membership is uncommitted or joint, and only one change runs at a time (C2).
    Pending,
    /// The membership index that the caller expected is not the current one.
    StaleIndex {
        /// The log index of the current membership.
        current: LogIndex,
    },
    /// This leader has not committed an entry of its own term yet (C1): try again shortly.
    TermNotCommitted,
    /// The learner to be promoted lacks too much of the log (C13).
    LearnerBehind {
        /// The learner that the change would promote.
        member: MemberId,
        /// The highest index known to be durable on the learner.
        matched: LogIndex,
        /// The leader's commit index at the time of the request.
        commit: LogIndex,
    },
    /// Too few voters are responding, so the cluster could lose its quorum (C15).
    ///
    /// The next voters are counted, and a member that is not yet a learner counts as down: add it
    /// as a learner first. If the leader would lose its own vote, the current voters other than the
    /// leader are counted too: transfer leadership first.
    QuorumAtRisk {
        /// The number of voters that are responding to the leader.
        alive: usize,
        /// The number of voters that form a majority.
        needed: usize,
    },
    /// Like [`Self::QuorumAtRisk`], but the leader was just elected or a voter was just added, so
    /// more voters may still respond. Retry after at most an election timeout.
    ContactUnknown {
        /// The number of voters that have responded so far.
        alive: usize,
        /// The number of voters that form a majority.
        needed: usize,
    },
    /// The leader would lose its own vote while the number of voters is even. Transfer leadership,
    /// and make the change on the new leader.
    TransferFirst,
    /// The requested changes cannot be applied to the current membership.
    Invalid(InvalidChange),
}

/// The reason why a list of [`crate::Change`]s cannot be applied to a membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidChange {
    /// The list of changes is empty.
    Nothing,
    /// The resulting membership would have no voters.
    NoVoters,
    /// The member to remove is neither a voter nor a learner.
    UnknownMember(MemberId),
    /// The member to add or promote is already a voter.
    AlreadyVoter(MemberId),
    /// The member to add or demote is already a learner.
    AlreadyLearner(MemberId),
    /// More than one change in the list refers to this member.
    NamedTwice(MemberId),
    /// A change refers to member ID 0, which is invalid.
    ZeroId,
}

/// The reason why [`crate::Node::read`] rejected a linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// No leader is known. Retry after an election.
    NoLeader,
    /// The number of pending reads has reached [`crate::Config::pending_reads_max`].
    TooManyReads,
}

/// The reason why [`crate::Node::transfer_leadership`] did not start a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferError {
    /// The local member is not the leader. Contains the leader's ID, if it is known.
    NotLeader(Option<MemberId>),
    /// The target of the transfer is the current leader.
    AlreadyLeader,
    /// The target is not a voter in the current membership (an incoming voter, if it is joint).
    NotVoter(MemberId),
    /// Leadership is already being transferred to the given member.
    Running(MemberId),
}

/// The result of [`crate::Node::install_snapshot`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum InstallOutcome {
    /// The log starts after the snapshot. The driver must switch to the snapshot's state machine.
    Installed,
    /// The snapshot has nothing new, or is from an older term. The state and log are unchanged.
    Ignored,
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(what) => write!(f, "invalid limit: {what}"),
            Self::NotContiguous { expected, found } => {
                write!(
                    f,
                    "the log has entry {found} where entry {expected} was expected"
                )
            }
            Self::TermOrder { index, found } => {
                write!(
                    f,
                    "entry {index} of the log has term {found}, which is out of order"
                )
            }
            Self::AppliedBeyondLog { applied, last } => {
                write!(
                    f,
                    "the state machine contains entry {applied}, but the log ends at {last}"
                )
            }
            Self::AppliedBeforeLog { applied, base } => {
                write!(
                    f,
                    "the state machine ends at entry {applied}, but the log begins after {base}"
                )
            }
            Self::Membership(index) => {
                write!(f, "the membership of entry {index} contradicts itself")
            }
        }
    }
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader(leader) => not_leader(f, *leader),
            Self::Transferring(to) => transferring(f, *to),
            Self::SteppingDown => write!(f, "the leader is no longer a voter, and will step down"),
            Self::TooMuchUncommitted => write!(f, "too many bytes wait to be committed"),
        }
    }
}

impl fmt::Display for ChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader(leader) => not_leader(f, *leader),
            Self::Transferring(to) => transferring(f, *to),
            Self::Pending => write!(f, "another change of membership is pending"),
            Self::StaleIndex { current } => {
                write!(f, "the membership has changed; its index is now {current}")
            }
            Self::TermNotCommitted => {
                write!(
                    f,
                    "the leader has not committed an entry of its own term yet"
                )
            }
            Self::LearnerBehind {
                member,
                matched,
                commit,
            } => {
                write!(
                    f,
                    "learner {member} holds entries up to {matched}, {commit} are committed"
                )
            }
            Self::TransferFirst => f.write_str("transfer the leadership first"),
            Self::QuorumAtRisk { alive, needed } => {
                write!(
                    f,
                    "{needed} voters must answer for this change, and {alive} do"
                )
            }
            Self::ContactUnknown { alive, needed } => {
                write!(
                    f,
                    "{needed} voters must answer for this change, and {alive} did so far"
                )
            }
            Self::Invalid(why) => why.fmt(f),
        }
    }
}

impl fmt::Display for InvalidChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => write!(f, "no change given"),
            Self::NoVoters => write!(f, "no voter would be left"),
            Self::UnknownMember(id) => write!(f, "member {id} is not in the membership"),
            Self::AlreadyVoter(id) => write!(f, "member {id} is a voter already"),
            Self::AlreadyLearner(id) => write!(f, "member {id} is a learner already"),
            Self::NamedTwice(id) => write!(f, "member {id} is named twice"),
            Self::ZeroId => write!(f, "0 is not a member ID"),
        }
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => write!(f, "no leader is known"),
            Self::TooManyReads => write!(f, "too many reads are waiting"),
        }
    }
}

impl fmt::Display for TransferError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader(leader) => not_leader(f, *leader),
            Self::AlreadyLeader => write!(f, "the target leads already"),
            Self::NotVoter(id) => write!(f, "member {id} is not a voter"),
            Self::Running(to) => transferring(f, *to),
        }
    }
}

fn not_leader(f: &mut fmt::Formatter<'_>, leader: Option<MemberId>) -> fmt::Result {
    match leader {
        Some(id) => write!(f, "not the leader; member {id} leads"),
        None => write!(f, "not the leader; none is known"),
    }
}

fn transferring(f: &mut fmt::Formatter<'_>, to: MemberId) -> fmt::Result {
    write!(f, "leadership is being transferred to member {to}")
}

impl core::error::Error for StartError {}
impl core::error::Error for ProposeError {}
impl core::error::Error for ChangeError {}
impl core::error::Error for ReadError {}
impl core::error::Error for TransferError {}
