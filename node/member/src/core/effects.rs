//! The effects that the core requests from its driver, and the counts that it reports for metrics.
//!
//! The core does not know how effects are carried out.

use crate::peer::PeerMessage;
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::{EntryId, LogIndex, Persist, SnapshotWanted};

/// What a turn asks of the driver, in the order in which it may be carried out.
#[derive(Default)]
pub struct Effects {
    /// To make durable; report by [`super::Core::persisted`].
    pub persist: Vec<Persist>,
    /// To send; nothing here waits for `persist`.
    pub send: Vec<(u64, PeerMessage)>,
    pub snapshots: Vec<SnapshotWanted>,
    /// Peers that ask for one because their history is damaged.
    pub histories: Vec<SnapshotWanted>,
    /// The log on disk may be released up to here.
    pub release: Option<LogIndex>,
    /// Known to be committed, and durable here: a hint for the next start.
    pub commit: Option<EntryId>,
    pub peers_changed: bool,
    /// The feature level has risen to this, and must be recorded in the identity file.
    pub feature_level: Option<FeatureLevel>,
    /// A repair has come to its end: to be made durable, then [`super::Core::repair_ended`].
    pub repaired: bool,
}

/// What happened since the driver last looked, for metrics.
#[derive(Default)]
pub struct Counts {
    /// Proposals of this node that wait for an answer now.
    pub proposals_pending: usize,
    pub history_damaged: bool,
    pub history_replaced: u64,
    pub applied: usize,
    pub proposed: usize,
    pub reads: usize,
    pub reads_dropped: u64,
    pub slow_reads: u64,
    /// Learners that became voters by a call that this member carried out as leader.
    pub promoted: u64,
    /// Calls to promote that it refused as leader, by why.
    pub promotes_refused: Vec<&'static str>,
    pub proposals_failed: u64,
    pub leases_ended: u64,
    pub leases_expired: u64,
    pub campaigns: u64,
    pub election_won: Option<super::ElectionCause>,
    pub sent: u64,
    pub received: u64,
    pub dropped: u64,
}
