//! The incoming side of the transport: accepts connections, verifies callers and decodes frames.
//!
//! Each connection has one thread, and the number of connections is limited. All messages that have
//! arrived are delivered as one batch. A frame that is damaged, malformed or from an unknown sender
//! closes its connection and logs one line, with no other effect. This module does not interpret
//! messages.

use super::address::reachable;
use super::closed::Closed;
use super::dialer::{Dialer, HANDSHAKE_TIMEOUT, SILENCE_MAX, expect_silence};
use super::frame::{FRAME_BYTES_MAX, FrameError, FrameReader, HEADER_BYTES};
use super::hello::{HELLO_BYTES_MAX, Hello, HelloReply, Purpose};
use super::liveness::{self, Confirmations, PING, is_timeout};
use super::message::put_membership;
use super::stream::PeerStream;
use super::turn::SnapshotTurn;
use super::{Links, Local, PeerPort, Sink, introduction, probe, transfer};
use crate::metrics::PeerMetrics;
use crate::peer::{HelloRefusal, PROTOCOL_MIN, PeerMessage, Protocol};
use crate::tls::{Port, Side};
use arc_swap::ArcSwapOption;
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::{Thread, sleep, spawn};
use quorate_base::env::{Listener, Socket};
use quorate_raft::MemberId;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// The maximum number of incoming connections, across all peers and purposes.
pub const CONNECTIONS_MAX: usize = 128;
/// The maximum number of messages delivered in one batch. The rest stay in the socket.
const BATCH_MAX: usize = 1024;
/// A batch is delivered once it reaches this many bytes. A single frame can exceed it.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// How long a stop tries to wake an accepting thread.
const WAKE_TIMEOUT: Duration = Duration::from_millis(200);
/// The total time that a caller has to send its hello.
pub(super) const HELLO_MS_MAX: u64 = 5_000;
/// The time limit from a frame's first byte to its last. The largest frame needs about 1 MB/s.
pub(super) const FRAME_MS_MAX: u64 = 60_000;
/// How often a connection that waits for a frame checks that time limit.
const FRAME_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The memory limit for partly received frames, across all connections.
pub(super) const UNFINISHED_BYTES_MAX: usize = 256 << 20;

/// This node's member identity, once it has one. It is shared with the acceptor, which starts
/// earlier.
pub(super) type SharedLocal = ArcSwapOption<Local>;

struct Shared {
    who: Arc<SharedLocal>,
    links: Arc<Links>,
    sink: Arc<dyn Sink>,
    dialer: Dialer,
    stopping: AtomicBool,
    unfinished: AtomicUsize,
    next: AtomicU64,
    /// Open connections by number, the oldest first.
    open: Mutex<BTreeMap<u64, Open>>,
    restarts: probe::Restarts,
    /// A snapshot is arriving, or not installed yet.
    receiving: Arc<AtomicBool>,
}

/// An open connection, kept so that it can be closed.
struct Open {
    stream: Arc<dyn Socket>,
    /// The member that was accepted, and its purpose. It protects the connection from eviction.
    member: Option<(MemberId, Purpose)>,
    /// The URLs in that member's hello.
    advertised: Vec<String>,
}

pub(super) struct Acceptor {
    shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
    threads: Mutex<Vec<Thread>>,
}

