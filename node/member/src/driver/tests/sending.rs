//! Tests which snapshot a member sends, in which term, and how it retries.

use super::install::{OLD, TERM, driver, driver_with, follower, member, member_at};
use crate::driver::Driver;
use crate::driver::event::{Event, ReceivedSnapshot};
use quorate_base::env::real::SystemClock;
use quorate_base::env::sim::SimDisk;
use quorate_raft::{LogIndex, MemberId, SnapshotWanted, Term};
use quorate_support::wait;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Directories of snapshots that are held for peers.
fn snapshots(disk: &SimDisk) -> BTreeSet<String> {
    let files = disk.files().into_iter();
    let held = files.filter(|path| path.starts_with("history/snapshot-"));
    held.filter_map(|path| path.split('/').nth(1).map(str::to_owned))
        .collect()
}

/// Waits for the first event that `select` accepts, and drops the others.
fn await_event<T>(driver: &Driver, mut select: impl FnMut(Event) -> Option<T>) -> T {
    let mut batch = Vec::new();
    loop {
        let inbox = &driver.shared.turns.inbox;
        inbox.wait_and_drain(&mut batch, Duration::from_secs(60));
        assert!(!batch.is_empty(), "nothing has arrived");
        if let Some(found) = batch.drain(..).find_map(&mut select) {
            return found;
        }
    }
}

/// Waits until the running transfer has failed, and reports that to the driver.
fn await_failure(sender: &mut Driver) {
    let (to, outcome) = await_event(sender, |event| match event {
        Event::SnapshotSent { to, outcome } => Some((to, outcome)),
        _ => None,
    });
    assert_eq!(outcome, Err(()));
    sender.snapshot_sent(to, outcome);
}

/// Two connected members whose event loops do not run.
struct Pair {
    sender: Driver,
    sender_disk: SimDisk,
    receiver: Driver,
}

impl Pair {
    fn connect() -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let ports = [1, listener.local_addr().unwrap().port(), 3];
        let behind = member_at(ports, 1);
        let disk = follower(&behind).0;
        let clock = Arc::new(SystemClock::new());
        let receiver = driver_with(&disk, &behind, clock, vec![Box::new(listener)]);
        let leader = member_at(ports, 0);
        let sender_disk = follower(&leader).0;
        let mut sender = driver(&sender_disk, &leader);
        for driver in [&receiver, &sender] {
            let local = driver.history.local.clone();
            driver.transport.identify(Some(local));
        }
        assert!(sender.set_peers().is_ok());
        Self {
            sender,
            sender_disk,
            receiver,
        }
    }

    /// Starts a transfer, and returns the snapshot once it has arrived.
    fn send(&mut self, term: u64) -> Box<ReceivedSnapshot> {
        self.sender.send_snapshot(SnapshotWanted {
            to: self.receiver.core.id(),
            term: Term(term),
            at_least: LogIndex(OLD),
        });
        await_event(&self.receiver, |event| match event {
            Event::SnapshotReceived(snapshot) => Some(snapshot),
            _ => None,
        })
    }
}

#[test]
fn unreachable_peer_is_retried_with_backoff_and_the_same_snapshot() {
    let new = member();
    let (disk, _) = follower(&new);
    let mut driver = driver(&disk, &new);
    let mut taken = BTreeSet::new();
    let mut tries = 0;
    for now_ms in (0..30_000).step_by(50) {
        driver.core.set_now_us(now_ms * 1000);
        driver.resume_transfers();
        driver.send_snapshot(SnapshotWanted {
            to: MemberId(77),
            term: Term(TERM),
            at_least: LogIndex(0),
        });
        if driver.transfers.running() > 0 {
            await_failure(&mut driver);
            tries += 1;
        }
        taken.extend(snapshots(&disk));
    }
    assert_eq!(tries, 7);
    assert_eq!(taken.len(), 1, "{taken:?}");
    // The snapshot is deleted once no peer has needed it for a while.
    for now_ms in [100_000, 200_000] {
        driver.core.set_now_us(now_ms * 1000);
        driver.resume_transfers();
    }
    let deleted = || snapshots(&disk).is_empty();
    wait::until(
        "the snapshots to be deleted",
        Duration::from_secs(20),
        deleted,
    )
    .unwrap();
}

#[test]
fn snapshot_that_a_peer_rejects_three_times_is_discarded() {
    let mut pair = Pair::connect();
    for attempt in 1..=3 {
        pair.sender.core.set_now_us(attempt * 20_000_000);
        pair.sender.resume_transfers();
        let ReceivedSnapshot { turn, done, .. } = *pair.send(TERM);
        assert_eq!(snapshots(&pair.sender_disk).len(), 1);
        // The receiver must be free before the sender can start its next attempt.
        drop(turn);
        done.send(LogIndex(0));
        await_failure(&mut pair.sender);
        let is_kept = pair.sender.kept.lock().is_some();
        assert_eq!(is_kept, attempt < 3, "after {attempt} failures");
    }
}

#[test]
fn d05_deposed_leader_offers_its_snapshot_with_its_old_term() {
    let mut pair = Pair::connect();
    let term = pair.sender.core.raft().term();
    assert_eq!(term, Term(TERM), "it follows by now");
    let offered = pair.send(TERM - 1);
    assert_eq!(offered.term, Term(TERM - 1));
    offered.done.send(LogIndex(0));
}
