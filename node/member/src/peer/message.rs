//! The messages that members exchange in addition to Raft's.
//!
//! This module does not depend on their encoding or on sockets.

use quorate_base::caller::Caller;
use quorate_base::feature_level::FeatureLevel;
use quorate_base::incarnation::PeerStart;
use quorate_raft::{Envelope, LogIndex, MemberId, Message, Term};
use std::fmt;
use std::sync::Arc;

/// The reason why a peer connection was rejected during the initial handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HelloRefusal {
    /// The two members have different cluster UUIDs.
    OtherCluster,
    /// The connection reached the wrong member, or the caller's ID is 0 or the receiver's own.
    OtherMember,
    /// The caller's data directory is an older copy, or a duplicate is in use (W7). The value is
    /// the latest incarnation seen, with a proof that only that directory can have created.
    Stale(PeerStart),
    /// Another data directory is known under the caller's member ID.
    OtherDirectory,
    /// The caller's identity could not be verified. Either the member is unknown here, or its known
    /// address has not confirmed the call. The caller may retry.
    Unconfirmed,
    /// The caller was removed from the cluster.
    Removed,
    /// This node belongs to no cluster yet, or is stopping.
    NotReady,
    /// The receiver does not speak the caller's peer protocol. The caller may try an older one.
    Version,
    /// The cluster is at this feature level, which the caller does not support.
    FeatureLevel(FeatureLevel),
    /// A temporary rejection. Another snapshot is being received, or the caller's incarnation
    /// cannot be written to disk.
    Busy,
    /// The two members are in different epochs, because of a manual recovery from quorum loss.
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

/// Identifies one attempt to forward a proposal. A proposal that is sent again gets a higher one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(pub u64);

/// Why the leader rejected forwarded proposals. None was appended, so each may be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForwardRefusal {
    /// The receiver does not lead, or leads in another term.
    NotLeader,
    /// The leader is overloaded, or its queue of forwarded proposals is full.
    Busy,
    /// The commands are malformed, or a peer may not propose them. A retry would fail too.
    Inadmissible,
    NoSpace,
    /// The commands have not arrived, and will be ignored if they still do.
    Lost,
}

/// A request to change the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberRequest {
    /// The client or node that requested the change.
    pub caller: Caller,
    /// The requested change.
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
        /// The membership index for compare-and-set. If set, a change already in effect succeeds.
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

/// Why a [`MemberChange`] was rejected. These mirror the admin errors that a leader can return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallRefusal {
    NotLeader,
    /// Compare-and-set failed. The value is the current membership index.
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
    /// The change is invalid, for example because it leaves no voter or has no URLs.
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

/// A request to the leader for a lease's remaining time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaseQuestion {
    pub id: i64,
    /// Whether the lease is first renewed to its full TTL.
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
    /// The part of `memory_bytes` for the key index and the leases.
    pub state_bytes: u64,
    /// Whether the member has segments to rewrite.
    pub wants_turn: bool,
    /// The member that may rewrite segments, or 0. Only the leader's choice counts.
    pub rewriter: u64,
}

/// What the peers of a member need to know for their own serving states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServingReport {
    /// Whether a quorum has confirmed the member's recent read rounds.
    pub has_quorum: bool,
    /// Whether the member is slow to apply the entries that a quorum has committed.
    pub is_lagging: bool,
    /// Whether the member is stopping, or is about to be removed.
    pub is_leaving: bool,
    /// Whether the member has sent its clients away and has finished their requests.
    pub is_drained: bool,
    /// The member that this leader is about to remove, or 0.
    pub removes: MemberId,
    /// Whether the member is under repair, or its revision log is known to be damaged.
    pub is_damaged: bool,
}

/// A member's report, with the time at which this member has received it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedReport<T> {
    pub at_ms: u64,
    pub report: T,
}

/// The two connections to a peer. Messages on one never wait for those on the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Small messages, such as heartbeats, votes, read rounds and lease renewals.
    Control,
    /// Log entries and forwarded proposals, and the messages that must not overtake them.
    Entries,
}

