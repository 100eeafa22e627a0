//! The link to one peer: dials its two connections, and replaces them when they fail.
//!
//! The control connection decides whether the peer counts as connected. The connection for entries
//! exists only alongside it. Without that one, entries use the control connection too.

use super::address::{self, Place, Resolver};
use super::dialer::ConnectError;
use super::hello::{Hello, Purpose};
use super::outbound::{Outbound, Sent};
use super::stream::PeerStream;
use super::{Local, Route, Sink, liveness};
use crate::metrics::PeerMetrics;
use crate::peer::{Capabilities, HelloRefusal, Lane, Protocol};
use crate::tls::Side;
use quorate_base::env::locks::{Condvar, Mutex};
use quorate_base::env::threads::spawn;
use quorate_base::incarnation::PeerIncarnation;
use quorate_kv::Members;
use quorate_raft::MemberId;
use quorate_storage::PeerAddress;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Longest time a blocking write may take before the connection is given up.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before the first redial of a peer. It doubles after each failure, up to a maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// How long a refused connection counts as evidence that the peer is down. It covers the backoff.
const REFUSAL_MS: u64 = 1500;
/// The shortest silence after which a connection is replaced. TCP needs time to retransmit.
const SILENCE_MS_MIN: u64 = 2000;
/// The same for the connection for entries. It stalls for longer on a congested link, and its
/// entries would then hold up the control connection.
const ENTRIES_SILENCE_MS_MIN: u64 = 5000;
/// How long entries use the control connection after their own has failed. If the network drops
/// large packets, they then hold up the heartbeats, and the peers elect another leader.
const SHARING_TIME: Duration = Duration::from_secs(10);

type Connected = (PeerStream, PeerIncarnation, Capabilities);

/// The control connection of a link.
#[derive(Clone, PartialEq, Eq)]
struct Connection {
    /// Counts the connections of this link.
    number: u64,
    since_ms: u64,
    /// The process at the other end, and its capabilities.
    life: PeerIncarnation,
    capabilities: Capabilities,
}

#[derive(Default)]
struct State {
    /// The URLs in the membership.
    urls: Vec<String>,
    /// The URLs in the peer's last hello. They differ after a restart at another address.
    advertised: Vec<String>,
    /// The route of the last connection.
    route: Option<Route>,
    /// The address of the last connection, which may be from before this process started.
    place: Option<Place>,
    connection: Option<Connection>,
    /// The IP address and incarnation of the peer's last call, until that address has been dialed.
    caller: Option<(IpAddr, PeerIncarnation)>,
    /// When the last dial found that the peer is down, or `None` if it had another result.
    refused_ms: Option<u64>,
    closed: bool,
}

pub(super) struct Link {
    peer: MemberId,
    local: Arc<Local>,
    sink: Arc<dyn Sink>,
    counters: PeerMetrics,
    /// The lookups of the stored URLs, and those of the advertised ones.
    resolvers: [Arc<Resolver>; 2],
    control: Arc<Outbound>,
    entries: Arc<Outbound>,
    state: Mutex<State>,
    wake: Condvar,
}

impl Link {
    pub(super) fn start(
        peer: MemberId,
        urls: Vec<String>,
        advertised: Vec<String>,
        local: Arc<Local>,
        sink: Arc<dyn Sink>,
    ) -> io::Result<Arc<Self>> {
        let saved = local.addresses.by_member.get(&peer.0);
        let place = saved.and_then(|PeerAddress { url, ip }| {
            address::places_at(std::slice::from_ref(url), ip.parse().ok()?).pop()
        });
        let counters = sink.counters(local.member, peer);
        let link = Arc::new(Self {
            control: Arc::new(Outbound::new(counters.clone())),
            entries: Arc::new(Outbound::new(counters.clone())),
            counters,
            peer,
            local,
            sink,
            resolvers: Default::default(),
            state: Mutex::new(State {
                urls,
                advertised,
                place,
                ..State::default()
            }),
            wake: Condvar::new(),
        });
        let control = Arc::clone(&link);
        let entries = Arc::clone(&link);
        spawn(&format!("peer-{peer}"), move || control.run_control())
            .and_then(|_| spawn(&format!("entries-{peer}"), move || entries.run_entries()))
            .inspect_err(|_| link.close())?;
        Ok(link)
    }

