//! The requests, results and errors of the member's API, as plain values without channels or locks.
//!
//! These types do not depend on HTTP or gRPC, on how a request is delivered, or on which thread
//! handles it.

use crate::peer::{Capabilities, ResourceReport};
use crate::serving::Serving;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::Member;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Why a request has no result.
///
/// [`RequestError::outcome_unknown`] tells whether a write may have happened all the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// No leader is known, and none was elected while the request waited.
    #[error("no leader")]
    NoLeader,
    /// Leadership changed while the request was in flight. A write may still have been applied.
    #[error("leader changed")]
    LeaderChanged,
    /// The server's deadline passed. A write may still be applied.
    #[error("request timed out")]
    Timeout,
    /// The deadline passed, and the request began around the loss of a leader.
    #[error("request timed out, possibly due to previous leader failure")]
    TimeoutLeaderFailure,
    /// The deadline passed, and the needed peers have not been connected since the request began.
    #[error("request timed out, possibly due to connection lost")]
    TimeoutConnectionLost,
    /// A queue is full. Nothing was proposed.
    #[error("too many requests")]
    TooManyRequests,
    /// The disk of the leader is nearly full, and the request adds data. Nothing was proposed.
    #[error("the leader's disk is nearly full")]
    NoSpace,
    /// The encoded request exceeds `--max-request-bytes`. Nothing was proposed.
    #[error("request is too large: {bytes} bytes, the limit is {bytes_max}")]
    TooLarge {
        /// The size of the encoded request, in bytes.
        bytes: usize,
        /// The largest size that this member accepts, in bytes.
        bytes_max: usize,
    },
    /// The request has more items than a member decodes. Nothing was proposed.
    #[error("too many operations in txn request")]
    TooManyOps,
    /// The member is shutting down or has stopped. A write may still have been applied.
    #[error("server stopped")]
    Stopped,
    /// The node does not belong to a cluster yet; see [`Phase::Unjoined`].
    #[error("this node has not joined a cluster: send Bootstrap or Join to its admin service")]
    Unjoined,
    /// The member was removed from the cluster. A write may still have been applied.
    #[error("this member was removed from its cluster")]
    Removed,
    /// The member is recovering lost data; see [`Phase::Repairing`].
    #[error(
        "this member has lost data and is being repaired. Use another endpoint, or \
         try again later"
    )]
    Repairing,
    /// A voter does not recognize this member's data directory; see [`Phase::Doubted`].
    #[error(
        "this member is unavailable: a peer does not recognize its data directory, and a majority \
         of the other voters has yet to verify it. Use another endpoint, and start any stopped \
         members"
    )]
    Doubted,
    /// The data directory is an outdated copy or was recreated; see [`Phase::Stale`].
    #[error(
        "this member's data directory is an older copy, or a new directory under an existing \
         member ID. Remove the member, and add a new one with an empty data directory"
    )]
    Stale,
    /// The member's history differs from that of other members. Nothing was proposed.
    #[error(
        "this member's history differs from that of other members, so it does not serve. Use \
         another endpoint. Keep its data directory, which may have the only copy of acknowledged \
         writes"
    )]
    Diverged,
    /// The cluster recovered from quorum loss without this member; see [`Phase::Fenced`].
    #[error(
        "this member is fenced: its data directory is from epoch {epoch}, but the cluster \
         recovered from quorum loss without it and is now in epoch {told}. Use another endpoint"
    )]
    Fenced {
        /// The epoch recorded in this member's data directory.
        epoch: u64,
        /// The epoch that this node is configured for.
        told: u64,
    },
}

impl RequestError {
    /// Returns whether a write that failed with this error may still have been applied (N4).
    pub const fn outcome_unknown(&self) -> bool {
        match self {
            Self::LeaderChanged
            | Self::Timeout
            | Self::TimeoutLeaderFailure
            | Self::TimeoutConnectionLost
            | Self::Stopped
            | Self::Removed => true,
            Self::NoLeader
            | Self::TooManyRequests
            | Self::NoSpace
            | Self::TooLarge { .. }
            | Self::TooManyOps
            | Self::Unjoined
            | Self::Repairing
            | Self::Doubted
            | Self::Stale
            | Self::Diverged
            | Self::Fenced { .. } => false,
        }
    }
}