/// One message of the stream between two members. [`PeerMessage::protocol`] returns the version
/// that has added each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerMessage {
    Raft(Envelope),
    /// A follower forwards proposals to the leader of `term`. They are rejected in any other term,
    /// so the follower can tell when a proposal can no longer be applied.
    Forward {
        /// The leader's term as the follower knows it.
        term: Term,
        /// The encoded commands, each with a ticket that identifies this attempt in a rejection.
        commands: Vec<(Ticket, Arc<[u8]>)>,
    },
    ForwardRefused {
        /// The term of the rejected `Forward`. A command that was resent in a later term is not
        /// affected, and may have been proposed.
        term: Term,
        why: ForwardRefusal,
        /// The tickets of the rejected commands.
        tickets: Vec<Ticket>,
    },
    /// Asks the leader of `term` to reject each ticket in this range that it has not received.
    CheckForwards {
        term: Term,
        first: Ticket,
        last: Ticket,
    },
    Call {
        call: u64,
        /// The requested membership change.
        request: MemberRequest,
    },
    CallReply {
        call: u64,
        /// The index of the entry that made the change, or the reason for its rejection.
        outcome: Result<LogIndex, CallRefusal>,
    },
    Ping {
        /// The sender's clock, in ns. The `Pong` returns it unchanged.
        sent_ns: u64,
    },
    Pong {
        sent_ns: u64,
    },
    /// A member has found its history damaged and asks the leader for a snapshot to replace it.
    HistoryWanted {
        /// The lowest acceptable snapshot index. The sender's log has every entry after it.
        at_least: LogIndex,
    },
    /// Lease requests for the leader of `term`.
    Leases {
        term: Term,
        call: u64,
        questions: Vec<LeaseQuestion>,
    },
    /// The remaining ms of each lease, in the order of the requests.
    LeasesReply {
        call: u64,
        answers: Vec<Option<u64>>,
    },
    /// Asks whether the receiver's state had this digest after it applied `index`.
    Compare {
        index: LogIndex,
        digest: u64,
    },
    Compared {
        is_equal: bool,
    },
    /// Sent to the leader with each ping while the sender has watchers.
    Watched,
    /// Asks the leader to raise the feature level without waiting for the rollback window.
    RaiseFeatureLevel,
    /// Follows a `Pong`, with the responder's time since 1970.
    Time {
        sent_ns: u64,
        unix_ms: u64,
    },
    /// The state of continuous backup, which the leader sends with each ping.
    BackupReport {
        report: Arc<[u8]>,
    },
    /// Asks the leader to check the backup archive.
    BackupCheck,
    /// A follower's backup settings, which it sends with each ping.
    BackupSettings {
        settings: Arc<[u8]>,
    },
    /// The sender's disk health and memory limit, sent after each ping.
    Resources {
        report: ResourceReport,
    },
    /// Sent with each ping and after each change.
    Serving {
        report: ServingReport,
    },
    /// Asks for the puts that start with these bytes.
    FetchValues {
        heads: Vec<Arc<[u8]>>,
    },
    /// The requested puts that are intact on the sender, or the first of them.
    Values {
        records: Vec<Arc<[u8]>>,
        /// Puts from the sender's WAL, if it has no such record. A checksum must prove each.
        candidates: Vec<Arc<[u8]>>,
    },
    /// The sender's state and a leader's verdict, sent with each ping and after each change of the
    /// serving state or the role.
    Health {
        report: Arc<[u8]>,
    },
}

impl PeerMessage {
    /// Returns the connection on which this message is sent.
    pub const fn lane(&self) -> Lane {
        match self {
            Self::Forward { .. }
            | Self::CheckForwards { .. }
            | Self::Raft(Envelope {
                message: Message::Append { .. } | Message::Committed { .. },
                ..
            }) => Lane::Entries,
            Self::FetchValues { .. } | Self::Values { .. } => Lane::Entries,
            Self::Raft(envelope) if envelope.message.is_leaderless() => Lane::Entries,
            _ => Lane::Control,
        }
    }

    /// Returns whether this message must be delivered at most once, because the receiver executes
    /// every copy. It is never kept for a later connection, and the sender learns if it was not
    /// sent.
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
            // The peer may reconnect with other data, to which a comparison does not apply.
            Self::Compare { .. } | Self::Compared { .. } => true,
            // These messages need a recent protocol, and the peer may reconnect as an older
            // version.
            Self::Serving { .. }
            | Self::Health { .. }
            | Self::BackupSettings { .. }
            | Self::FetchValues { .. }
            | Self::Values { .. }
            | Self::CheckForwards { .. }
            | Self::ForwardRefused {
                why: ForwardRefusal::Lost,
                ..
            }
            | Self::Raft(Envelope {
                message:
                    Message::Received { .. }
                    | Message::UnsyncedReadIndex { .. }
                    | Message::Counted { .. },
                ..
            }) => true,
            Self::Raft(envelope) => envelope.message.is_leaderless(),
            Self::ForwardRefused { .. }
            | Self::CallReply { .. }
            | Self::LeasesReply { .. }
            | Self::Watched
            | Self::Ping { .. }
            | Self::Pong { .. }
            | Self::HistoryWanted { .. } => false,
        }
    }
}
