//! The network between simulated machines.
//!
//! Data takes time to arrive and is held back while a link is down. If the link stays down too
//! long, the connection fails. As with TCP, data arrives once and in order, or the connection
//! closes. A machine that loses power does not notify its peers.
//!
//! This module must not know what is sent.

use super::threads::Threads;
use quorate_base::env::locks::{Condvar, Mutex, MutexGuard};
use quorate_base::env::sim::Tape;
use quorate_base::env::threads::sleep;
use quorate_base::env::{Listener, Network, Socket};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The bytes in flight in one direction at which a writer blocks.
const WINDOW_BYTES: usize = 256 << 10;
/// On a slow link, a write arrives in pieces of this size.
const PACKET_BYTES: usize = 1400;
/// The interval between checks for lost connections.
const LOOK: Duration = Duration::from_millis(250);
/// How long a lookup waits for a silent DNS server.
const DNS_TIMEOUT: Duration = Duration::from_secs(10);
/// TCP repeats a lost SYN after this time, and doubles it for each further attempt.
const FIRST_SYN_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout that applies if none was set, which is one hour.
const PATIENCE_NS: u64 = 3_600_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dns {
    Works,
    Fails,
    IsSilent,
}

struct State {
    tape: Tape,
    /// The maximum one-way latency.
    latency_ns_max: u64,
    listeners: BTreeMap<SocketAddr, Weak<Backlog>>,
    connections: Vec<Weak<Connection>>,
    /// The cut links. Data from the first machine does not reach the second.
    cuts: BTreeSet<(IpAddr, IpAddr)>,
    /// Pairs in which the second machine refuses connections from the first, as a firewall does.
    rejects: BTreeSet<(IpAddr, IpAddr)>,
    powered_off: BTreeSet<IpAddr>,
    /// Whether bits are occasionally flipped in the data that is sent.
    corrupts: bool,
    /// Whether a proxy acknowledges all packets, so that no socket times out.
    is_proxied: bool,
    /// The bytes per second that each connection carries to these machines.
    rates: BTreeMap<IpAddr, u64>,
    hosts: BTreeMap<String, IpAddr>,
    dns: Dns,
    next_port: u16,
}

/// All machines, and the connections between them.
pub struct SimNetwork {
    threads: Arc<Threads>,
    state: Mutex<State>,
}

/// The incoming connections that have not been accepted yet.
#[derive(Default)]
struct Backlog {
    callers: Mutex<VecDeque<(End, SocketAddr)>>,
    wake: Condvar,
}

struct Connection {
    /// The machine that connected, and the machine that accepted.
    machines: [IpAddr; 2],
    wires: Mutex<Wires>,
    wake: Condvar,
}

struct Wires {
    /// The data that each end of the connection has sent.
    sent: [Sent; 2],
    /// Whether the connection was reset, so that neither end can use it.
    is_lost: bool,
    /// Whether all its packets are dropped, as by a firewall that has lost its state.
    is_silent: bool,
    /// When both ends could last reach each other.
    well_ns: u64,
}

#[derive(Default)]
struct Sent {
    /// The chunks in flight, each with its arrival time and its unread bytes.
    pieces: VecDeque<(u64, Vec<u8>)>,
    bytes: usize,
    /// Whether this end has shut down writing.
    ended: bool,
    /// Whether this end has also shut down reading.
    left: bool,
    /// Whether this end's machine lost power, and so has forgotten the connection.
    vanished: bool,
    /// The earliest arrival time of the data that is sent next.
    held_ns: u64,
    /// Whether this end times out after a delayed write. That write still arrives.
    times_out: bool,
    /// The silence after which this end gives up the connection.
    silence_ns_max: Option<u64>,
    has_timed_out: bool,
}

struct End {
    network: Arc<SimNetwork>,
    connection: Arc<Connection>,
    side: usize,
    read_ns_max: AtomicU64,
    write_ns_max: AtomicU64,
}