impl Acceptor {
    pub(super) fn start(
        port: PeerPort,
        who: Arc<SharedLocal>,
        links: Arc<Links>,
        sink: Arc<dyn Sink>,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            who,
            links,
            sink,
            dialer: port.dialer,
            stopping: AtomicBool::new(false),
            unfinished: AtomicUsize::new(0),
            next: AtomicU64::new(0),
            open: Mutex::new(BTreeMap::new()),
            restarts: probe::Restarts::default(),
            receiving: Arc::default(),
        });
        let mut addresses = Vec::new();
        let mut threads = Vec::new();
        for (listeners, tls) in [
            (port.listeners, &shared.dialer.tls),
            (port.plaintext, &None),
        ] {
            for listener in listeners {
                addresses.push(listener.local_addr()?);
                let shared = Arc::clone(&shared);
                let tls = tls.clone();
                let work = move || accept(&shared, &*listener, tls.as_ref());
                threads.push(spawn("peer-accept", work)?);
            }
        }
        let threads = Mutex::new(threads);
        Ok(Self {
            shared,
            addresses,
            threads,
        })
    }

    pub(super) fn stop(&self) {
        if self.shared.stopping.swap(true, Ordering::AcqRel) {
            return;
        }
        for open in self.shared.open.lock().values() {
            open.stream.shutdown(Shutdown::Both);
        }
        for address in &self.addresses {
            // Connect to the port to wake the accepting thread, so that it sees the stop request.
            let network = &self.shared.dialer.network;
            let _ = network.connect(reachable(*address), WAKE_TIMEOUT);
        }
        // Join the accepting threads, so that the ports are free on return.
        for thread in self.threads.lock().drain(..) {
            thread.join();
        }
    }

    /// Returns the URLs that `peer` has advertised on its latest open connection.
    pub(super) fn advertised_by(&self, peer: MemberId) -> Vec<String> {
        let open = self.shared.open.lock();
        let latest = open.values().rfind(|open| open.has_messages_of(peer));
        latest.map_or_else(Vec::new, |open| open.advertised.clone())
    }

    pub(super) fn disconnect(&self, peer: MemberId) {
        for open in self.shared.open.lock().values() {
            if open.has_messages_of(peer) {
                open.stream.shutdown(Shutdown::Both);
            }
        }
    }
}

impl Drop for Acceptor {
    fn drop(&mut self) {
        self.stop();
    }
}

fn accept(shared: &Arc<Shared>, listener: &dyn Listener, tls: Option<&Arc<Port>>) {
    loop {
        let accepted = listener.accept();
        if shared.stopping.load(Ordering::Acquire) {
            return;
        }
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer connection");
                // Typically out of descriptors: do not spin.
                sleep(Duration::from_millis(50));
                continue;
            }
        };
        let number = shared.next.fetch_add(1, Ordering::Relaxed);
        {
            let mut open = shared.open.lock();
            if open.len() >= CONNECTIONS_MAX && !make_room(&mut open) {
                tracing::warn!(
                    %from,
                    "rejected a peer connection: the limit of {CONNECTIONS_MAX} is reached"
                );
                continue;
            }
            let stream = Arc::clone(&stream);
            let member = None;
            open.insert(
                number,
                Open {
                    stream,
                    member,
                    advertised: Vec::new(),
                },
            );
        }
        let thread = Arc::clone(shared);
        let tls = tls.cloned();
        let spawned = spawn("peer-receive", move || {
            if let Err(reason) = serve(&thread, number, from, &stream, tls.as_deref()) {
                report(&thread, from, &reason);
            }
            stream.shutdown(Shutdown::Both);
            if let Some(peer) = unregister(&thread, number)
                && !thread.stopping.load(Ordering::Acquire)
            {
                probe::check_port(&*thread.sink, &thread.links, peer);
            }
        });
        if let Err(error) = spawned {
            tracing::warn!(%error, "cannot serve a peer connection");
            shared.open.lock().remove(&number);
        }
    }
}

fn report(shared: &Shared, from: SocketAddr, reason: &Closed) {
    match (reason, &shared.dialer.tls) {
        (Closed::Frame(FrameError::Closed) | Closed::Stopping, _) => {}
        // The dialing side logs these rejections, or retries with an older protocol.
        (
            Closed::Refused(
                HelloRefusal::NotReady | HelloRefusal::Version | HelloRefusal::FeatureLevel(_),
            ),
            _,
        ) => {
            tracing::debug!(%from, %reason, "peer connection closed");
        }
        (Closed::Tls(failure), Some(port)) => port.failed(Side::Accept, &from, failure),
        _ => tracing::warn!(%from, %reason, "peer connection closed"),
    }
}

/// Closes the oldest connection of an unidentified caller, and returns whether there was one. This
/// keeps idle connections from locking out a peer.
fn make_room(open: &mut BTreeMap<u64, Open>) -> bool {
    let unidentified = open.iter().find(|(_, open)| open.member.is_none());
    let Some(number) = unidentified.map(|(number, _)| *number) else {
        return false;
    };
    if let Some(unidentified) = open.remove(&number) {
        // The connection's thread then reads the end of the stream and exits.
        unidentified.stream.shutdown(Shutdown::Both);
    }
    true
}