/// The reason why a membership, leadership or lifecycle request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// A failure that any request can have, such as a timeout.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The membership has changed since the caller read it. The caller must reread it and decide
    /// again.
    #[error("the membership has changed: expected index {expected}, current index {current}")]
    ConfigChanged {
        /// The membership index that the caller specified.
        expected: u64,
        /// Index of the newest membership entry.
        current: u64,
    },
    /// Another change is not committed yet, or the leader was only just elected. Retry later.
    #[error("another membership change is in progress")]
    ChangePending,
    /// The member does not exist. For a removal, this means that it is already removed.
    #[error("member not found")]
    MemberNotFound,
    /// A current member already has the requested ID.
    #[error("member ID already exist")]
    MemberIdExists,
    /// The ID belonged to a removed member, and IDs are never reused.
    #[error("this member ID was removed and cannot be reused")]
    MemberIdRemoved,
    /// Another member already uses one of the peer URLs.
    #[error("Peer URLs already exists")]
    PeerUrlExists,
    /// The peer URLs are missing or invalid.
    #[error("given member URLs are invalid: {url:?}")]
    InvalidPeerUrls {
        /// The offending URL; empty when there was none.
        url: String,
    },
    /// The member to promote is already a voter.
    #[error("can only promote a learner member")]
    NotLearner,
    /// The learner has not caught up with the leader yet. Retry the promotion later.
    #[error("can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    /// Adding the learner would exceed `--max-learners`.
    #[error("too many learner members in cluster")]
    TooManyLearners,
    /// The quorum after the change would depend on members that have never started.
    #[error("re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    /// Too few voters are connected to keep a quorum after the change.
    #[error("unhealthy cluster")]
    Unhealthy,
    /// The request requires the leader, and this member is not the leader.
    #[error("not leader")]
    NotLeader,
    /// The target of a leadership transfer is not a voter, or no suitable target exists.
    #[error("bad leader transferee")]
    BadTransferee,
    /// The target did not become the leader in time, or another member won the election.
    #[error("request timed out, leader transfer took too long")]
    TransferTimeout,
    /// The data directory already belongs to a different member or cluster than requested.
    #[error("this node is already member {member_id:x} of cluster {cluster}")]
    AlreadyJoined {
        /// The member ID recorded in the data directory.
        member_id: u64,
        /// The UUID of that member's cluster, formatted for display.
        cluster: String,
    },
    /// A member prevents a higher feature level. The text names the member and the remedy.
    #[error("{0}")]
    FeatureLevel(String),
    /// The call cannot be carried out as asked; the text names the input and the remedy.
    #[error("{0}")]
    Invalid(String),
}

/// The lifecycle state of a node, which determines whether it serves requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Empty directory: waits for `Bootstrap` or `Join`.
    Unjoined,
    /// The node is a cluster member in normal operation.
    Joined,
    /// The member has lost part of its log or state. Until the leader has resent it, the member
    /// receives entries but does not vote or serve requests.
    Repairing,
    /// Another voter does not recognize this member's data directory, or has another history. The
    /// member does not serve until a majority has accepted or rejected it.
    Doubted,
    /// The directory is an older copy, a new one under an existing ID, or has another history than
    /// a quorum. It cannot participate (W7).
    Stale,
    /// The directory is from an earlier epoch. The member does not vote, campaign or serve
    /// requests. It waits for `Recover` to start the new epoch, or to be replaced.
    Fenced,
    /// The member was removed from the cluster and no longer serves requests.
    Removed,
    /// The member is transferring leadership and finishing accepted requests before it exits.
    Stopping,
}

impl Phase {
    /// Returns the lowercase name that status output uses, such as `joined`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unjoined => "unjoined",
            Self::Joined => "joined",
            Self::Repairing => "repairing",
            Self::Doubted => "doubted",
            Self::Stale => "stale",
            Self::Fenced => "fenced",
            Self::Removed => "removed",
            Self::Stopping => "stopping",
        }
    }
}

