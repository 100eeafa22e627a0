//! What callers of the member say and hear: plain values, no channels, no locks.
//!
//! Must not know: how a request travels, which thread answers it, HTTP or gRPC.

use quorate_kv::Member;
use std::sync::Arc;
use std::time::Duration;

/// Why a request has no result.
///
/// [`RequestError::outcome_unknown`] tells whether a write may have happened all the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Nobody is known to lead, and nobody was found within the time a request waits for one.
    #[error("no leader")]
    NoLeader,
    #[error("leader changed")]
    LeaderChanged,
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
    #[error("the disk of the leader is nearly full")]
    NoSpace,
    #[error("request is too large: {bytes} bytes, the limit is {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    /// The request has more items than a member decodes. Nothing was proposed.
    #[error("too many operations in txn request")]
    TooManyOps,
    #[error("server stopped")]
    Stopped,
    #[error("this node has not joined a cluster: send Bootstrap or Join to its admin service")]
    Unjoined,
    #[error("this member was removed from its cluster")]
    Removed,
    #[error(
        "this member has lost data and is being repaired from the leader: ask another member, or \
         try again"
    )]
    Repairing,
    #[error(
        "another voter does not know the data directory of this member, which takes no part until \
         most of the others have accepted or refused it: ask another member; start those that are \
         down"
    )]
    Doubted,
    #[error(
        "the data directory of this member is an older copy, or a new one under an old ID: \
         remove the member and add a new one with an empty directory"
    )]
    Stale,
    #[error(
        "the data directory of this member is of epoch {epoch} and epoch {told} has begun: a lost \
         quorum was recovered without this member, so it stays out"
    )]
    Fenced {
        epoch: u64,
        /// The one this node is told to take part in.
        told: u64,
    },
}

impl RequestError {
    /// Whether a write that ended so may nevertheless have happened (N4).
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
            | Self::Fenced { .. } => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The membership is not the one the caller decided on: read it again and decide anew.
    #[error("the membership has changed: expected index {expected}, current index {current}")]
    ConfigChanged {
        expected: u64,
        /// Index of the newest membership entry.
        current: u64,
    },
    /// Another change has not committed yet, or leadership is too young: try again.
    #[error("another membership change is in progress")]
    ChangePending,
    /// No such member; on removal that means done.
    #[error("member not found")]
    MemberNotFound,
    #[error("member ID already exist")]
    MemberIdExists,
    /// The ID was a member's; IDs are never used twice.
    #[error("this member ID was removed and never returns")]
    MemberIdRemoved,
    #[error("Peer URLs already exists")]
    PeerUrlExists,
    #[error("given member URLs are invalid: {url:?}")]
    InvalidPeerUrls {
        /// The offending URL; empty when there was none.
        url: String,
    },
    #[error("can only promote a learner member")]
    NotLearner,
    #[error("can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    #[error("too many learner members in cluster")]
    TooManyLearners,
    /// The quorum after the change would rest on members that never started.
    #[error("re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    #[error("unhealthy cluster")]
    Unhealthy,
    #[error("not leader")]
    NotLeader,
    #[error("bad leader transferee")]
    BadTransferee,
    #[error("request timed out, leader transfer took too long")]
    TransferTimeout,
    #[error("this node is already member {member_id:x} of cluster {cluster}")]
    AlreadyJoined { member_id: u64, cluster: String },
    /// The call cannot be carried out as asked; the text names the input and the remedy.
    #[error("{0}")]
    Invalid(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Empty directory: waits for `Bootstrap` or `Join`.
    Unjoined,
    Joined,
    /// A member that has lost a part of its log or state, until the leader has sent it again:
    /// receives, does not vote, serves nothing.
    Repairing,
    /// A member whose data directory another voter does not know: takes no part until most of the
    /// others have accepted or refused it.
    Doubted,
    /// A member whose directory is an older copy, or a new one under an old ID: stays out (W7).
    Stale,
    /// A member whose directory is of an epoch that has ended: neither votes, campaigns nor serves;
    /// it waits to be told to begin the new one, or to be replaced.
    Fenced,
    Removed,
    /// Stopping: transfers leadership and finishes what was accepted.
    Stopping,
}

impl Phase {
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Follower,
    /// Asks for votes, or asks whether to ask.
    Candidate,
    Leader,
    Learner,
}

impl Role {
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

/// What this node knows of one peer. Match and contact are known on the leader only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerView {
    pub id: u64,
    /// Known durable up to here; `None` when this node does not lead.
    pub matched: Option<u64>,
    /// Since it last answered us as leader; `None` when it never has, or this node does not lead.
    pub last_contact: Option<Duration>,
    pub snapshotting: bool,
    /// It fetches again what it has lost, and has no vote meanwhile; known on the leader only.
    pub repairing: bool,
    pub connected: bool,
}

/// A cheap picture of the member, replaced as a whole; fields belong together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    pub phase: Phase,
    /// etcd's 64-bit cluster ID; 0 while unjoined.
    pub cluster_id: u64,
    /// UUID of the cluster's history; `None` while unjoined.
    pub cluster_uuid: Option<[u8; 16]>,
    /// This member; 0 while unjoined.
    pub member_id: u64,
    pub directory_id: [u8; 16],
    pub incarnation: u64,
    /// Which life of the cluster this member belongs to: 1 until a lost quorum was recovered by
    /// hand, which raises it; 0 while unjoined.
    pub epoch: u64,
    pub term: u64,
    /// Who leads; 0 for nobody known.
    pub leader: u64,
    pub role: Role,
    /// A learner that clients were told is one. A voter on its way in or out is a learner to Raft
    /// alone, and serves like any follower.
    pub is_standby: bool,
    pub commit: u64,
    pub applied: u64,
    pub durable: u64,
    pub last: u64,
    pub last_term: u64,
    /// Index of the entry that brought `members` (expected by compare-and-set).
    pub membership_index: u64,
    /// Whether no change of them is under way.
    pub membership_settled: bool,
    pub members: Arc<[Member]>,
    pub peers: Vec<PeerView>,
}

/// A membership with what the leader knows about each member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipView {
    /// Index of the entry that brought `members`: pass it as `expected`.
    pub index: u64,
    /// Whether no change of them is under way.
    pub settled: bool,
    pub term: u64,
    /// Who leads; 0 for nobody known.
    pub leader: u64,
    pub commit: u64,
    pub members: Arc<[Member]>,
    pub peers: Vec<PeerView>,
}

impl MembershipView {
    pub fn member(&self, id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }
}

/// `Bootstrap`: this node becomes the only member of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// UUID of the new history.
    pub cluster_uuid: [u8; 16],
    /// ID of the first member, not zero.
    pub member_id: u64,
    /// Peer URLs of this node; empty for those it was configured with.
    pub peer_urls: Vec<String>,
}

/// `Join`: this node becomes a member that has been added to a running cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    pub cluster_uuid: [u8; 16],
    /// The ID under which it was added, not zero.
    pub member_id: u64,
    /// Peer URLs where members of the cluster may be found.
    pub seeds: Vec<String>,
    /// On a `removed` node: the member ID whose data may be discarded.
    pub displaces: Option<u64>,
}

/// `Recover`: this node begins a later epoch of its cluster as the only member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recover {
    pub cluster_uuid: [u8; 16],
    /// The epoch that begins: the one this node was started with.
    pub epoch: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CanStop {
    pub allowed: bool,
    /// For people: what speaks against it; empty when allowed.
    pub reason: String,
}