fn serve(
    shared: &Shared,
    number: u64,
    address: SocketAddr,
    socket: &Arc<dyn Socket>,
    tls: Option<&Port>,
) -> Result<(), Closed> {
    socket.set_silence_max(SILENCE_MAX)?;
    let stream = match tls {
        None => PeerStream::plain(Arc::clone(socket)),
        Some(port) => PeerStream::accept(Arc::clone(socket), port).map_err(Closed::Tls)?,
    };
    socket.set_read_timeout(HANDSHAKE_TIMEOUT)?;
    socket.set_write_timeout(HANDSHAKE_TIMEOUT)?;
    let mut reader = FrameReader::new(&stream);
    reader.limit(HELLO_BYTES_MAX);
    let began_ms = shared.sink.now_ms();
    let unconfirmed = &mut Confirmations::new(None);
    await_frame(
        shared,
        &mut reader,
        unconfirmed,
        Some(began_ms),
        HELLO_MS_MAX,
    )?;
    let ours = &shared.dialer.capabilities;
    let hello = Hello::decode(reader.next_frame()?)?;
    let hello = hello.filter(|hello| hello.capabilities.protocol <= ours.protocol);
    let local = shared.who.load_full();
    let (refusal, turn) = admit(shared, local.as_deref(), hello.as_ref());
    // Register before the reply, after which the caller can send messages and exit.
    if let (None, Some(hello)) = (refusal, &hello)
        && hello.purpose.is_a_members()
    {
        register(shared, number, hello);
    }
    let mut bytes = Vec::new();
    reply(shared, local.as_deref(), hello.as_ref(), refusal).put(&mut bytes);
    let mut writer = &stream;
    writer.write_all(&bytes)?;
    let (hello, local) = match (refusal, hello, local) {
        (None, Some(hello), Some(local)) => (hello, local),
        (refusal, ..) => return Err(Closed::Refused(refusal.unwrap_or(HelloRefusal::NotReady))),
    };
    reader.limit(FRAME_BYTES_MAX);
    match hello.purpose {
        Purpose::Confirm => Ok(()),
        Purpose::Query => {
            let mut bytes = Vec::new();
            let encoded = shared.sink.membership().ok_or(Closed::Stopping)?;
            put_membership(&encoded, &mut bytes);
            writer.write_all(&bytes)?;
            Ok(())
        }
        Purpose::Snapshot => {
            expect_silence(&**socket)?;
            if let Some(turn) = turn {
                let to = local.member;
                let from = hello.caller();
                transfer::receive(&*shared.sink, to, from, turn, &mut reader, &stream);
            }
            Ok(())
        }
        Purpose::Messages | Purpose::Entries => {
            if hello.purpose == Purpose::Messages {
                shared.restarts.check(&*shared.sink, &hello);
                shared.sink.connected(hello.caller(), &hello.peer_urls);
                let link = shared.links.lock().get(&hello.caller()).cloned();
                link.inspect(|link| link.called(address.ip(), &hello));
            }
            socket.set_read_timeout(FRAME_CHECK_INTERVAL)?;
            let confirmed = liveness::is_supported(&hello.capabilities).then_some(&stream);
            let confirmations = Confirmations::new(confirmed);
            receive(shared, &local, hello.caller(), &mut reader, confirmations)
        }
    }
}

fn reply(
    shared: &Shared,
    local: Option<&Local>,
    hello: Option<&Hello>,
    refusal: Option<HelloRefusal>,
) -> HelloReply {
    let admitted = hello.filter(|hello| refusal.is_none() && hello.purpose.is_a_members());
    // Every caller can read a reply in the oldest protocol.
    let protocol = hello.map_or(PROTOCOL_MIN, |hello| hello.capabilities.protocol);
    HelloReply {
        refusal,
        member: local.map_or(0, |local| local.member.0),
        epoch: local.map_or(0, |local| local.epoch),
        life: (local.zip(admitted)).map(|(local, hello)| local.life.told_to(hello.from)),
        capabilities: shared.dialer.capabilities.speaking(protocol),
    }
}

/// The memory reserved for a partly received frame. Dropping it releases the reservation.
struct Unfinished<'a> {
    all: &'a AtomicUsize,
    bytes: usize,
}

