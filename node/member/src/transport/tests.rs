//! Tests the peer protocol between two nodes on loopback.

use crate::peer::{HelloRefusal, PeerMessage, Ticket};
use quorate_base::feature_level::FeatureLevel;
mod callers;
mod codec;
mod first_contact;
mod lanes;
mod limits;
mod names;
mod protocols;
mod proxies;
mod secure;
mod silence;
mod versions;

use super::*;
use crate::metrics::Metrics;
use crate::tls::Port;
pub(crate) use codec::every_message;
use parking_lot::{Condvar, Mutex};
use proptest::prelude::*;
use quorate_base::env::Network;
use quorate_base::env::real::RealNetwork;
use quorate_raft::{Envelope, MemberId, Message, SnapshotMeta, Term};
use quorate_support::wait;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A sink that records its events. It admits every peer except `stale`, unless `met` is set.
#[derive(Default)]
struct Recorder {
    metrics: Metrics,
    state: Mutex<Recorded>,
    changed: Condvar,
    now_ms: AtomicU64,
}

#[derive(Default)]
struct Recorded {
    delivered: Vec<(u64, PeerMessage)>,
    refusals: Vec<(u64, HelloRefusal)>,
    /// While this is set, the thread that delivers entries blocks.
    blocks_entries: bool,
    stale: Option<u64>,
    leader: Option<u64>,
    down: Vec<u64>,
    feature_level: FeatureLevel,
    arriving: Option<(u64, SnapshotTurn)>,
    /// If set, only verified peers are admitted, and this records the incarnation of each.
    met: Option<BTreeMap<u64, PeerIncarnation>>,
    /// The peer URLs that this node finds in any membership that it receives.
    members: BTreeMap<u64, Vec<String>>,
}

const SEEN: PeerStart = PeerStart {
    incarnation: 9,
    boot_nonce: 1,
    seal: [3; 16],
};

impl Recorder {
    fn wait_for(&self, what: &str, done: impl Fn(&Recorded) -> bool) {
        let mut state = self.state.lock();
        let mut patience = 100;
        while !done(&state) {
            let waited = self
                .changed
                .wait_for(&mut state, Duration::from_millis(100));
            patience -= u32::from(waited.timed_out());
            assert!(patience > 0, "{what} did not happen within 10 s");
        }
    }
}

impl Sink for Recorder {
    fn counters(&self, local: MemberId, peer: MemberId) -> PeerMetrics {
        self.metrics.network.peer(local.0, peer.0)
    }

    fn deliver(&self, from: MemberId, messages: Vec<PeerMessage>, _: usize) {
        let mut state = self.state.lock();
        while state.blocks_entries && messages.iter().any(|it| it.lane() == Lane::Entries) {
            self.changed.wait(&mut state);
        }
        state
            .delivered
            .extend(messages.into_iter().map(|message| (from.0, message)));
        self.changed.notify_all();
    }

    fn admit(
        &self,
        _: MemberId,
        peer: MemberId,
        life: PeerIncarnation,
        known: bool,
    ) -> Result<(), HelloRefusal> {
        let mut state = self.state.lock();
        if state.stale == Some(peer.0) {
            return Err(HelloRefusal::Stale(SEEN));
        }
        let Some(met) = &mut state.met else {
            return Ok(());
        };
        match met.get(&peer.0) {
            Some(met) if *met == life => Ok(()),
            Some(_) => Err(HelloRefusal::OtherDirectory),
            None if known => {
                met.insert(peer.0, life);
                Ok(())
            }
            None => Err(HelloRefusal::Unconfirmed),
        }
    }

    fn feature_level(&self) -> FeatureLevel {
        self.state.lock().feature_level
    }

    fn leads(&self, peer: MemberId) -> bool {
        self.state.lock().leader == Some(peer.0)
    }

    fn leader_down(&self, peer: MemberId) {
        self.state.lock().down.push(peer.0);
        self.changed.notify_all();
    }

    fn seen(&self, _: MemberId) -> Option<PeerStart> {
        None
    }

