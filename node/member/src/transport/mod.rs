//! The peer transport: length-prefixed, checksummed frames over TCP.
//!
//! Two members use two connections in each direction: one for log entries, and one for all other
//! messages. Each snapshot gets a separate connection too. Heartbeats therefore never wait behind
//! bulk data. The scheme of a URL decides whether TLS is used.
//!
//! ```text
//! member A                          member B
//! sender   ── hello ──────────────▶ receiver
//!          ◀─ accept or reject ────
//!          ── messages ───────────▶
//! receiver ◀─ the same from B ───── sender
//! ```
//!
//! Every connection starts with a hello that identifies the cluster, both members, and the
//! incarnation of the caller's data directory (W7). Unknown callers, stale copies and removed
//! members are rejected before their first message. A rejection reveals nothing that would help the
//! caller impersonate another member.
//!
//! The transport never blocks the member. If a peer is too slow, its connection is dropped, and
//! Raft resends what is needed. The transport does not depend on Raft's rules or on storage.

use crate::peer::{Capabilities, HelloRefusal, Lane, PeerMessage};
use quorate_base::feature_level::FeatureLevel;
use quorate_base::incarnation::{OwnIncarnation, PeerIncarnation, PeerStart};
use quorate_raft::MemberId;
mod address;
mod closed;
mod dialer;
mod frame;
mod hello;
mod introduction;
mod liveness;
mod message;
mod negotiation;
mod outbound;
mod probe;
mod receiver;
mod route;
mod sender;
mod snapshot_message;
mod stream;
mod transfer;
mod turn;

#[cfg(test)]
pub(crate) use dialer::connect_snapshot;
pub use dialer::{ConnectError, Dialer};
pub use frame::{FRAME_BYTES_MAX, FrameError, FrameReader, HEADER_BYTES, put_frame};
pub use hello::{Hello, HelloReply, Purpose};
pub use outbound::Sent;
pub use quorate_base::codec::DecodeError;
pub(crate) use route::Route;
#[cfg(any(test, feature = "testing"))]
pub(crate) use snapshot_message::SnapshotMessage;
#[cfg(test)]
pub(crate) use stream::PeerStream;
pub(crate) use transfer::{BEAT, Beat, IncomingSnapshot, send_snapshot};
pub use transfer::{SnapshotOffer, TransferError};
pub(crate) use turn::SnapshotTurn;

use crate::metrics::PeerMetrics;
use quorate_base::env::Listener;
use quorate_base::env::locks::Mutex;
use quorate_storage::{PeerAddress, PeerAddresses};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// This member's identity toward its peers. It does not change while the member runs.
#[derive(Clone)]
pub struct Local {
    /// The UUID of this member's cluster. Peers with a different UUID are rejected.
    pub cluster_uuid: [u8; 16],
    /// The cluster's epoch. Peers in a different epoch are rejected.
    pub epoch: u64,
    /// The member ID of this node.
    pub member: MemberId,
    /// Identifies this data directory and its current start, so peers can detect a stale copy.
    pub life: OwnIncarnation,
    /// The URLs that this member advertises to its peers.
    pub peer_urls: Vec<String>,
    /// The peer URLs from when this member joined. They are queried if no known member responds.
    pub seeds: Vec<String>,
    /// Where the peers were reached before this start.
    pub addresses: PeerAddresses,
    /// The election timeout. A connection that is silent for twice as long is replaced.
    pub election_ms: u64,
    /// Opens this member's outgoing peer connections.
    pub dialer: Dialer,
}

/// The network endpoints that a member uses to communicate with its peers.
pub struct PeerPort {
    /// The bound sockets that accept peer connections, one for each listen address.
    pub listeners: Vec<Box<dyn Listener>>,
    /// Further sockets, which accept connections without TLS.
    pub plaintext: Vec<Box<dyn Listener>>,
    /// Opens outgoing connections. Its TLS settings also apply to callers on `listeners`.
    pub dialer: Dialer,
}

impl Local {
    fn hello(&self, to: MemberId, purpose: Purpose) -> Hello {
        Hello {
            cluster_uuid: self.cluster_uuid,
            epoch: self.epoch,
            from: self.member.0,
            to: to.0,
            life: self.life.told_to(to.0),
            seen: None,
            purpose,
            peer_urls: self.peer_urls.clone(),
            capabilities: self.dialer.capabilities.clone(),
        }
    }
}

