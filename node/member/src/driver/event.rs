//! Every event that can wake a member, as one enum.

use crate::core::input::Input;
use crate::driver::room::Held;
use crate::peer::PeerMessage;
use crate::reply::Reply;
use crate::transport::SnapshotTurn;
use quorate_kv as kv;
use quorate_raft::{Entry, LoadWanted, LogIndex, MemberId, PersistId, SnapshotMeta, Term};
use quorate_storage::revision_log::SnapshotReceiver;

pub enum Event {
    /// An input that is passed directly to the core.
    Input(Input),
    Messages {
        from: MemberId,
        messages: Vec<PeerMessage>,
        /// The memory budget that the messages hold until they are handled.
        held: Held,
    },
    /// A peer has connected to this member and reported its peer URLs.
    PeerConnected {
        peer: MemberId,
        peer_urls: Vec<String>,
    },
    /// Every write up to this one is durable.
    Persisted(PersistId),
    /// Entries were read from the WAL for a peer.
    Loaded(LoadWanted, std::io::Result<Vec<Entry>>),
    /// A snapshot transfer to a peer has ended. On success, `outcome` is the snapshot's last index.
    SnapshotSent {
        to: MemberId,
        outcome: Result<LogIndex, ()>,
    },
    /// A complete snapshot has arrived and waits to be installed.
    SnapshotReceived(Box<ReceivedSnapshot>),
    /// A state has been opened: either the snapshot's, which is now on disk, or the previous one.
    StateOpened(Box<Result<kv::Store, kv::Fatal>>),
    /// A background task has failed permanently, so the process must stop.
    Failed(String),
    /// Shut down gracefully. `done` is notified when the shutdown is complete.
    Stop { done: Reply<()> },
}

impl Event {
    /// Returns whether handling this event blocks on other threads.
    pub const fn waits_for_others(&self) -> bool {
        matches!(self, Self::SnapshotReceived(_) | Self::StateOpened(_))
    }
}

/// A complete snapshot, verified and durable, that waits to be installed.
pub struct ReceivedSnapshot {
    pub from: MemberId,
    pub term: Term,
    pub meta: SnapshotMeta,
    pub receiver: SnapshotReceiver,
    /// Held until the snapshot is installed, so that no other one touches its files.
    pub turn: SnapshotTurn,
    /// Receives the last index of the installed snapshot, or 0 if it was not installed.
    pub done: Reply<LogIndex>,
}
