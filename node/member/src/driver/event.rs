//! Every event that can wake a member, as one enum.
//!
//! The driver does not know who produces an event.

use crate::core::input::Input;
use crate::driver::room::Held;
use crate::peer::PeerMessage;
use crate::reply::Reply;
use crate::transport::SnapshotTurn;
use quorate_kv as kv;
use quorate_raft::{LogIndex, PersistId, SnapshotMeta, Term};
use quorate_storage::revision_log::SnapshotReceiver;

pub enum Event {
    /// The core alone is concerned.
    Input(Input),
    /// Messages of one peer, in order.
    Messages {
        from: u64,
        messages: Vec<PeerMessage>,
        /// Room that they take until they are handled.
        held: Held,
    },
    /// A peer has connected to us and says where it is reached.
    PeerConnected { peer: u64, peer_urls: Vec<String> },
    /// Every persist up to here is durable.
    Persisted(PersistId),
    /// A snapshot transfer to a peer has ended; the last index it contained, if it got there.
    SnapshotSent {
        to: u64,
        outcome: Result<LogIndex, ()>,
    },
    /// A whole snapshot has arrived and waits to be installed.
    SnapshotReceived(Box<ReceivedSnapshot>),
    /// The state of a snapshot is on disk and opened, or the one that was there before.
    StateOpened(Box<Result<kv::Store, kv::Fatal>>),
    /// Something in the background failed for good: the process must stop.
    Failed(String),
    /// Stop in good order; `done` is told when everything has been handed over.
    Stop { done: Reply<()> },
}

impl Event {
    /// Whether what follows from it waits for other threads.
    pub const fn waits_for_others(&self) -> bool {
        matches!(self, Self::SnapshotReceived(_) | Self::StateOpened(_))
    }
}

/// A whole snapshot, verified and durable, that waits to be installed.
pub struct ReceivedSnapshot {
    pub from: u64,
    pub term: Term,
    pub meta: SnapshotMeta,
    pub receiver: SnapshotReceiver,
    /// Held until the snapshot is installed, so that no other one touches its files.
    pub turn: SnapshotTurn,
    /// Told the last index installed, or 0.
    pub done: Reply<LogIndex>,
}
