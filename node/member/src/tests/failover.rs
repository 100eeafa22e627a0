//! Tests fast failover on real sockets.
//!
//! The election timeout is an hour, so only the evidence from connections can start an election.

use super::cluster::TestCluster;
use quorate_base::env::locks::Mutex;
use quorate_base::env::real::RealNetwork;
use quorate_base::env::{Listener, Network, Socket};
use std::collections::BTreeMap;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The real network. It remembers the connections that a member opens, so that a test can cut them.
#[derive(Default)]
pub(super) struct Dialed {
    sockets: Mutex<Vec<(SocketAddr, Weak<dyn Socket>)>>,
    /// The round trips to distant addresses. A connection attempt with a shorter timeout fails.
    pub(super) round_trips: Mutex<BTreeMap<SocketAddr, Duration>>,
}

impl Dialed {
    /// Closes the connections to `to`, and returns whether there were any.
    pub(super) fn cut(&self, to: SocketAddr) -> bool {
        let mut dialed = self.sockets.lock();
        let cut = dialed.extract_if(.., |(address, _)| *address == to);
        let sockets = Vec::from_iter(cut.filter_map(|(_, socket)| socket.upgrade()));
        sockets.iter().for_each(|it| it.shutdown(Shutdown::Both));
        !sockets.is_empty()
    }
}

impl Network for Dialed {
    fn listen(&self, at: SocketAddr) -> io::Result<Box<dyn Listener>> {
        RealNetwork.listen(at)
    }

    fn resolve(&self, authority: &str) -> io::Result<Vec<SocketAddr>> {
        RealNetwork.resolve(authority)
    }

    fn connect(&self, to: SocketAddr, timeout: Duration) -> io::Result<Arc<dyn Socket>> {
        let round_trip = self.round_trips.lock().get(&to).copied();
        if round_trip.is_some_and(|it| timeout < it) {
            return Err(io::ErrorKind::TimedOut.into());
        }

        let socket = RealNetwork.connect(to, timeout)?;
        self.sockets.lock().push((to, Arc::downgrade(&socket)));
        Ok(socket)
    }
}

#[test]
fn a21_a_killed_leader_is_replaced_without_an_election_timeout() {
    for voters in [3, 5] {
        let mut cluster = TestCluster::without_election_timeouts(voters);
        let leader = cluster.await_leader();
        let follower = (leader + 1) % voters;
        let writer = cluster.write_until_stopped(follower, 0);
        cluster.wait_for("some writes", || writer.count() > 20);
        cluster.kill(leader);
        let before = writer.count();
        cluster.wait_for("writes under a new leader", || writer.count() > before + 20);
        let revisions = Vec::from_iter(cluster.stop_writer(writer).into_iter().map(|it| it.1));
        let expected = Vec::from_iter((2..).take(revisions.len()));
        assert_eq!(revisions, expected, "every write is applied exactly once");
        let fast = r#"quorate_raft_elections_won_total{cause="leader_exit"}"#;
        let won = (0..voters).map(|slot| cluster.series(slot, fast));
        assert!(won.sum::<f64>() >= 1.0, "the failover is counted as fast");
    }
}

#[test]
fn a21_resets_of_one_link_do_not_depose_the_leader() {
    let rounds = std::env::var("QUORATE_TEST_ROUNDS").map_or(1, |it| it.parse().unwrap());
    let cluster = TestCluster::without_election_timeouts(3);
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    let term = cluster.handle(leader).status().term;
    let writer = cluster.write_until_stopped(leader, 0);
    let received = || cluster.metrics(follower).member.messages_received.get();
    for _ in 0..50 * rounds {
        let before = received();
        // A few messages may still arrive on the connection that was cut.
        cluster.wait_for("a new connection", || {
            received() > before && cluster.cut(leader, follower)
        });
        cluster.cut(follower, leader);
    }
    assert!(!cluster.stop_writer(writer).is_empty());
    assert_eq!(cluster.await_leader(), leader);
    assert_eq!(cluster.handle(leader).status().term, term);
    let campaigns = cluster.series(follower, "quorate_raft_campaigns_total");
    assert_eq!(campaigns, 0.0, "the leader accepts connections");
}

#[test]
fn only_the_leader_of_its_term_replaces_the_backup_record() {
    let cluster = TestCluster::of_static(3);
    let leader = cluster.await_leader();
    let term = cluster.handle(leader).status().term;
    let set = |member: usize, term: u64, record: &str| {
        let handle = cluster.handle(member);
        cluster.block_on(handle.set_backup_record(term, record.to_owned()))
    };

    assert_eq!(set(leader, term, "current"), Ok(()));

    // A leader that rejects a forwarded record would cause another error.
    let rejected = Err(crate::RequestError::NoLeader);
    assert_eq!(set((leader + 1) % 3, term, "forwarded"), rejected);
    assert_eq!(set(leader, term - 1, "stale"), rejected);

    assert_eq!(cluster.handle(leader).backup_record().unwrap(), "current");
}