    /// Returns when the control connection was established, and the peer's capabilities.
    pub(super) fn connection(&self) -> Option<(u64, Capabilities)> {
        let connection = self.state.lock().connection.clone()?;
        let is_open = self.control.is_connected();
        is_open.then_some((connection.since_ms, connection.capabilities))
    }

    /// Returns whether the peer's host responds, but no member runs there.
    pub(super) fn is_refused(&self) -> bool {
        let refused_ms = self.state.lock().refused_ms;
        refused_ms.is_some_and(|at_ms| self.sink.now_ms() < at_ms + REFUSAL_MS)
    }

    /// Returns the last working address.
    pub(super) fn address(&self) -> Option<PeerAddress> {
        let place = self.state.lock().place.clone()?;
        Some(PeerAddress {
            url: place.url,
            ip: place.address.ip().to_string(),
        })
    }

    /// Returns the route that last worked, or else the one to the stored URLs.
    pub(super) fn route(&self) -> Route {
        let state = self.state.lock();
        let stored = || self.route_to(&state, &state.urls, &state.advertised);
        state.route.clone().unwrap_or_else(stored)
    }

    fn route_to(&self, state: &State, urls: &[String], advertised: &[String]) -> Route {
        let known = state.place.iter().filter(|place| urls.contains(&place.url));
        let resolver = &self.resolvers[usize::from(urls != state.urls)];
        Route {
            dialer: self.local.dialer.toward(urls, advertised),
            urls: urls.to_vec(),
            known: known.cloned().collect(),
            resolver: Some(Arc::clone(resolver)),
        }
    }

    /// Replaces the addresses; the next dial uses them.
    pub(super) fn set_urls(&self, urls: &[String]) {
        let mut state = self.state.lock();
        if !urls.is_empty() && state.urls != urls {
            state.urls = urls.to_vec();
            self.wake.notify_all();
        }
    }

    /// Handles a call from the peer at `from`. A connection to an earlier incarnation is closed,
    /// because that process has exited even if the network never reports it. `from` is dialed next,
    /// because it shows the peer's new address before DNS does.
    pub(super) fn called(&self, from: IpAddr, hello: &Hello) {
        let mut state = self.state.lock();
        state.advertised.clone_from(&hello.peer_urls);
        state.refused_ms = None;
        let is_same = |connection: &Connection| connection.life == hello.life;
        if state.connection.as_ref().is_some_and(is_same) && self.control.is_connected() {
            return;
        }
        state.caller = Some((from, hello.life));
        if state.connection.is_some() {
            self.disconnect(&mut state);
        }
        self.wake.notify_all();
    }

