//! The messages that members exchange in addition to Raft's.
//!
//! This module does not depend on their encoding or on sockets.

use quorate_base::caller::Caller;
use quorate_base::feature_level::FeatureLevel;
use quorate_base::incarnation::PeerStart;
use quorate_raft::{Envelope, LogIndex, Message, Term};
use std::fmt;
use std::sync::Arc;

/// The reason why a peer connection was rejected during the initial handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HelloRefusal {
    /// The two members have different cluster UUIDs.
    OtherCluster,
    /// The connection reached the wrong member, or the caller's ID is 0 or the receiver's own.
    OtherMember,
    /// The caller's data directory is an older copy, or a second one is in use (W7): here is the
    /// start that was seen, with a seal that only that directory can have made.
    Stale(PeerStart),
    /// Another data directory is known under the caller's member ID.
    OtherDirectory,
    /// Nothing tells that the caller is the member that it says it is: it is not known here, or
    /// the known address of that member has not confirmed the call. It may try again.
    Unconfirmed,
    /// The caller was removed from the cluster.
    Removed,
    /// This node belongs to no cluster yet, or is stopping.
    NotReady,
    /// The receiver does not speak the caller's peer protocol. The caller may try an older one.
    Version,
    /// The cluster is at this feature level, which the caller does not support.
    FeatureLevel(FeatureLevel),
    /// Not now: another snapshot is arriving, or the disk does not take what must be remembered of
    /// the caller.
    Busy,
    /// The two belong to different lives of the cluster: a lost quorum was recovered by hand.
    OtherEpoch,
}

impl fmt::Display for HelloRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OtherCluster => "the two members belong to different clusters",
            Self::OtherMember => "a different member than expected is listening at that URL",
            Self::Stale(_) => "the data directory is an older copy",
            Self::OtherDirectory => "the member ID belongs to another data directory",
            Self::Unconfirmed => "the member's identity could not be confirmed at its peer URL",
            Self::Removed => "the member was removed from the cluster",
            Self::NotReady => "it is starting or stopping, or has not joined a cluster yet",
            Self::Version => "the two members have no peer protocol version in common",
            Self::FeatureLevel(_) => "the cluster's feature level is not supported",
            Self::Busy => "it is busy with a snapshot, or cannot write to its disk",
            Self::OtherEpoch => "one of the two members has data from before a quorum recovery",
        })
    }
}

/// Why forwarded proposals were not proposed. None of them was, so each may be tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForwardRefusal {
    /// The receiver does not lead, or leads in another term.
    NotLeader,
    /// Leadership is being handed over, or too much waits to be committed.
    Busy,
    /// The receiver cannot read them, or a peer may not ask for them. Another try would end alike.
    Inadmissible,
    NoSpace,
}

/// A membership change that somebody wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberRequest {
    /// Who.
    pub caller: Caller,
    /// Which.
    pub change: MemberChange,
}

/// A change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a member, like etcd's `MemberAdd`.
    Add {
        /// The ID of the new member. It must not belong to a current or removed member.
        id: u64,
        /// The URLs at which peers can reach the new member.
        peer_urls: Vec<String>,
        /// Whether the member is added as a learner, which does not vote.
        learner: bool,
        /// Compare-and-set; with it, a change that is in force already counts as done.
        expected: Option<u64>,
    },
    /// Promotes a learner to a voter, like etcd's `MemberPromote`.
    Promote {
        /// The member ID of the learner.
        id: u64,
        /// The membership index that must be current, or `None` to skip the compare-and-set.
        expected: Option<u64>,
    },
    /// Removes a member, like etcd's `MemberRemove`.
    Remove {
        /// The ID of the member to remove. It can never be used again.
        id: u64,
        /// The membership index that must be current, or `None` to skip the compare-and-set.
        expected: Option<u64>,
    },
    /// Changes the peer URLs of a member, like etcd's `MemberUpdate`.
    Update {
        /// The ID of the member to update.
        id: u64,
        /// The URLs that replace all of the member's current peer URLs.
        peer_urls: Vec<String>,
    },
}

/// Why a [`MemberChange`] was refused; mirrors the member's admin errors that a leader can give.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallRefusal {
    NotLeader,
    /// Compare-and-set failed; the current index.
    ConfigChanged(u64),
    Pending,
    MemberNotFound,
    MemberIdExists,
    MemberIdRemoved,
    PeerUrlExists,
    NotLearner,
    LearnerNotReady,
    TooManyLearners,
    NotEnoughStarted,
    Unhealthy,
    /// The change makes no sense (no voter would be left, URLs missing).
    Invalid,
}