/// Receives messages and connection events. Called on the transport's threads, and must not block.
pub(crate) trait Sink: Send + Sync {
    /// Delivers one peer's messages in order, with their encoded size in `bytes`. They may be
    /// dropped if the queue is full.
    fn deliver(&self, from: MemberId, messages: Vec<PeerMessage>, bytes: usize);
    fn counters(&self, local: MemberId, peer: MemberId) -> PeerMetrics;
    /// Decides whether this incarnation of a peer may connect, and durably records the latest one.
    /// `known` means that the peer's identity was verified at its known address.
    ///
    /// # Errors
    /// The reason for the rejection. A new, unverified peer gets [`HelloRefusal::Unconfirmed`].
    fn admit(
        &self,
        local: MemberId,
        peer: MemberId,
        life: PeerIncarnation,
        known: bool,
    ) -> Result<(), HelloRefusal>;
    /// Returns the feature level that every peer must support.
    fn feature_level(&self) -> FeatureLevel;
    fn seen(&self, peer: MemberId) -> Option<PeerStart>;
    /// Whether a peer leads, as far as is known here.
    fn leads(&self, peer: MemberId) -> bool;
    /// Returns the URLs of `peer` in an encoded membership that another member has sent.
    fn urls_in(&self, membership: &[u8], peer: MemberId) -> Option<Vec<String>>;
    /// Reports that the peer `by` has rejected this node as `member`, or has proved it stale.
    fn refused(&self, member: MemberId, by: MemberId, why: HelloRefusal);
    fn connected(&self, peer: MemberId, peer_urls: &[String]);
    /// Reports that the leader's process has exited: its port is closed, or it has restarted.
    fn leader_down(&self, peer: MemberId);
    /// The replicated membership, encoded, for a node that asks; `None` while there is none.
    fn membership(&self) -> Option<Vec<u8>>;
    /// Starts receiving a snapshot that a peer offers. No other one is accepted until `turn` is
    /// dropped. This and the rest of the transfer run on the connection's thread, and may block.
    fn begin_snapshot(
        &self,
        from: MemberId,
        offer: SnapshotOffer,
        turn: SnapshotTurn,
        beat: Beat<'_>,
    ) -> Result<Box<dyn IncomingSnapshot>, TransferError>;
    fn now_ms(&self) -> u64;
}

pub(crate) struct Transport {
    who: Arc<receiver::SharedLocal>,
    sink: Arc<dyn Sink>,
    acceptor: receiver::Acceptor,
    links: Arc<Links>,
}

/// The outgoing links by member ID. The acceptor notifies a link when its peer calls.
type Links = Mutex<BTreeMap<MemberId, Arc<sender::Link>>>;

impl Transport {
    /// Starts listening. Callers are rejected with `NotReady` until [`Transport::identify`].
    pub fn start(port: PeerPort, sink: Arc<dyn Sink>) -> io::Result<Self> {
        let who = Arc::new(receiver::SharedLocal::empty());
        let links = Arc::new(Links::default());
        let acceptor = receiver::Acceptor::start(
            port,
            Arc::clone(&who),
            Arc::clone(&links),
            Arc::clone(&sink),
        )?;
        Ok(Self {
            who,
            sink,
            acceptor,
            links,
        })
    }

    /// Sets this node's member identity. `None` clears it, when the member is removed or stopping.
    pub fn identify(&self, local: Option<Local>) {
        let is_leaving = local.is_none();
        // Clear the identity before closing links, as followers then probe this port immediately.
        self.who.store(local.map(Arc::new));
        if is_leaving {
            let mut links = self.links.lock();
            links.values().for_each(|link| link.close());
            links.clear();
        }
    }

    /// Makes the set of outgoing links equal to `peers` (member ID to peer URLs; an entry without
    /// URLs keeps those already known).
    pub fn set_peers(&self, peers: &BTreeMap<MemberId, Vec<String>>) -> io::Result<()> {
        let Some(local) = self.who.load_full() else {
            return Ok(());
        };
        let mut links = self.links.lock();
        links.retain(|id, link| {
            let stays = peers.contains_key(id);
            if !stays {
                link.close();
            }
            stays
        });
        for (&id, urls) in peers {
            match links.get(&id) {
                Some(link) => link.set_urls(urls),
                None if id == local.member || urls.is_empty() => {}
                None => {
                    let local = Arc::clone(&local);
                    let sink = Arc::clone(&self.sink);
                    // The peer may have connected already, and does not repeat its hello.
                    let advertised = self.acceptor.advertised_by(id);
                    let link = sender::Link::start(id, urls.clone(), advertised, local, sink)?;
                    links.insert(id, link);
                }
            }
        }
        Ok(())
    }

    /// Sends whole frames to a peer without blocking; see [`Sent`].
    pub fn send(&self, to: MemberId, lane: Lane, frames: Vec<u8>, must_connect: bool) -> Sent {
        let link = self.links.lock().get(&to).cloned();
        match link {
            Some(link) => link.send(lane, frames, must_connect),
            None => Sent::Disconnected,
        }
    }

    /// Returns when the outgoing connection to `peer` was established, in ms of the process clock,
    /// and the capabilities that the peer sent on it. Returns `None` without a connection.
    pub fn connection(&self, peer: MemberId) -> Option<(u64, Capabilities)> {
        let link = self.links.lock().get(&peer).cloned();
        link?.connection()
    }

    /// Returns whether the host of `peer` responds, but no member runs there.
    pub fn is_refused(&self, peer: MemberId) -> bool {
        let link = self.links.lock().get(&peer).cloned();
        link.is_some_and(|link| link.is_refused())
    }

    /// Returns the last working address of each peer.
    pub fn addresses(&self) -> Vec<(MemberId, PeerAddress)> {
        let links = self.links.lock();
        let links = links.iter();
        let addresses = links.filter_map(|(id, link)| Some((*id, link.address()?)));
        addresses.collect()
    }

    /// Returns how a peer is reached, or `None` if no URL of it is known.
    pub fn route(&self, peer: MemberId) -> Option<Route> {
        let link = self.links.lock().get(&peer).cloned();
        Some(link?.route())
    }

    /// Closes the incoming connections of a peer that was removed.
    pub fn disconnect(&self, peer: MemberId) {
        self.acceptor.disconnect(peer);
    }

    /// Closes everything; threads end soon after.
    pub fn stop(&self) {
        self.identify(None);
        self.acceptor.stop();
    }
}

#[cfg(test)]
pub(crate) mod tests;
