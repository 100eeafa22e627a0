//! The outgoing side of the transport: one dialed connection and a bounded backlog per peer.
//!
//! The thread that runs the member writes directly to the socket if that does not block. The rest
//! waits in the backlog for the link's own thread, which also dials and encrypts large chunks.
//!
//! If the backlog exceeds its limit, the connection is dropped instead of blocking the member. Raft
//! resends what is needed. This module assumes that each chunk contains complete frames, and does
//! not interpret them.

use super::dialer::{ConnectError, query_membership};
use super::hello::{Hello, Purpose};
use super::stream::PeerStream;
use super::{Local, Route, Sink};
use crate::metrics::PeerMetrics;
use crate::peer::{Capabilities, HelloRefusal};
use crate::tls::Side;
use quorate_base::env::locks::{Condvar, Mutex};
use quorate_base::env::threads::spawn;
use quorate_base::incarnation::PeerIncarnation;
use quorate_kv::Members;
use std::collections::{BTreeSet, VecDeque};
use std::io::{self, Write};
use std::net::{IpAddr, Shutdown};
use std::sync::Arc;
use std::time::Duration;

/// The maximum bytes queued for a slow connection.
pub const BACKLOG_BYTES_MAX: usize = 64 << 20;
/// The maximum bytes kept for a disconnected peer. Only the latest frames are kept, because a
/// returning peer would otherwise respond to every heartbeat that it missed.
pub const BACKLOG_DISCONNECTED_BYTES_MAX: usize = 256 << 10;
/// The maximum bytes of the backlog that are combined into one write.
const PIECE_BYTES_MAX: usize = 256 << 10;
/// Longest time a blocking write may take before the connection is given up.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before the first redial of a peer. It doubles after each failure, up to a maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

type Connected = (PeerStream, PeerIncarnation, Capabilities);

struct State {
    /// The URLs in the membership.
    urls: Vec<String>,
    /// The URLs in the peer's last hello. They differ after a restart at another address.
    advertised: Vec<String>,
    /// The route of the last connection.
    route: Option<Route>,
    stream: Option<Arc<PeerStream>>,
    life: Option<PeerIncarnation>,
    /// When `stream` was established, in ms, and the capabilities of the process at its other end.
    connection: Option<(u64, Capabilities)>,
    /// The IP address and incarnation of the peer's last call, until that address has been dialed.
    caller: Option<(IpAddr, PeerIncarnation)>,
    backlog: VecDeque<Vec<u8>>,
    backlog_bytes: usize,
    /// The link's thread is writing, so no other thread may write.
    writing: bool,
    closed: bool,
}

pub(super) struct Link {
    peer: u64,
    local: Arc<Local>,
    sink: Arc<dyn Sink>,
    counters: PeerMetrics,
    state: Mutex<State>,
    wake: Condvar,
}

/// The outcome of an attempt to send to a peer. It never confirms delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// Written, or waiting for a live connection.
    Accepted,
    /// There is no connection, and nothing was sent. Without `must_connect`, the frames may go
    /// later.
    Disconnected,
}

impl Link {
    pub(super) fn start(
        peer: u64,
        urls: Vec<String>,
        local: Arc<Local>,
        sink: Arc<dyn Sink>,
    ) -> io::Result<Arc<Self>> {
        let state = State {
            urls,
            advertised: Vec::new(),
            route: None,
            stream: None,
            life: None,
            connection: None,
            caller: None,
            backlog: VecDeque::new(),
            backlog_bytes: 0,
            writing: false,
            closed: false,
        };
        let counters = sink.counters(local.member, peer);
        let link = Arc::new(Self {
            counters,
            peer,
            local,
            sink,
            state: Mutex::new(state),
            wake: Condvar::new(),
        });
        let thread = Arc::clone(&link);
        spawn(&format!("peer-{peer:x}"), move || thread.run()).map(|_| link)
    }

