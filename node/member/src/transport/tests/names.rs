//! Tests that peers find each other while DNS is down or out of date.

use super::*;
use quorate_base::env::{Listener, Socket};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// The real network, with a DNS server that knows one address for every name, or none.
struct Dns(Mutex<Option<SocketAddr>>);

impl Network for Dns {
    fn listen(&self, at: SocketAddr) -> io::Result<Box<dyn Listener>> {
        RealNetwork.listen(at)
    }

    fn resolve(&self, _: &str) -> io::Result<Vec<SocketAddr>> {
        let address = self.0.lock().ok_or(io::ErrorKind::TimedOut)?;
        Ok(vec![address])
    }

    fn connect(&self, to: SocketAddr, timeout: Duration) -> io::Result<Arc<dyn Socket>> {
        RealNetwork.connect(to, timeout)
    }
}

fn named(peer: &Peer) -> String {
    format!("http://m2.example:{}", peer.address.port())
}

/// Starts member 1 with the saved `addresses`, and lets it dial `other` by name.
fn caller(dns: &Arc<Dns>, addresses: Vec<(MemberId, PeerAddress)>, other: &Peer) -> Peer {
    let mut peer = Peer::start();
    peer.dialer.network = dns.clone();
    let mut local = peer.local(1, 1, 7, 1);
    for (id, address) in addresses {
        local.addresses.by_member.insert(id.0, address);
    }
    peer.transport.identify(Some(local));
    let peers = BTreeMap::from([(MemberId(2), vec![named(other)])]);
    peer.transport.set_peers(&peers).unwrap();
    peer
}

fn wait_for_ping(from: &Peer, to: &Peer, sent_ns: u64) {
    let ping = (1, PeerMessage::Ping { sent_ns });
    wait::until("a ping to arrive", Duration::from_secs(10), || {
        from.send(2, &ping.1);
        to.recorder.state.lock().delivered.contains(&ping)
    })
    .unwrap();
}

#[test]
fn peer_is_reached_without_dns_after_a_reset_and_after_a_restart() {
    let mut b = Peer::start();
    b.identify(2, 7);
    let dns = Arc::new(Dns(Mutex::new(Some(b.address))));
    let a = caller(&dns, Vec::new(), &b);
    wait_for_ping(&a, &b, 1);

    *dns.0.lock() = None;
    b.transport.disconnect(MemberId(1));
    wait_for_ping(&a, &b, 2);

    let saved = a.transport.addresses();
    drop(a);
    let a = caller(&dns, saved, &b);
    wait_for_ping(&a, &b, 3);
}

#[test]
fn saved_address_of_a_peer_that_has_moved_is_replaced_from_dns() {
    let mut b = Peer::start();
    b.identify(2, 7);
    let address = |ip: &str| PeerAddress {
        url: named(&b),
        ip: ip.to_owned(),
    };
    let dns = Arc::new(Dns(Mutex::new(Some(b.address))));
    let a = caller(&dns, vec![(MemberId(2), address("::1"))], &b);
    wait_for_ping(&a, &b, 1);
    assert_eq!(
        a.transport.addresses(),
        [(MemberId(2), address("127.0.0.1"))]
    );
}

/// A network on which every connection attempt times out. It records their addresses and timeouts.
#[derive(Default)]
struct Silent(Mutex<Vec<(SocketAddr, Duration)>>);

const RESOLVED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2)), 2380);

impl Network for Silent {
    fn listen(&self, _: SocketAddr) -> io::Result<Box<dyn Listener>> {
        unreachable!("a route does not listen")
    }

    fn resolve(&self, _: &str) -> io::Result<Vec<SocketAddr>> {
        Ok(vec![RESOLVED])
    }

    fn connect(&self, to: SocketAddr, timeout: Duration) -> io::Result<Arc<dyn Socket>> {
        self.0.lock().push((to, timeout));
        Err(io::ErrorKind::TimedOut.into())
    }
}

#[test]
fn only_a_resolved_address_gets_the_time_for_a_slow_link() {
    let outdated = SocketAddr::from(([10, 0, 0, 1], 2380));
    for saved in [outdated, RESOLVED] {
        let network = Arc::new(Silent::default());
        let dialer = Dialer {
            network: network.clone(),
            round_trip_max: Duration::from_secs(3),
            ..Dialer::real(None)
        };
        let mut route = Route::new(&dialer, &["http://m2.example:2380".to_owned()]);
        route.known = address::places_at(&route.urls, saved.ip());

        route.query_membership().unwrap_err();

        let [short, long] = [1, 4].map(Duration::from_secs);
        assert_eq!(*network.0.lock(), [(saved, short), (RESOLVED, long)]);
    }
}

/// Completes one lookup with an address. The lookup times out if this is dropped.
type Response = SyncSender<SocketAddr>;

/// A network whose lookups hang until the test responds.
struct ManualDns(SyncSender<Response>);

impl Network for ManualDns {
    fn listen(&self, _: SocketAddr) -> io::Result<Box<dyn Listener>> {
        unreachable!("a resolver does not listen")
    }

    fn resolve(&self, _: &str) -> io::Result<Vec<SocketAddr>> {
        let (response, responded) = sync_channel(0);
        let _ = self.0.send(response);
        let address = responded.recv().map_err(|_| io::ErrorKind::TimedOut)?;
        Ok(vec![address])
    }

    fn connect(&self, _: SocketAddr, _: Duration) -> io::Result<Arc<dyn Socket>> {
        unreachable!("a resolver does not connect")
    }
}

/// A resolver for one name, on a [`ManualDns`].
struct Lookups {
    resolver: Arc<address::Resolver>,
    network: Arc<dyn Network>,
}

impl Lookups {
    fn new() -> (Self, Receiver<Response>) {
        let (ask, asked) = sync_channel(0);
        let lookups = Self {
            resolver: Arc::default(),
            network: Arc::new(ManualDns(ask)),
        };
        (lookups, asked)
    }

    fn resolve(&self) -> Option<SocketAddr> {
        let urls = ["http://m2.example:2380".to_owned()];
        let places = self.resolver.resolve(&self.network, &urls).ok()?;
        Some(places[0].address)
    }

    /// Each lookup's thread holds the resolver.
    fn running(&self) -> usize {
        Arc::strong_count(&self.resolver) - 1
    }

    fn wait_until_running(&self, count: usize) {
        let has_ended = || self.running() == count;
        wait::until("a lookup to end", Duration::from_secs(10), has_ended).unwrap();
    }
}

#[test]
fn lookup_that_hangs_neither_holds_up_nor_replaces_a_later_one() {
    let (lookups, asked) = Lookups::new();
    let [earlier, later] = [(); 2].map(|()| {
        assert_eq!(lookups.resolve(), None);
        asked.recv_timeout(Duration::from_secs(10)).unwrap()
    });

    later.send(RESOLVED).unwrap();
    lookups.wait_until_running(1);
    drop(earlier);
    lookups.wait_until_running(0);

    assert_eq!(lookups.resolve(), Some(RESOLVED));
}

#[test]
fn lookups_that_hang_take_at_most_32_threads() {
    let (lookups, _asked) = Lookups::new();

    std::thread::scope(|scope| {
        for _ in 0..40 {
            scope.spawn(|| lookups.resolve());
        }
    });

    assert_eq!(lookups.running(), 32);
}