impl CallRefusal {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::NotLeader => "NotLeader",
            Self::ConfigChanged(_) => "ConfigChanged",
            Self::Pending => "Pending",
            Self::MemberNotFound => "MemberNotFound",
            Self::MemberIdExists => "MemberIdExists",
            Self::MemberIdRemoved => "MemberIdRemoved",
            Self::PeerUrlExists => "PeerUrlExists",
            Self::NotLearner => "NotLearner",
            Self::LearnerNotReady => "LearnerNotReady",
            Self::TooManyLearners => "TooManyLearners",
            Self::NotEnoughStarted => "NotEnoughStarted",
            Self::Unhealthy => "Unhealthy",
            Self::Invalid => "Invalid",
        }
    }
}

/// Asks the leader what remains of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaseQuestion {
    pub id: i64,
    /// After it has got its whole TTL again.
    pub renews: bool,
}

/// The state of a member's disk, and its memory limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResourceReport {
    /// How long writes to the disk have recently waited.
    pub disk_wait_ms: u64,
    /// Whether the disk is nearly full.
    pub is_disk_short: bool,
    /// The memory that the process may use.
    pub memory_bytes: u64,
    /// The part of that memory for the key index and the leases.
    pub state_bytes: u64,
    /// Whether the member has segments to rewrite.
    pub wants_turn: bool,
    /// The member that may rewrite segments, or 0. Only the leader's choice counts.
    pub rewriter: u64,
}

/// One message of the stream between two members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerMessage {
    Raft(Envelope),
    /// A follower hands proposals to the leader of `term`; in another term they are refused, which
    /// is what lets the follower know when one can never be applied any more.
    Forward {
        /// The leader's term as the follower knows it.
        term: Term,
        /// Encoded commands, each with the follower's own counter, by which a refusal names it.
        commands: Vec<(u64, Arc<[u8]>)>,
    },
    ForwardRefused {
        /// From the forward that is refused: one that was sent again in a later term is another
        /// matter, and may have been proposed.
        term: Term,
        why: ForwardRefusal,
        /// The receiver's own counters of the commands.
        counters: Vec<u64>,
    },
    Call {
        call: u64,
        /// What is asked.
        request: MemberRequest,
    },
    CallReply {
        call: u64,
        /// The index of the entry that carried the change, or why not.
        outcome: Result<LogIndex, CallRefusal>,
    },
    Ping {
        /// The sender's clock, ns; comes back unchanged.
        sent_ns: u64,
    },
    Pong {
        sent_ns: u64,
    },
    /// A member has found its history damaged and asks the leader for a snapshot to replace it.
    HistoryWanted {
        /// Where its log begins: what the snapshot does not contain is applied again from there.
        at_least: LogIndex,
    },
    /// To the leader of `term`.
    Leases {
        term: Term,
        call: u64,
        questions: Vec<LeaseQuestion>,
    },
    /// The ms that remain of each.
    LeasesReply {
        call: u64,
        answers: Vec<Option<u64>>,
    },
    /// Whether the receiver's state had this digest when it had applied `index`.
    Compare {
        index: LogIndex,
        digest: u64,
    },
    Compared {
        is_equal: bool,
    },
    /// To the leader, with each ping: clients watch here.
    Watched,
    /// Asks the leader to raise the feature level without waiting for the rollback window. It
    /// needs protocol 5.
    RaiseFeatureLevel,
    /// Follows a `Pong`, with the responder's time since 1970. It needs protocol 6.
    Time {
        sent_ns: u64,
        unix_ms: u64,
    },
    /// The state of continuous backup, which the leader sends with each ping. It needs protocol 6.
    BackupReport {
        report: Arc<[u8]>,
    },
    /// Asks the leader to check the backup archive. It needs protocol 6.
    BackupCheck,
    /// Follows each ping. It needs protocol 6.
    Resources {
        report: ResourceReport,
    },
}

impl PeerMessage {
    /// Whether this must arrive once or not at all: its receiver carries it out each time it comes.
    /// It is never kept for a later connection, and who sends it is told when it has not left.
    pub const fn is_sent_once(&self) -> bool {
        match self {
            Self::Forward { .. }
            | Self::Call { .. }
            | Self::Leases { .. }
            | Self::RaiseFeatureLevel
            | Self::Time { .. }
            | Self::BackupReport { .. }
            | Self::Resources { .. }
            | Self::BackupCheck => true,
            // The next connection may lead to an older version, which would close it.
            Self::Raft(Envelope {
                message: Message::Received { .. } | Message::UnsyncedReadIndex { .. },
                ..
            }) => true,
            Self::Raft(_)
            | Self::ForwardRefused { .. }
            | Self::CallReply { .. }
            | Self::LeasesReply { .. }
            | Self::Compare { .. }
            | Self::Compared { .. }
            | Self::Watched
            | Self::Ping { .. }
            | Self::Pong { .. }
            | Self::HistoryWanted { .. } => false,
        }
    }
}
