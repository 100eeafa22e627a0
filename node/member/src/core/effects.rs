//! The effects that the core requests from its driver, and the counts that it reports for metrics.

use crate::peer::PeerMessage;
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::{EntryId, LoadWanted, LogIndex, MemberId, Persist, SnapshotWanted};

/// The I/O that the core requests from the driver, in an order in which it may be carried out.
#[derive(Default)]
pub struct Effects {
    /// The writes to make durable. The driver reports completion with [`super::Core::persisted`].
    pub persist: Vec<Persist>,
    /// The messages to send. None of them has to wait for `persist`.
    pub send: Vec<(MemberId, PeerMessage)>,
    pub snapshots: Vec<SnapshotWanted>,
    /// The snapshots that peers have requested because their revision logs are damaged.
    pub histories: Vec<SnapshotWanted>,
    /// The requests for values that peers have sent, and their responses to ours.
    pub values: Vec<(MemberId, PeerMessage)>,
    /// The entries to read from the WAL. The driver passes them to [`super::Core::loaded`].
    pub loads: Vec<LoadWanted>,
    pub release: Option<Release>,
    /// An entry that is committed and locally durable, saved as a hint for the next start.
    pub commit: Option<EntryId>,
    pub peers_changed: bool,
    /// A newly raised feature level, which must be recorded in the identity file.
    pub feature_level: Option<FeatureLevel>,
    /// A repair is complete. The driver makes that durable, then calls
    /// [`super::Core::repair_ended`].
    pub repaired: bool,
}

/// How much of the WAL is no longer needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Release {
    /// A restart does not need the entries up to this index.
    pub up_to: LogIndex,
    /// The entries after this index are kept nevertheless, to rebuild the active segment.
    pub sealed: LogIndex,
    /// The active segment is sealed early if they take this much space.
    pub held_bytes_max: u64,
    /// No follower will be sent the entries up to this index.
    pub trimmed: LogIndex,
}

/// The events since the driver last collected the counts, for metrics.
#[derive(Default)]
pub struct Counts {
    /// The number of this node's proposals that are currently pending.
    pub proposals_pending: usize,
    pub history_replaced: u64,
    pub applied: usize,
    pub proposed: usize,
    pub reads: usize,
    pub reads_dropped: u64,
    pub slow_reads: u64,
    /// The number of learners that this member has promoted to voters while it was the leader.
    pub promoted: u64,
    /// The reason for each promotion that this member rejected as leader.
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