    pub(super) fn connection(&self) -> Option<(u64, Capabilities)> {
        self.state.lock().connection.clone()
    }

    pub(super) fn route(&self) -> Route {
        let state = self.state.lock();
        let stored = || self.route_to(&state.urls, &state.advertised);
        state.route.clone().unwrap_or_else(stored)
    }

    fn route_to(&self, urls: &[String], advertised: &[String]) -> Route {
        Route {
            dialer: self.local.dialer.toward(urls, advertised),
            urls: urls.to_vec(),
            place: None,
        }
    }

    /// Replaces the addresses; the next dial uses them.
    pub(super) fn set_urls(&self, urls: &[String]) {
        let mut state = self.state.lock();
        if !urls.is_empty() && state.urls != urls {
            state.urls = urls.to_vec();
            self.wake.notify_one();
        }
    }

    /// Handles a call from the peer at `from`. A connection to an earlier incarnation is closed,
    /// because that process has exited even if the network never reports it. `from` is dialed next,
    /// because it shows the peer's new address before DNS does.
    pub(super) fn called(&self, from: IpAddr, hello: &Hello) {
        let (mut state, life) = (self.state.lock(), hello.life);
        state.advertised.clone_from(&hello.peer_urls);
        if state.stream.is_none() {
            state.caller = Some((from, life));
            self.wake.notify_one();
        } else if state.life != Some(life) {
            state.caller = Some((from, life));
            self.drop_stream(&mut state);
        }
    }