impl SimNetwork {
    pub fn new(threads: &Arc<Threads>, seed: u64, latency_ns_max: u64) -> Arc<Self> {
        Arc::new(Self {
            threads: Arc::clone(threads),
            state: Mutex::new(State {
                tape: Tape::new(seed),
                latency_ns_max,
                listeners: BTreeMap::new(),
                connections: Vec::new(),
                cuts: BTreeSet::new(),
                rejects: BTreeSet::new(),
                powered_off: BTreeSet::new(),
                corrupts: false,
                is_proxied: false,
                rates: BTreeMap::new(),
                hosts: BTreeMap::new(),
                dns: Dns::Works,
                next_port: 40_000,
            }),
        })
    }

    /// Returns the network interface of one machine.
    pub fn at(self: &Arc<Self>, machine: IpAddr) -> Arc<dyn Network> {
        Arc::new(Interface {
            network: Arc::clone(self),
            machine,
        })
    }

    pub fn cut(&self, from: IpAddr, to: IpAddr) {
        self.state.lock().cuts.insert((from, to));
    }

    pub fn set_proxied(&self, is_proxied: bool) {
        self.state.lock().is_proxied = is_proxied;
    }

    pub fn add_host(&self, name: String, address: IpAddr) {
        self.state.lock().hosts.insert(name, address);
    }

    pub fn resolve(&self, authority: &str) -> Option<SocketAddr> {
        let (host, port) = authority.split_once(':')?;
        let named = self.state.lock().hosts.get(host).copied();
        Some(SocketAddr::new(
            named.or(host.parse().ok())?,
            port.parse().ok()?,
        ))
    }

    /// Changes how lookups of host names end, until [`SimNetwork::heal`].
    pub fn set_dns(&self, dns: Dns) {
        self.state.lock().dns = dns;
    }

    /// Limits the bytes per second of each connection to a machine, until [`SimNetwork::heal`].
    pub fn throttle(&self, to: IpAddr, bytes_per_s: u64) {
        self.state.lock().rates.insert(to, bytes_per_s);
    }

    /// Drops all further packets of the open connections. New connections work.
    pub fn silence(&self) {
        let connections = self.state.lock().connections.clone();
        for connection in connections.iter().filter_map(Weak::upgrade) {
            connection.wires.lock().is_silent = true;
        }
    }

    /// Delays the next data on some open connections, as lost packets do. Some senders time out, so
    /// that their data arrives after that of their next connection.
    pub fn hold(&self, duration: Duration, tape: &mut Tape) {
        let connections = self.state.lock().connections.clone();
        for connection in connections.iter().filter_map(Weak::upgrade) {
            for sent in &mut connection.wires.lock().sent {
                if tape.chance(200) {
                    sent.held_ns = self.threads.now_ns() + nanos(duration);
                    sent.times_out = tape.chance(500);
                }
            }
        }
    }

    /// Flips a bit now and then, until [`SimNetwork::heal`].
    pub fn corrupt(&self) {
        self.state.lock().corrupts = true;
    }

    /// Refuses new connections, until [`SimNetwork::accept_all`].
    pub fn reject(&self, from: IpAddr, to: IpAddr) {
        self.state.lock().rejects.insert((from, to));
    }

    pub fn accept_all(&self) {
        self.state.lock().rejects.clear();
    }

    /// Resets every connection, and drops the data in flight.
    pub fn reset(&self) {
        self.reset_where(|_| true);
    }

    /// Resets the connections between two machines, whichever of them opened the connection.
    pub fn reset_between(&self, one: IpAddr, other: IpAddr) {
        self.reset_where(|machines| machines == [one, other] || machines == [other, one]);
    }