/// The current Raft role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A voter that replicates the leader's log.
    Follower,
    /// A voter that is requesting votes or pre-votes.
    Candidate,
    /// The voter that orders proposals and replicates them to the other members.
    Leader,
    /// A member that replicates the log but does not vote.
    Learner,
}

impl Role {
    /// Returns the lowercase name that status output and metrics use, such as `leader`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Learner => "learner",
        }
    }
}

/// This node's view of one peer. Only the leader knows its progress and last contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// The peer's member ID.
    pub id: u64,
    /// The last index known to be durable on the peer, or `None` if this node is not the leader.
    pub matched: Option<u64>,
    /// The time since the peer last responded. `None` if it never has, or this node is not the
    /// leader.
    pub last_contact: Option<Duration>,
    /// Whether the leader is sending the peer a snapshot.
    pub snapshotting: bool,
    /// Whether the peer is refetching lost data and cannot vote. Only the leader knows this.
    pub repairing: bool,
    /// Whether this member has a connection to the peer.
    pub connected: bool,
}

/// How far a member has caught up since its start, which determines whether it may serve its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CatchUp {
    /// The member is fetching or applying entries, or still expects a leader. It serves nothing.
    Pending,
    /// The member has no leader, and its access rules may be outdated. It serves nothing.
    Blocked,
    /// The member has had no leader since its restart, and has the latest access rules in its log.
    /// It serves its local state until it finds a leader.
    LocalOnly,
    /// The member has applied everything that was committed before its start. This is final.
    Complete,
}

impl CatchUp {
    /// Returns whether clients may read the member's state.
    pub const fn may_serve(self) -> bool {
        matches!(self, Self::LocalOnly | Self::Complete)
    }
}

/// A cheap snapshot of the member's status. It is replaced atomically, so its fields are
/// consistent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The lifecycle state.
    pub phase: Phase,
    /// Whether this node can serve clients.
    pub serving: Serving,
    /// Whether the state is recent enough to be served.
    pub catch_up: CatchUp,
    /// etcd's 64-bit cluster ID; 0 while unjoined.
    pub cluster_id: u64,
    /// The cluster's UUID, or `None` while unjoined.
    pub cluster_uuid: Option<[u8; 16]>,
    /// This member; 0 while unjoined.
    pub member_id: u64,
    /// The unique ID of the data directory. It is set even before the node joins a cluster.
    pub directory_id: [u8; 16],
    /// A counter that increases each time the node starts with this data directory.
    pub incarnation: u64,
    /// The cluster epoch of this member. It starts at 1, and each manual recovery from quorum loss
    /// raises it. It is 0 while unjoined.
    pub epoch: u64,
    /// The current Raft term of this member.
    pub term: u64,
    /// The leader's ID, or 0 if no leader is known.
    pub leader: u64,
    /// The current Raft role of this member.
    pub role: Role,
    /// Whether clients see this member as a learner. A voter that is being added or removed is a
    /// learner only to Raft, and serves requests like any follower.
    pub is_standby: bool,
    /// The highest log index that this member knows to be committed.
    pub commit: u64,
    /// The index of the last entry applied to the state machine.
    pub applied: u64,
    /// The index of the last entry synced to this member's write-ahead log.
    pub durable: u64,
    /// The index of the last log entry, which may not be durable or committed yet.
    pub last: u64,
    /// The term of the entry at index `last`.
    pub last_term: u64,
    /// The index of the entry that introduced `members`, which compare-and-set calls must specify.
    pub membership_index: u64,
    /// Whether no membership change is in progress.
    pub membership_settled: bool,
    /// The cluster members as of the last applied entry, including learners.
    pub members: Arc<[Member]>,
    /// The state of each other member. On the leader, this includes the leader itself.
    pub peers: Vec<PeerView>,
    /// The feature level, and the versions of the members.
    pub versions: Versions,
    /// The disks and the memory limits of the members.
    pub resources: Resources,
}