    fn urls_in(&self, membership: &[u8], peer: MemberId) -> Option<Vec<String>> {
        assert_eq!(membership, b"members");
        self.state.lock().members.get(&peer.0).cloned()
    }

    fn refused(&self, _: MemberId, by: MemberId, why: HelloRefusal) {
        self.state.lock().refusals.push((by.0, why));
        self.changed.notify_all();
    }

    fn connected(&self, _: MemberId, _: &[String]) {}

    fn membership(&self) -> Option<Vec<u8>> {
        Some(b"members".to_vec())
    }

    fn begin_snapshot(
        &self,
        from: MemberId,
        _: SnapshotOffer,
        turn: SnapshotTurn,
        _: Beat<'_>,
    ) -> Result<Box<dyn IncomingSnapshot>, TransferError> {
        self.state.lock().arriving = Some((from.0, turn));
        self.changed.notify_all();
        Err(TransferError::Protocol("only its turn is of interest"))
    }

    fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed)
    }
}

/// Queries the node at `url` for the membership.
fn ask(url: &str, tls: Option<&Arc<Port>>) -> Result<(Vec<u8>, u64), ConnectError> {
    Route::new(&Dialer::real(tls.cloned()), &[url.to_owned()]).query_membership()
}

struct Peer {
    transport: Transport,
    recorder: Arc<Recorder>,
    address: SocketAddr,
    tls: Option<Arc<crate::tls::Port>>,
    dialer: Dialer,
}

impl Peer {
    fn start() -> Self {
        Self::start_with(None)
    }

    fn start_with(tls: Option<Arc<crate::tls::Port>>) -> Self {
        Self::start_as(Capabilities::latest(), tls)
    }

    fn start_as(capabilities: Capabilities, tls: Option<Arc<crate::tls::Port>>) -> Self {
        let dialer = Dialer {
            capabilities,
            ..Dialer::real(tls.clone())
        };
        let listener = RealNetwork.listen(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap();
        let recorder = Arc::new(Recorder::default());
        let sink: Arc<dyn Sink> = recorder.clone();
        let port = PeerPort {
            plaintext: Vec::new(),
            listeners: vec![listener],
            dialer: dialer.clone(),
        };
        let transport = Transport::start(port, sink).unwrap();
        Self {
            transport,
            recorder,
            address,
            tls,
            dialer,
        }
    }

    fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    fn route_to(&self, other: &Peer) -> Route {
        Route::new(&self.dialer, &[other.url()])
    }

    fn identify(&mut self, member: u64, uuid: u8) {
        self.identify_as(member, uuid, member);
    }

    fn identify_as(&mut self, member: u64, uuid: u8, boot_nonce: u64) {
        self.identify_in(1, member, uuid, boot_nonce);
    }

    fn identify_in(&mut self, epoch: u64, member: u64, uuid: u8, boot_nonce: u64) {
        let local = self.local(epoch, member, uuid, boot_nonce);
        self.transport.identify(Some(local));
    }

    fn local(&self, epoch: u64, member: u64, uuid: u8, boot_nonce: u64) -> Local {
        Local {
            cluster_uuid: [uuid; 16],
            epoch,
            member: MemberId(member),
            life: OwnIncarnation::new([1; 16], 1, boot_nonce),
            peer_urls: vec![self.url()],
            seeds: Vec::new(),
            addresses: PeerAddresses::default(),
            election_ms: 1000,
            dialer: self.dialer.clone(),
        }
    }

    fn dial(&mut self, other: &Peer, as_member: u64) {
        let peers = BTreeMap::from([(MemberId(as_member), vec![other.url()])]);
        self.transport.set_peers(&peers).unwrap();
    }

    fn wait_for_entries_connection(&self, to: u64) {
        let link = self.transport.links.lock()[&MemberId(to)].clone();
        wait::until(
            "the connection for entries",
            Duration::from_secs(10),
            || link.has_entries_connection(),
        )
        .unwrap();
    }

    fn send(&self, to: u64, message: &PeerMessage) -> Sent {
        let mut frames = Vec::new();
        message.put(&mut frames);
        self.transport
            .send(MemberId(to), message.lane(), frames, message.is_sent_once())
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.transport.stop();
    }
}

#[test]
fn leader_is_reported_down_once_its_transport_stops() {
    let mut leader = Peer::start();
    let mut follower = Peer::start();
    leader.identify(1, 7);
    follower.identify(2, 7);
    follower.recorder.state.lock().leader = Some(1);
    follower.dial(&leader, 1);
    leader.dial(&follower, 2);
    // A connection that the follower accepts after the report causes another report.
    leader.wait_for_entries_connection(2);
    leader.send(2, &PeerMessage::Ping { sent_ns: 1 });
    let recorder = &follower.recorder;
    recorder.wait_for("delivery", |seen| !seen.delivered.is_empty());
    assert!(recorder.state.lock().down.is_empty());
    drop(leader);
    recorder.wait_for("the report", |seen| seen.down == [1]);
}

#[test]
fn at_most_once_messages_are_not_kept_for_a_later_connection() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    a.dial(&b, 2);
    let once: Vec<PeerMessage> = every_message()
        .into_iter()
        .filter(PeerMessage::is_sent_once)
        .collect();
    for message in &once {
        // `Disconnected` guarantees that the message is never sent, so it is safe to resend.
        assert_eq!(a.send(2, message), Sent::Disconnected);
    }
    let ping = PeerMessage::Ping { sent_ns: 1 };
    a.send(2, &ping);
    b.identify(2, 7);
    b.recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
    assert_eq!(b.recorder.state.lock().delivered, [(1, ping)]);
    assert_eq!(
        once.len(),
        26,
        "forwards, calls, lease requests, comparisons, and the messages of protocols 5 to 8"
    );
}