    fn reset_where(&self, is_hit: impl Fn([IpAddr; 2]) -> bool) {
        let connections = self.state.lock().connections.clone();
        for connection in connections.iter().filter_map(Weak::upgrade) {
            connection.wires.lock().is_lost |= is_hit(connection.machines);
        }
        self.wake_all();
    }

    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.corrupts = false;
        state.cuts.clear();
        state.rates.clear();
        state.dns = Dns::Works;
        drop(state);
        self.wake_all();
    }

    pub fn set_power(&self, machine: IpAddr, has_power: bool) {
        let mut state = self.state.lock();
        if has_power {
            state.powered_off.remove(&machine);
        } else {
            state.powered_off.insert(machine);
        }
    }

    /// Wakes both ends of every connection, so that they check its state again.
    fn wake_all(&self) {
        let connections = self.state.lock().connections.clone();
        for connection in connections.iter().filter_map(Weak::upgrade) {
            connection.wake.notify_all();
        }
    }

    /// Resets connections whose ends have been unreachable for too long. It never returns.
    pub fn keep_alive(&self) {
        loop {
            sleep(LOOK);
            let now_ns = self.threads.now_ns();
            let connections = {
                let mut state = self.state.lock();
                state
                    .connections
                    .retain(|connection| connection.strong_count() > 0);
                state.connections.clone()
            };
            for connection in connections.iter().filter_map(Weak::upgrade) {
                let [caller, called] = connection.machines;
                let is_well = self.reaches(caller, called) && self.reaches(called, caller);
                let mut wires = connection.wires.lock();
                let is_well = is_well && !wires.is_silent;
                if is_well {
                    wires.well_ns = now_ns;
                }
                // A machine that has regained power resets the connections that it had before.
                let is_unknown = is_well && wires.sent.iter().any(|sent| sent.vanished);
                wires.is_lost |= is_unknown;
                let silence_ns = now_ns - wires.well_ns;
                for end in &mut wires.sent {
                    end.has_timed_out |= end.silence_ns_max.is_some_and(|ns| ns < silence_ns);
                }
                if is_unknown || !is_well {
                    connection.wake.notify_all();
                }
            }
        }
    }

    fn reaches(&self, from: IpAddr, to: IpAddr) -> bool {
        let state = self.state.lock();
        let has_power = |machine| !state.powered_off.contains(machine);
        has_power(&from) && has_power(&to) && !state.cuts.contains(&(from, to))
    }

    /// Returns the bytes as they arrive, possibly with a flipped bit.
    fn carry(&self, bytes: &[u8]) -> Vec<u8> {
        let mut state = self.state.lock();
        let mut bytes = bytes.to_vec();
        if state.corrupts && state.tape.chance(20) {
            let bit = state.tape.below(8 * bytes.len() as u64) as usize;
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
        bytes
    }

    /// Returns how long a connection to a machine takes to transmit this many bytes.
    fn transmission_ns(&self, to: IpAddr, bytes: usize) -> u64 {
        let rate = self.state.lock().rates.get(&to).copied();
        rate.map_or(0, |rate| bytes as u64 * 1_000_000_000 / rate)
    }

    fn latency_ns(&self) -> u64 {
        let mut state = self.state.lock();
        let most = state.latency_ns_max;
        state.tape.between(most / 10, most)
    }
}

struct Interface {
    network: Arc<SimNetwork>,
    machine: IpAddr,
}

impl Network for Interface {
    fn listen(&self, at: SocketAddr) -> io::Result<Box<dyn Listener>> {
        let backlog = Arc::<Backlog>::default();
        let mut state = self.network.state.lock();
        let before = state.listeners.insert(at, Arc::downgrade(&backlog));
        if before.is_some_and(|before| before.strong_count() > 0) {
            return Err(ErrorKind::AddrInUse.into());
        }
        Ok(Box::new(SimListener { at, backlog }))
    }

    fn resolve(&self, authority: &str) -> io::Result<Vec<SocketAddr>> {
        let dns = self.network.state.lock().dns;
        if dns != Dns::Works && authority.parse::<SocketAddr>().is_err() {
            if dns == Dns::IsSilent {
                sleep(DNS_TIMEOUT);
            }
            return Err(io::Error::other("temporary failure in name resolution"));
        }
        let address = self.network.resolve(authority);
        Ok(vec![address.ok_or(ErrorKind::NotFound)?])
    }