impl Unfinished<'_> {
    /// Grows the reservation to `bytes`. Returns whether all connections are within the limit.
    fn grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.bytes);
        self.bytes += more;
        self.all.fetch_add(more, Ordering::Relaxed) + more <= UNFINISHED_BYTES_MAX
    }
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Waits until a complete frame has arrived. A connection may be idle between frames, but a frame
/// must complete within `ms_max` of its start. If `began_ms` is set, the limit counts from then.
fn await_frame(
    shared: &Shared,
    reader: &mut FrameReader<&PeerStream>,
    confirmations: &mut Confirmations<'_>,
    mut began_ms: Option<u64>,
    ms_max: u64,
) -> Result<(), Closed> {
    let mut room = Unfinished {
        all: &shared.unfinished,
        bytes: 0,
    };
    loop {
        let advanced = reader.advance();
        let now_ms = shared.sink.now_ms();
        if advanced.is_ok() {
            confirmations.confirm(now_ms);
        }
        match advanced {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            // The read timeout only serves to check the time limit below.
            Err(FrameError::Io(error)) if is_timeout(&error) => {}
            Err(other) => return Err(other.into()),
        }
        let bytes = reader.unfinished_bytes();
        if !room.grow_to(bytes) {
            return Err(Closed::NoRoom);
        }
        if bytes > 0 {
            began_ms.get_or_insert(now_ms);
        }
        if began_ms.is_some_and(|began_ms| began_ms + ms_max <= now_ms) {
            return Err(Closed::Slow);
        }
    }
}

/// Records who uses a connection. It closes an older stream of messages with the same purpose.
fn register(shared: &Shared, number: u64, hello: &Hello) {
    let member = (hello.caller(), hello.purpose);
    let mut open = shared.open.lock();
    for (other, open) in open.iter_mut() {
        if *other == number {
            open.member = Some(member);
            open.advertised.clone_from(&hello.peer_urls);
        } else if open.member == Some(member) && hello.purpose != Purpose::Snapshot {
            open.stream.shutdown(Shutdown::Both);
        }
    }
}

/// Forgets a connection. Returns its peer if this was the last one with that peer's messages. Until
/// then, a late message could make this member follow a leader that it has reported as down.
fn unregister(shared: &Shared, number: u64) -> Option<MemberId> {
    let mut open = shared.open.lock();
    let ended = open.remove(&number)?;
    let (peer, _) = ended.member?;
    let has_other = open.values().any(|other| other.has_messages_of(peer));
    (ended.has_messages_of(peer) && !has_other).then_some(peer)
}

impl Open {
    fn has_messages_of(&self, peer: MemberId) -> bool {
        matches!(self.member, Some((from, Purpose::Messages | Purpose::Entries)) if from == peer)
    }
}

/// Aborts another member's snapshot transfer if `caller` is the leader, which then retries. A
/// former leader may hang in the middle of its transfer (D5).
fn make_way(shared: &Shared, caller: MemberId) {
    if !shared.sink.leads(caller) {
        return;
    }
    for open in shared.open.lock().values() {
        if matches!(open.member, Some((from, Purpose::Snapshot)) if from != caller) {
            open.stream.shutdown(Shutdown::Both);
        }
    }
}

/// Decides whether to accept a caller. Only one caller at a time may send a snapshot.
fn admit(
    shared: &Shared,
    local: Option<&Local>,
    hello: Option<&Hello>,
) -> (Option<HelloRefusal>, Option<SnapshotTurn>) {
    let brings_snapshot = hello.is_some_and(|hello| hello.purpose == Purpose::Snapshot);
    let refusal = refusal(shared, local, hello);
    match refusal.or_else(|| level_refusal(shared, hello?)) {
        None if brings_snapshot => match SnapshotTurn::take(&shared.receiving) {
            Some(turn) => (None, Some(turn)),
            None => {
                make_way(shared, hello.map_or(MemberId(0), Hello::caller));
                (Some(HelloRefusal::Busy), None)
            }
        },
        refusal => (refusal, None),
    }
}

/// Rejects a caller that could not apply the log or open a snapshot of this cluster.
fn level_refusal(shared: &Shared, hello: &Hello) -> Option<HelloRefusal> {
    let caller = &hello.capabilities;
    let level = shared.sink.feature_level();
    if caller.max_level >= level || hello.purpose == Purpose::Confirm {
        None
    } else if !caller.supports(Protocol::FEATURE_LEVELS) {
        Some(HelloRefusal::Version)
    } else {
        Some(HelloRefusal::FeatureLevel(level))
    }
}