#[test]
fn message_sent_before_connecting_is_delivered_afterward() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    a.dial(&b, 2);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.identify(2, 7);
    b.recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
    assert_eq!(a.send(2, &PeerMessage::Ping { sent_ns: 2 }), Sent::Accepted);
    b.recorder
        .wait_for("delivery", |seen| seen.delivered.len() == 2);
    let expected = [1, 2].map(|sent_ns| (1, PeerMessage::Ping { sent_ns }));
    assert_eq!(b.recorder.state.lock().delivered, expected);
    assert!(a.transport.connection(MemberId(2)).is_some());
}

#[test]
fn only_the_last_message_to_a_disconnected_peer_is_kept() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    a.dial(&b, 2);
    for sent_ns in 1..=100 {
        let sent = a.send(2, &PeerMessage::Ping { sent_ns });
        assert_eq!(sent, Sent::Disconnected);
    }
    b.identify(2, 7);
    b.recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
    a.send(2, &PeerMessage::Ping { sent_ns: 101 });
    b.recorder.wait_for("delivery", |seen| {
        seen.delivered.last() == Some(&(1, PeerMessage::Ping { sent_ns: 101 }))
    });
    let expected = [100, 101].map(|sent_ns| (1, PeerMessage::Ping { sent_ns }));
    assert_eq!(b.recorder.state.lock().delivered, expected);
}

#[test]
fn large_message_arrives_intact_and_in_order() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    b.identify(2, 7);
    a.dial(&b, 2);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.recorder
        .wait_for("connection", |seen| !seen.delivered.is_empty());
    let large = PeerMessage::Forward {
        term: Term(1),
        commands: vec![(Ticket(1), vec![9; 20 << 20].into())],
    };
    a.wait_for_entries_connection(2);
    let next = PeerMessage::CheckForwards {
        term: Term(1),
        first: Ticket(1),
        last: Ticket(1),
    };
    a.send(2, &large);
    a.send(2, &next);
    b.recorder
        .wait_for("delivery", |seen| seen.delivered.len() == 3);
    let seen = b.recorder.state.lock();
    assert_eq!(seen.delivered[1].1, large);
    assert_eq!(seen.delivered[2].1, next);
}