    /// Sends complete frames without blocking. With `must_connect`, they are dropped if there is no
    /// connection, so that the caller knows that they were not sent.
    pub(super) fn send(&self, mut frames: Vec<u8>, must_connect: bool) -> Sent {
        let mut state = self.state.lock();
        let Some(stream) = state.stream.clone() else {
            self.counters.sent_failures.inc();
            if !must_connect {
                keep(&mut state, frames);
            }
            return Sent::Disconnected;
        };
        if state.writing || !state.backlog.is_empty() {
            if state.backlog_bytes + frames.len() > BACKLOG_BYTES_MAX {
                // The oldest chunk may start within a frame, so no part of the stream can be
                // skipped. A peer this far behind gets a new connection.
                self.counters.sent_failures.inc();
                self.drop_stream(&mut state);
                return Sent::Disconnected;
            }
            state.backlog_bytes += frames.len();
            state.backlog.push_back(frames);
            if !state.writing {
                state.writing = true;
                self.wake.notify_one();
            }
            return Sent::Accepted;
        }
        let Ok(written) = stream.write_now(&frames) else {
            self.counters.sent_failures.inc();
            self.drop_stream(&mut state);
            return Sent::Disconnected;
        };
        self.counters.sent_bytes.inc_by(written.bytes as u64);
        if written.bytes < frames.len() || written.needs_flush {
            // The first chunk of the backlog may begin within a frame, or be empty. The link's
            // thread writes and flushes it before anything else may be written.
            frames.drain(..written.bytes);
            state.backlog_bytes += frames.len();
            state.backlog.push_back(frames);
            state.writing = true;
            self.wake.notify_one();
        }
        Sent::Accepted
    }

    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        self.drop_stream(&mut state);
    }

    fn drop_stream(&self, state: &mut State) {
        if let Some(stream) = state.stream.take() {
            stream.socket().shutdown(Shutdown::Both);
        }
        // The remaining bytes may start within a frame, so a new connection cannot use them.
        state.backlog.clear();
        state.backlog_bytes = 0;
        state.writing = false;
        state.connection = None;
        self.wake.notify_one();
    }

    fn run(&self) {
        let mut backoff = BACKOFF_MIN;
        let (mut complained, mut has_logged_lists) = (None, false);
        while let Some((urls, caller)) = self.target() {
            match self.connect_anywhere(&urls, caller) {
                Ok((stream, life, capabilities)) => {
                    // The start script of Bitnami's etcd image waits for this exact log message.
                    tracing::info!(
                        peer = %format_args!("{:x}", self.peer),
                        version = %capabilities.version,
                        protocol = capabilities.protocol,
                        "established TCP streaming connection with remote peer"
                    );
                    backoff = BACKOFF_MIN;
                    complained = None;
                    self.counters.active.set(1);
                    self.serve(&Arc::new(stream), life, capabilities);
                    self.counters.active.set(0);
                    self.counters.disconnected.inc();
                }
                Err(failure) => {
                    if let ConnectError::Refused(refusal) = failure {
                        self.sink.refused(self.local.member, self.peer, refusal);
                    }
                    if let (ConnectError::Tls(failure), Some(port)) =
                        (&failure, &self.local.dialer.tls)
                    {
                        port.count(Side::Dial, failure.reason);
                    }
                    // Log each kind of failure once, because a peer may be down for days.
                    let text = failure.to_string();
                    if complained.as_ref() != Some(&text) {
                        let peer = format_args!("{:x}", self.peer);
                        tracing::warn!(%peer, ?urls, reason = %text, "cannot connect to peer");
                        complained = Some(text);
                    }
                    if matches!(failure, ConnectError::Refused(HelloRefusal::OtherCluster)) {
                        has_logged_lists =
                            has_logged_lists || self.log_both_member_lists(&urls).is_some();
                    }
                    let mut state = self.state.lock();
                    if !state.closed && state.caller.is_none() {
                        self.wake.wait_for(&mut state, backoff);
                    }
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                }
            }
        }
    }

    /// Logs this member's and the peer's member lists. Returns `None` if one is unavailable.
    fn log_both_member_lists(&self, urls: &[String]) -> Option<()> {
        let peer_urls = |encoded: &[u8]| {
            let members = Members::decode(encoded).ok()?.members.into_values();
            Some(BTreeSet::from_iter(members.flat_map(|it| it.peer_urls)))
                .filter(|it| !it.is_empty())
        };
        let ours = peer_urls(&self.sink.membership()?)?;
        let theirs = peer_urls(&query_membership(&self.local.dialer, urls).ok()?.0)?;
        tracing::error!(
            ?ours,
            ?theirs,
            "this member and its peer were created with different member lists or tokens. Give all \
             members the same --initial-cluster and --initial-cluster-token, or the same spelling \
             in --peers and --host. A data directory keeps its first list, so delete the \
             directories of a cluster that has never had a leader"
        );
        Some(())
    }

    /// Returns the URLs and the last caller address to dial, or `None` if the link is closed.
    fn target(&self) -> Option<(Vec<String>, Option<IpAddr>)> {
        let mut state = self.state.lock();
        let caller = state.caller.take().map(|(from, _)| from);
        (!state.closed).then(|| (state.urls.clone(), caller))
    }

    /// Tries the stored URLs, and then those that the peer has advertised. The stored ones come
    /// first, because a member that restarts without its initial flags advertises the defaults.
    fn connect_anywhere(
        &self,
        urls: &[String],
        caller: Option<IpAddr>,
    ) -> Result<Connected, ConnectError> {
        let advertised = self.state.lock().advertised.clone();
        let has_others = advertised.iter().any(|url| !urls.contains(url));
        let failure = match self.connect(self.route_to(urls, &advertised), caller) {
            Err(failure) if has_others && !failure.is_from_the_peer() => failure,
            result => return result,
        };
        // A peer cannot ask for plaintext while its stored URL requires TLS.
        let requires_tls = urls.iter().any(|url| url.starts_with("https://"));
        let confirmed = if requires_tls { &[][..] } else { &advertised };
        let moved = self.connect(self.route_to(&advertised, confirmed), None);
        match moved {
            Ok(_) => tracing::warn!(
                peer = %format_args!("{:x}", self.peer),
                stored = ?urls,
                ?advertised,
                "a peer is reachable only at the URLs that it advertises. Store them with `member \
                 update {:x}`",
                self.peer
            ),
            // Another member listens at the advertised URLs, so they are not tried again.
            Err(ConnectError::Refused(HelloRefusal::OtherMember | HelloRefusal::OtherCluster)) => {
                self.state.lock().advertised.clear();
            }
            Err(_) => {}
        }
        moved.or(Err(failure))
    }

    fn connect(&self, mut route: Route, caller: Option<IpAddr>) -> Result<Connected, ConnectError> {
        let hello = Hello {
            seen: self.sink.seen(self.peer),
            ..self.local.hello(self.peer, Purpose::Messages)
        };
        let (stream, reply) = route.dialer.open(&route.urls, caller, &hello)?;
        if reply.member != self.peer {
            return Err(ConnectError::RefusedHere(HelloRefusal::OtherMember));
        }
        let (peer, level) = (reply.capabilities, self.sink.feature_level());
        if peer.max_level < level {
            return Err(ConnectError::PeerTooOld { peer, level });
        }
        let life = reply.life.ok_or(ConnectError::Protocol(
            "the peer accepted the connection but did not send its incarnation".to_owned(),
        ))?;
        self.sink
            .admit(self.local.member, self.peer, life, true)
            .map_err(ConnectError::RefusedHere)?;
        stream
            .socket()
            .set_write_timeout(WRITE_TIMEOUT)
            .map_err(ConnectError::Io)?;
        route.place.clone_from(&stream.dialed);
        self.state.lock().route = Some(route);
        Ok((stream, life, peer))
    }

    /// Writes the backlog whenever there is one, until the connection is lost.
    fn serve(&self, stream: &Arc<PeerStream>, life: PeerIncarnation, capabilities: Capabilities) {
        let mut state = self.state.lock();
        let called_since = state.caller.is_some_and(|(_, called)| called != life);
        if state.closed || called_since {
            // Drop this connection if the link is closed or the peer restarted during the
            // handshake.
            return;
        }
        state.stream = Some(Arc::clone(stream));
        state.life = Some(life);
        state.connection = Some((self.sink.now_ms(), capabilities));
        state.caller = None;
        loop {
            if state.backlog.is_empty() {
                state.writing = false;
                if state.stream.is_none() {
                    return;
                }
                self.wake.wait(&mut state);
                continue;
            }
            state.writing = true;
            let piece = next_piece(&mut state);
            drop(state);
            let mut writer = &**stream;
            let written = writer.write_all(&piece).and_then(|()| writer.flush());
            if written.is_ok() {
                self.counters.sent_bytes.inc_by(piece.len() as u64);
            } else {
                self.counters.sent_failures.inc();
            }
            state = self.state.lock();
            if written.is_err() || state.stream.is_none() {
                self.drop_stream(&mut state);
                return;
            }
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.close();
    }
}

/// Returns the next bytes to write. Small chunks are combined, to save writes and TLS records.
fn next_piece(state: &mut State) -> Vec<u8> {
    let mut piece = state.backlog.pop_front().unwrap_or_default();
    while let Some(next) = state.backlog.front()
        && piece.len() + next.len() <= PIECE_BYTES_MAX
    {
        piece.extend_from_slice(next);
        state.backlog.pop_front();
    }
    state.backlog_bytes -= piece.len();
    piece
}

/// Keeps complete frames for the next connection, replacing any earlier ones.
fn keep(state: &mut State, frames: Vec<u8>) {
    state.backlog.clear();
    state.backlog_bytes = 0;
    if frames.len() <= BACKLOG_DISCONNECTED_BYTES_MAX {
        state.backlog_bytes = frames.len();
        state.backlog.push_back(frames);
    }
}

#[cfg(test)]
impl Link {
    pub(super) fn is_writing(&self) -> bool {
        self.state.lock().writing
    }
}