fn refusal(shared: &Shared, local: Option<&Local>, hello: Option<&Hello>) -> Option<HelloRefusal> {
    let Some(hello) = hello else {
        return Some(HelloRefusal::Version);
    };
    if shared.stopping.load(Ordering::Acquire) {
        return Some(HelloRefusal::NotReady);
    }
    let Some(local) = local else {
        return Some(HelloRefusal::NotReady);
    };
    if hello.purpose == Purpose::Query {
        return None;
    }
    if hello.cluster_uuid != local.cluster_uuid {
        return Some(HelloRefusal::OtherCluster);
    }
    let caller = hello.caller();
    if hello.to != local.member.0 || caller == local.member || caller == MemberId(0) {
        return Some(HelloRefusal::OtherMember);
    }
    if hello.epoch != local.epoch {
        return Some(HelloRefusal::OtherEpoch);
    }
    if let Some(seen) = hello.seen
        && local.life.is_outlived_by(hello.from, &seen)
    {
        // Even an unverified caller can prove this directory stale: the proof cannot be forged.
        let why = HelloRefusal::Stale(seen);
        shared.sink.refused(local.member, caller, why);
        return Some(HelloRefusal::NotReady);
    }
    if hello.purpose == Purpose::Confirm {
        let ours = introduction::is_ours(local, hello);
        return (!ours).then_some(HelloRefusal::Unconfirmed);
    }
    let sink = &*shared.sink;
    match sink.admit(local.member, caller, hello.life, false) {
        Err(HelloRefusal::Unconfirmed)
            if introduction::is_confirmed(local, &shared.links, sink, hello) =>
        {
            sink.admit(local.member, caller, hello.life, true).err()
        }
        other => other.err(),
    }
}

fn receive(
    shared: &Shared,
    local: &Local,
    from: MemberId,
    reader: &mut FrameReader<&PeerStream>,
    confirmations: Confirmations<'_>,
) -> Result<(), Closed> {
    let counters = shared.sink.counters(local.member, from);
    let ended = receive_batches(shared, local, from, reader, confirmations, &counters);
    if !matches!(
        ended,
        Err(Closed::Frame(FrameError::Closed) | Closed::Stopping)
    ) {
        counters.received_failures.inc();
    }
    ended
}

fn receive_batches(
    shared: &Shared,
    local: &Local,
    from: MemberId,
    reader: &mut FrameReader<&PeerStream>,
    mut confirmations: Confirmations<'_>,
    counters: &PeerMetrics,
) -> Result<(), Closed> {
    loop {
        let mut batch = Vec::new();
        let mut bytes = 0;
        await_frame(shared, reader, &mut confirmations, None, FRAME_MS_MAX)?;
        loop {
            let frame = reader.next_frame()?;
            bytes += HEADER_BYTES + frame.len();
            if frame == PING {
                confirmations.confirm_now();
                break;
            }
            let message = PeerMessage::decode(frame)?;
            if let PeerMessage::Raft(envelope) = &message {
                if envelope.from != from {
                    return Err(Closed::Impostor {
                        found: envelope.from,
                        expected: from,
                    });
                }
                if envelope.to != local.member {
                    return Err(Closed::Misdelivered(envelope.to));
                }
            }
            batch.push(message);
            if batch.len() >= BATCH_MAX || bytes >= BATCH_BYTES_MAX || !reader.has_frame() {
                break;
            }
        }
        if shared.stopping.load(Ordering::Acquire) {
            return Err(Closed::Stopping);
        }
        counters.received_bytes.inc_by(bytes as u64);
        shared.sink.deliver(from, batch, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn f14_partly_received_frames_share_one_memory_budget() {
        let all = AtomicUsize::new(0);
        let room = || Unfinished {
            all: &all,
            bytes: 0,
        };
        let mut one = room();
        let mut other = room();
        assert!(one.grow_to(1 << 20) && one.grow_to(UNFINISHED_BYTES_MAX));
        assert!(!other.grow_to(1));
        drop((one, other));
        assert!(room().grow_to(UNFINISHED_BYTES_MAX), "it comes back");
    }
}