#[test]
fn foreign_stale_and_misdirected_callers_are_rejected_with_a_reason() {
    use HelloRefusal::{OtherCluster, OtherEpoch, OtherMember, Stale};
    let cases = [
        ("another cluster", (1, 2, 8), None, OtherCluster),
        ("another member", (1, 3, 7), None, OtherMember),
        ("a later epoch", (2, 2, 7), None, OtherEpoch),
        ("an earlier epoch", (0, 2, 7), None, OtherEpoch),
        ("a stale copy", (1, 2, 7), Some(1), Stale(SEEN)),
    ];
    for (label, (epoch, member, uuid), stale, expected) in cases {
        let mut a = Peer::start();
        let mut b = Peer::start();
        a.identify(1, 7);
        b.identify_in(epoch, member, uuid, member);
        b.recorder.state.lock().stale = stale;
        a.dial(&b, 2);
        a.recorder
            .wait_for(label, |seen| seen.refusals.contains(&(2, expected)));
        assert!(b.recorder.state.lock().delivered.is_empty(), "{label}");
    }
}

#[test]
fn message_with_a_forged_sender_is_not_delivered() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    b.identify(2, 7);
    a.dial(&b, 2);
    let forged = PeerMessage::Raft(Envelope {
        from: MemberId(3),
        to: MemberId(2),
        term: Term(9),
        message: Message::TimeoutNow,
    });
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.recorder
        .wait_for("connection", |seen| !seen.delivered.is_empty());
    a.send(2, &forged);
    // `b` closes the connection, and `a` then opens a new one that works.
    let mut tries = 0u64;
    while b.recorder.state.lock().delivered.len() == 1 {
        a.send(2, &PeerMessage::Ping { sent_ns: tries });
        tries += 1;
        std::thread::yield_now();
        assert!(tries < 50_000_000, "no good connection came back");
    }
    let seen = b.recorder.state.lock();
    assert!(
        seen.delivered
            .iter()
            .all(|(_, message)| matches!(message, PeerMessage::Ping { .. }))
    );
}

#[test]
fn malformed_input_closes_only_the_offending_connection() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    b.identify(2, 7);
    a.dial(&b, 2);
    for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 64], &[255; 64]] {
        let mut stream = TcpStream::connect(b.address).unwrap();
        stream.write_all(garbage).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_secs(10)))
            .unwrap();
        let mut rest = Vec::new();
        let closed = std::io::Read::read_to_end(&mut stream, &mut rest);
        assert!(closed.is_err() || rest.is_empty(), "answered {rest:?}");
    }
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
}

#[test]
fn a_node_without_identity_may_ask_for_the_membership() {
    let mut b = Peer::start();
    let refused = ask(&b.url(), None).unwrap_err();
    assert!(
        matches!(refused, ConnectError::Refused(HelloRefusal::NotReady)),
        "{refused}"
    );
    b.identify(2, 7);
    let (members, epoch) = ask(&b.url(), None).unwrap();
    assert_eq!((members.as_slice(), epoch), (&b"members"[..], 1));
}

#[test]
fn second_incoming_snapshot_is_rejected_until_the_first_is_released() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    b.identify(2, 7);
    let local = a.transport.who.load_full().unwrap();
    let connect = || connect_snapshot(&local, MemberId(2), &a.route_to(&b));
    let stream = connect().unwrap();
    let offer = SnapshotMessage::Offer {
        term: Term(1),
        meta: SnapshotMeta::default(),
        manifest: Arc::default(),
    };
    let mut bytes = Vec::new();
    offer.put(&mut bytes);
    (&stream).write_all(&bytes).unwrap();
    b.recorder
        .wait_for("the turn", |seen| seen.arriving.is_some());
    // The connection is closed, but the snapshot's files may still be in use.
    drop(stream);
    let refused = connect().err();
    assert!(
        matches!(refused, Some(ConnectError::Refused(HelloRefusal::Busy))),
        "{refused:?}"
    );
    let (from, turn) = b.recorder.state.lock().arriving.take().unwrap();
    assert_eq!(from, 1);
    drop(turn);
    connect().unwrap();
}