    fn connect(&self, to: SocketAddr, timeout: Duration) -> io::Result<Arc<dyn Socket>> {
        let network = &self.network;
        let machine = self.machine;

        let mut waited = Duration::ZERO;
        while !network.reaches(machine, to.ip()) || !network.reaches(to.ip(), machine) {
            let next_syn = (2 * waited + FIRST_SYN_TIMEOUT).min(timeout);
            sleep(next_syn - waited);
            waited = next_syn;
            if waited == timeout {
                return Err(ErrorKind::TimedOut.into());
            }
        }

        sleep(Duration::from_nanos(2 * network.latency_ns()));
        let connection = Arc::new(Connection {
            machines: [machine, to.ip()],
            wires: Mutex::new(Wires {
                sent: Default::default(),
                is_lost: false,
                is_silent: false,
                well_ns: network.threads.now_ns(),
            }),
            wake: Condvar::new(),
        });
        let end = |side| End {
            network: Arc::clone(network),
            connection: Arc::clone(&connection),
            side,
            read_ns_max: AtomicU64::new(PATIENCE_NS),
            write_ns_max: AtomicU64::new(PATIENCE_NS),
        };
        let (backlog, from) = {
            let mut state = network.state.lock();
            let backlog = state.listeners.get(&to).and_then(Weak::upgrade);
            let backlog = backlog.filter(|_| !state.rejects.contains(&(machine, to.ip())));
            let backlog = backlog.ok_or(ErrorKind::ConnectionRefused)?;
            state.connections.push(Arc::downgrade(&connection));
            state.next_port = state.next_port.checked_add(1).unwrap_or(40_000);
            (backlog, SocketAddr::new(machine, state.next_port))
        };
        backlog.callers.lock().push_back((end(1), from));
        backlog.wake.notify_one();
        Ok(Arc::new(end(0)))
    }
}

struct SimListener {
    at: SocketAddr,
    backlog: Arc<Backlog>,
}

impl Listener for SimListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.at)
    }

    fn accept(&self) -> io::Result<(Arc<dyn Socket>, SocketAddr)> {
        let mut callers = self.backlog.callers.lock();
        loop {
            if let Some((end, from)) = callers.pop_front() {
                return Ok((Arc::new(end), from));
            }
            self.backlog.wake.wait(&mut callers);
        }
    }
}

impl End {
    /// Returns whether data from the other end arrives here, and whether data from here arrives
    /// there.
    fn reach(&self) -> (bool, bool) {
        let here = self.connection.machines[self.side];
        let there = self.connection.machines[1 - self.side];
        let network = &self.network;
        (network.reaches(there, here), network.reaches(here, there))
    }

    /// Blocks until a wakeup or until `next_ns`. Fails if the deadline `until_ns` has passed.
    fn wait(
        &self,
        wires: &mut MutexGuard<'_, Wires>,
        until_ns: u64,
        next_ns: Option<u64>,
    ) -> io::Result<()> {
        let now_ns = self.network.threads.now_ns();
        if now_ns >= until_ns {
            return Err(ErrorKind::WouldBlock.into());
        }
        let until_ns = next_ns.map_or(until_ns, |next_ns| next_ns.min(until_ns));
        let rest = Duration::from_nanos(until_ns.saturating_sub(now_ns).max(1));
        self.connection.wake.wait_for(wires, rest);
        Ok(())
    }