    /// Sends complete frames without blocking. See [`Outbound::send`].
    pub(super) fn send(&self, lane: Lane, frames: Vec<u8>, must_connect: bool) -> Sent {
        match lane {
            Lane::Entries if self.entries.is_connected() => self.entries.send(frames, must_connect),
            Lane::Entries | Lane::Control => self.control.send(frames, must_connect),
        }
    }

    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        self.disconnect(&mut state);
    }

    fn disconnect(&self, state: &mut State) {
        state.connection = None;
        if self.control.is_connected() {
            self.control.disconnect();
        }

        // After a partition, the kernel must not deliver writes that their callers have given up.
        let silence = self.silence_max(Purpose::Messages);
        self.entries.set_silence_max(silence);
        self.entries.disconnect();
        self.wake.notify_all();
    }

    /// Keeps the control connection open until the link is closed.
    fn run_control(&self) {
        let mut backoff = BACKOFF_MIN;
        let mut complained = None;
        let mut has_logged_lists = false;
        for number in 0.. {
            let Some(caller) = self.next_caller() else {
                return;
            };
            let failure = match self.connect_anywhere(caller) {
                Ok(connected) => {
                    backoff = BACKOFF_MIN;
                    complained = None;
                    self.serve_control(number, connected);
                    continue;
                }
                Err(failure) => failure,
            };
            self.report(&failure, &mut complained);
            if matches!(failure, ConnectError::Refused(HelloRefusal::OtherCluster)) {
                has_logged_lists = has_logged_lists || self.log_both_member_lists().is_some();
            }
            let mut state = self.state.lock();
            state.refused_ms = failure.is_member_down().then(|| self.sink.now_ms());
            if !state.closed && state.caller.is_none() {
                self.wake.wait_for(&mut state, backoff);
            }
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Uses a new control connection until it is lost.
    fn serve_control(&self, number: u64, (stream, life, capabilities): Connected) {
        // The start script of Bitnami's etcd image waits for this exact log message.
        tracing::info!(
            peer = %self.peer,
            version = %capabilities.version,
            protocol = capabilities.protocol,
            "established TCP streaming connection with remote peer"
        );
        let mut state = self.state.lock();
        let has_restarted = state.caller.is_some_and(|(_, called)| called != life);
        if state.closed || has_restarted {
            return;
        }
        state.caller = None;
        self.attach(Purpose::Messages, stream, &capabilities);
        state.connection = Some(Connection {
            number,
            since_ms: self.sink.now_ms(),
            life,
            capabilities,
        });
        self.wake.notify_all();
        drop(state);
        self.counters.active.set(1);
        self.control.write_backlog();
        self.disconnect(&mut self.state.lock());
        self.counters.active.set(0);
        self.counters.disconnected.inc();
    }

    /// Keeps a connection for entries next to each control connection, until the link is closed.
    fn run_entries(&self) {
        let mut state = self.state.lock();
        while !state.closed {
            let control = state.connection.clone();
            let Some(control) =
                control.filter(|it| it.capabilities.supports(Protocol::ENTRIES_CONNECTION))
            else {
                self.wake.wait(&mut state);
                continue;
            };
            drop(state);
            let pause = match self.connect(&self.route(), Purpose::Entries) {
                Ok((stream, life, _)) if life == control.life => {
                    self.serve_entries(&control, stream);
                    SHARING_TIME
                }
                Ok(_) | Err(_) => BACKOFF_MAX,
            };
            state = self.state.lock();
            if state.connection.as_ref() == Some(&control) {
                self.wake.wait_for(&mut state, pause);
            }
        }
    }

    /// Uses a new connection for entries until it or `control` is lost.
    fn serve_entries(&self, control: &Connection, stream: PeerStream) {
        let state = self.state.lock();
        if state.connection.as_ref() == Some(control) {
            self.attach(Purpose::Entries, stream, &control.capabilities);
            drop(state);
            self.entries.write_backlog();
        }
    }

    /// Starts to use a new connection, and to check that the peer receives its data.
    fn attach(&self, purpose: Purpose, stream: PeerStream, peer: &Capabilities) {
        let outbound = Arc::clone(match purpose {
            Purpose::Entries => &self.entries,
            _ => &self.control,
        });
        let stream = Arc::new(stream);
        outbound.attach(Arc::clone(&stream));

        let silence = self.silence_max(purpose);
        let watch = move || liveness::watch(&outbound, &stream, silence);
        if liveness::is_supported(peer)
            && let Err(error) = spawn(&format!("pings-{}", self.peer), watch)
        {
            tracing::warn!(%error, "cannot start a thread to ping a peer connection");
        }
    }

    /// Returns how long the data of a connection may stay unconfirmed. A member counts as cut off
    /// after two election timeouts, so a shorter limit would disconnect one that is only slow.
    fn silence_max(&self, purpose: Purpose) -> Duration {
        let min_ms = match purpose {
            Purpose::Entries => ENTRIES_SILENCE_MS_MIN,
            _ => SILENCE_MS_MIN,
        };
        Duration::from_millis((2 * self.local.election_ms).max(min_ms))
    }

    /// Passes on why a dial has failed. Each kind of failure is logged once, because a peer may be
    /// down for days.
    fn report(&self, failure: &ConnectError, complained: &mut Option<String>) {
        match (failure, &self.local.dialer.tls) {
            (ConnectError::Refused(refusal), _) => {
                self.sink.refused(self.local.member, self.peer, *refusal);
            }
            (ConnectError::Tls(failure), Some(port)) => port.count(Side::Dial, failure.reason),
            _ => {}
        }
        let reason = failure.to_string();
        if complained.as_ref() != Some(&reason) {
            let urls = self.state.lock().urls.clone();
            tracing::warn!(peer = %self.peer, ?urls, %reason, "cannot connect to peer");
            *complained = Some(reason);
        }
    }

    /// Logs this member's and the peer's member lists. Returns `None` if one is unavailable.
    fn log_both_member_lists(&self) -> Option<()> {
        let peer_urls = |encoded: &[u8]| {
            let members = Members::decode(encoded).ok()?.members.into_values();
            Some(BTreeSet::from_iter(members.flat_map(|it| it.peer_urls)))
                .filter(|urls| !urls.is_empty())
        };
        let ours = peer_urls(&self.sink.membership()?)?;
        let theirs = peer_urls(&self.route().query_membership().ok()?.0)?;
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

    /// Takes the address of the peer's last call, if any. Returns `None` if the link is closed.
    fn next_caller(&self) -> Option<Option<IpAddr>> {
        let mut state = self.state.lock();
        let caller = state.caller.take().map(|(from, _)| from);
        (!state.closed).then_some(caller)
    }

    /// Tries the stored URLs, and then those that the peer has advertised. The stored ones come
    /// first, because a member that restarts without its initial flags advertises the defaults.
    fn connect_anywhere(&self, caller: Option<IpAddr>) -> Result<Connected, ConnectError> {
        let state = self.state.lock();
        let urls = state.urls.clone();
        let advertised = state.advertised.clone();
        let mut stored = self.route_to(&state, &urls, &advertised);
        // A peer cannot ask for plaintext while its stored URL requires TLS.
        let requires_tls = urls.iter().any(|url| url.starts_with("https://"));
        let confirmed = if requires_tls { &[][..] } else { &advertised };
        let moved = self.route_to(&state, &advertised, confirmed);
        drop(state);
        if let Some(caller) = caller {
            let places = address::places_at(&urls, caller);
            stored.known.retain(|place| !places.contains(place));
            stored.known.splice(..0, places);
        }
        let has_others = advertised.iter().any(|url| !urls.contains(url));
        let failure = match self.connect(&stored, Purpose::Messages) {
            Err(failure) if has_others && !failure.is_from_the_peer() => failure,
            result => return result,
        };
        let moved = self.connect(&moved, Purpose::Messages);
        match moved {
            Ok(_) => tracing::warn!(
                peer = %self.peer,
                stored = ?urls,
                ?advertised,
                "a peer is reachable only at the URLs that it advertises. Store them with `member \
                 update {}`",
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

    fn connect(&self, route: &Route, purpose: Purpose) -> Result<Connected, ConnectError> {
        let hello = Hello {
            seen: self.sink.seen(self.peer),
            ..self.local.hello(self.peer, purpose)
        };
        let (stream, reply) = route.open(&hello)?;
        self.state.lock().refused_ms = None;
        if reply.member != self.peer.0 {
            return Err(ConnectError::RefusedHere(HelloRefusal::OtherMember));
        }
        let peer = reply.capabilities;
        let level = self.sink.feature_level();
        if peer.max_level < level {
            return Err(ConnectError::PeerTooOld { peer, level });
        }
        let life = reply.life.ok_or(ConnectError::Protocol(
            "the peer accepted the connection but did not send its incarnation".to_owned(),
        ))?;
        self.sink
            .admit(self.local.member, self.peer, life, true)
            .map_err(ConnectError::RefusedHere)?;
        // The kernel gets the same limit as the pings, so that it does not deliver the writes of a
        // closed connection much later. For an older peer, it is the only limit.
        let silence = self.silence_max(purpose);
        let socket = stream.socket();
        socket
            .set_write_timeout(WRITE_TIMEOUT)
            .and_then(|()| socket.set_silence_max(silence))
            .map_err(ConnectError::Io)?;
        let mut state = self.state.lock();
        state.place.clone_from(&stream.dialed);
        state.route = Some(Route {
            known: Vec::from_iter(stream.dialed.clone()),
            ..route.clone()
        });
        Ok((stream, life, peer))
    }
}

#[cfg(test)]
impl Link {
    pub(super) fn is_writing(&self) -> bool {
        self.control.is_writing() || self.entries.is_writing()
    }

    pub(super) fn has_entries_connection(&self) -> bool {
        self.entries.is_connected()
    }
}