/// The disks and the memory limits of the members, as one member knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    /// The ID and the resource report of the member with the least memory for keys and leases.
    pub smallest: Option<(u64, ResourceReport)>,
    /// The members whose disks are stalled, which may include this one.
    pub stalled: Vec<u64>,
    /// Whether a quorum of the other voters last reported free space, even if some are down now.
    pub others_have_space: bool,
    /// Whether so many other voters last reported a full volume that the rest are no quorum.
    pub others_lack_space: bool,
    /// Whether only this member lacks space, which makes it [`Serving::Out`].
    pub is_full: bool,
    /// Whether this member is [`Serving::Out`] because its stalled or full disk cannot keep up.
    pub sheds_clients: bool,
    /// Whether this member must wait for the leader's permission before it rewrites segments.
    pub awaits_turn: bool,
}

/// The feature level of the cluster and the versions of its members, as one member knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    /// The current feature level.
    pub feature_level: FeatureLevel,
    /// The seconds left in the rollback window, or `None` if the level cannot rise.
    pub rises_in_s: Option<u64>,
    /// The last known capabilities of this member, and of each member that it has connected to.
    pub members: Arc<BTreeMap<u64, Capabilities>>,
}

/// A membership with what the leader knows about each member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipView {
    /// The index of the entry that introduced `members`. Pass it as `expected`.
    pub index: u64,
    /// Whether no membership change is in progress.
    pub settled: bool,
    /// The current Raft term of the member that built this view.
    pub term: u64,
    /// The leader's ID, or 0 if no leader is known.
    pub leader: u64,
    /// The highest log index that is known to be committed.
    pub commit: u64,
    /// The cluster members as of the last applied entry, including learners.
    pub members: Arc<[Member]>,
    /// The state of each other member. On the leader, this includes the leader itself.
    pub peers: Vec<PeerView>,
}

impl MembershipView {
    /// Returns the member with this ID, or `None` if it is not in this membership.
    pub fn member(&self, id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }
}

/// `Bootstrap`: this node becomes the only member of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// The UUID of the new cluster.
    pub cluster_uuid: [u8; 16],
    /// ID of the first member, not zero.
    pub member_id: u64,
    /// Peer URLs of this node; empty for those it was configured with.
    pub peer_urls: Vec<String>,
}

/// The data that a new cluster starts with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// No data.
    Empty,
    /// The revision log in [`RESTORE_DIR`](crate::RESTORE_DIR), and whether it is quarantined.
    Restored(Handover, Option<crate::Quarantined>),
}

/// How restored data changes when a new cluster takes it over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handover {
    /// How the revision rises.
    pub raise: quorate_kv::Raise,
    /// Text that tells the new cluster where its data came from. It is added to the backup record.
    pub backup_record: String,
}

/// `Join`: this node becomes a member that has been added to a running cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// The UUID of the cluster to join.
    pub cluster_uuid: [u8; 16],
    /// The member ID under which this node was added. It is never 0.
    pub member_id: u64,
    /// Peer URLs where members of the cluster may be found.
    pub seeds: Vec<String>,
    /// On a `removed` node: the member ID whose data may be discarded.
    pub displaces: Option<u64>,
}

/// `Recover`: this node begins a later epoch of its cluster as the only member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recover {
    /// The UUID of the cluster to recover. It must match the one in the data directory.
    pub cluster_uuid: [u8; 16],
    /// The epoch to start. It must be the one that this node was started with.
    pub epoch: u64,
    /// If set, the member serves no client until its quarantine is ended.
    pub quarantine: Option<crate::Quarantined>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CanStop {
    pub allowed: bool,
    /// A human-readable reason why the member must not stop. It is empty if `allowed` is true.
    pub reason: String,
}

/// The known damage to a member's stored data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// What is missing, what each peer has answered, and the remedy.
    pub report: String,
    /// Whether the member should be reported as unhealthy, so that clients use another one.
    pub fails_probes: bool,
    /// Whether the member does not serve because its history differs from that of others.
    pub is_diverged: bool,
}