    /// Sends as many bytes as fit into the window, or returns `None` if the window is full.
    fn send(&self, wires: &mut Wires, bytes: &[u8]) -> io::Result<Option<usize>> {
        let is_gone = wires.sent[1 - self.side].left && self.reach().1 && !wires.is_silent;
        let own = &wires.sent[self.side];
        if wires.is_lost || own.ended || own.has_timed_out || is_gone {
            wires.is_lost |= is_gone;
            return Err(ErrorKind::BrokenPipe.into());
        }
        let sent = &mut wires.sent[self.side];
        let count = bytes.len().min(WINDOW_BYTES.saturating_sub(sent.bytes));
        if count == 0 {
            return Ok(None);
        }
        let arrives_ns = self.network.threads.now_ns() + self.network.latency_ns();
        // Data never arrives before data that was sent earlier.
        let before_ns = sent.pieces.back().map_or(0, |(arrives_ns, _)| *arrives_ns);
        let mut due_ns = arrives_ns.max(before_ns).max(sent.held_ns);
        let to = self.connection.machines[1 - self.side];
        let is_slow = self.network.transmission_ns(to, count) > 0;
        let carried = self.network.carry(&bytes[..count]);
        for packet in carried.chunks(if is_slow { PACKET_BYTES } else { count }) {
            due_ns += self.network.transmission_ns(to, packet.len());
            sent.pieces.push_back((due_ns, packet.to_vec()));
        }
        sent.bytes += count;
        sent.has_timed_out |= sent.times_out && arrives_ns < sent.held_ns;
        self.connection.wake.notify_all();
        Ok(Some(count))
    }

    fn until_ns(&self, most_ns: &AtomicU64) -> u64 {
        self.network.threads.now_ns() + most_ns.load(Ordering::Relaxed)
    }
}

impl Socket for End {
    fn read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let until_ns = self.until_ns(&self.read_ns_max);
        let mut wires = self.connection.wires.lock();
        loop {
            if wires.is_lost || wires.sent[self.side].has_timed_out {
                return Err(ErrorKind::ConnectionReset.into());
            }
            if wires.sent[self.side].left {
                return Ok(0);
            }
            let hears = self.reach().0 && !wires.is_silent;
            let other = &mut wires.sent[1 - self.side];
            let mut next_ns = None;
            if let Some((arrives_ns, piece)) = other.pieces.front_mut().filter(|_| hears) {
                if *arrives_ns <= self.network.threads.now_ns() {
                    let count = buf.len().min(piece.len());
                    buf[..count].copy_from_slice(&piece[..count]);
                    piece.drain(..count);
                    if piece.is_empty() {
                        other.pieces.pop_front();
                    }
                    other.bytes -= count;
                    self.connection.wake.notify_all();
                    return Ok(count);
                }
                next_ns = Some(*arrives_ns);
            } else if hears && other.ended {
                return Ok(0);
            }
            self.wait(&mut wires, until_ns, next_ns)?;
        }
    }

    fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        let until_ns = self.until_ns(&self.write_ns_max);
        let mut wires = self.connection.wires.lock();
        loop {
            if let Some(count) = self.send(&mut wires, bytes)? {
                return Ok(count);
            }
            self.wait(&mut wires, until_ns, None)?;
        }
    }

    fn write_now(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut wires = self.connection.wires.lock();
        Ok(self.send(&mut wires, bytes)?.unwrap_or(0))
    }

    fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.read_ns_max.store(nanos(timeout), Ordering::Relaxed);
        Ok(())
    }

    fn set_write_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.write_ns_max.store(nanos(timeout), Ordering::Relaxed);
        Ok(())
    }

    fn set_silence_max(&self, silence: Duration) -> io::Result<()> {
        let limit = (!self.network.state.lock().is_proxied).then_some(nanos(silence));
        self.connection.wires.lock().sent[self.side].silence_ns_max = limit;
        Ok(())
    }

    fn shutdown(&self, how: Shutdown) {
        let mut wires = self.connection.wires.lock();
        let own = &mut wires.sent[self.side];
        own.ended = true;
        own.left |= how == Shutdown::Both;
        drop(wires);
        self.connection.wake.notify_all();
    }
}

impl Drop for End {
    fn drop(&mut self) {
        let machine = self.connection.machines[self.side];
        if self.network.state.lock().powered_off.contains(&machine) {
            self.connection.wires.lock().sent[self.side].vanished = true;
        } else {
            self.shutdown(Shutdown::Both);
        }
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(PATIENCE_NS)
}
