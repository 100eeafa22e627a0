//! Tests snapshot transfers over a real connection. The test is the sender, and it advances the
//! receiver's clock.

use super::install::{
    LEADER, LEADER_LIFE, NEW, TERM, driver_with, follower, hear_leader, hear_leader_of,
    install_whole, member, snapshot_at,
};
use crate::driver::Driver;
use crate::driver::event::Event;
use crate::peer::HelloRefusal;
use crate::transport::{
    ConnectError, FrameReader, Local, PeerStream, SnapshotMessage, connect_snapshot,
};
use quorate_base::env::Clock;
use quorate_base::env::real::SystemClock;
use quorate_base::incarnation::OwnIncarnation;
use quorate_raft::{LogIndex, MemberId, SnapshotMeta, Term};
use quorate_storage::revision_log::Snapshot;
use quorate_support::wait;
use std::io::Write;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A clock that advances by two seconds on every reading.
struct JumpingClock(AtomicU64);

impl Clock for JumpingClock {
    fn monotonic_ns(&self) -> u64 {
        self.0.fetch_add(2_000_000_000, Ordering::Relaxed)
    }

    fn unix_ms(&self) -> u64 {
        0
    }
}

/// A fake leader that only sends snapshots.
struct Leader {
    local: Local,
    to: MemberId,
    url: String,
}

impl Leader {
    fn of(driver: &Driver, url: String) -> Self {
        let ours = &driver.history.local;
        let local = Local {
            member: LEADER,
            life: LEADER_LIFE,
            ..ours.clone()
        };
        let to = ours.member;
        Self { local, to, url }
    }

    fn try_connect(&self) -> Result<PeerStream, ConnectError> {
        let route =
            crate::transport::Route::new(&self.local.dialer, std::slice::from_ref(&self.url));
        connect_snapshot(&self.local, self.to, &route)
    }

    /// Connects as soon as the receiver has released the previous connection.
    fn connect(&self) -> PeerStream {
        let mut result = self.try_connect();
        wait::until("the receiver to be free", Duration::from_secs(10), || {
            let is_busy = matches!(result, Err(ConnectError::Refused(HelloRefusal::Busy)));
            if is_busy {
                result = self.try_connect();
            }
            !is_busy
        })
        .unwrap();
        result.unwrap()
    }
}

fn say(mut stream: &PeerStream, message: &SnapshotMessage) {
    let mut bytes = Vec::new();
    message.put(&mut bytes);
    stream.write_all(&bytes).unwrap();
}

/// Returns the number of keep-alives before the next other message, and that message.
fn hear(reader: &mut FrameReader<&PeerStream>) -> (usize, SnapshotMessage) {
    let mut beats = 0;
    loop {
        match SnapshotMessage::decode(reader.next_frame().unwrap()).unwrap() {
            SnapshotMessage::Wait => beats += 1,
            other => return (beats, other),
        }
    }
}

/// Offers a snapshot. Returns the number of keep-alives before the response, and the wanted chunks.
fn offer(
    stream: &PeerStream,
    reader: &mut FrameReader<&PeerStream>,
    snapshot: &Snapshot,
    meta: &SnapshotMeta,
) -> (usize, Vec<u32>) {
    let offer = SnapshotMessage::Offer {
        term: Term(TERM),
        meta: meta.clone(),
        manifest: Arc::from(&snapshot.manifest()[..]),
    };
    say(stream, &offer);
    match hear(reader) {
        (beats, SnapshotMessage::Wanted { ranges }) => {
            let chunks = ranges
                .iter()
                .flat_map(|(first, count)| *first..first + count);
            (beats, chunks.collect())
        }
        (_, other) => panic!("{other:?}"),
    }
}

fn send(stream: &PeerStream, snapshot: &Snapshot, numbers: &[u32]) {
    for &number in numbers {
        let chunk = SnapshotMessage::Chunk {
            snapshot: snapshot.id().0,
            number,
            bytes: Arc::from(&snapshot.chunk(number, true).unwrap()[..]),
        };
        say(stream, &chunk);
    }
}

#[test]
fn d05_new_leader_sends_its_snapshot_while_the_old_leaders_transfer_hangs() {
    let new = member();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let clock = Arc::new(SystemClock::new());
    let mut driver = driver_with(&follower(&new).0, &new, clock, vec![Box::new(listener)]);
    let local = driver.history.local.clone();
    driver.transport.identify(Some(local));
    hear_leader(&mut driver);
    driver.turn(&mut Vec::new()).unwrap();

    let leader = Leader::of(&driver, url);
    let (snapshot, meta, _) = snapshot_at(&new, NEW);
    let hanging = leader.connect();
    let mut reader = FrameReader::new(&hanging);
    offer(&hanging, &mut reader, &snapshot, &meta);

    let voters: Vec<_> = driver.core.raft().membership().all_voters().collect();
    let successor = voters.iter().find(|id| id.0 != new.member_id).unwrap();
    let successor = Leader {
        local: Local {
            member: *successor,
            life: OwnIncarnation::new([1; 16], 2, 1),
            ..leader.local.clone()
        },
        ..leader
    };
    assert!(successor.try_connect().is_err(), "the leader is still that");
    hear_leader_of(&mut driver, successor.local.member, TERM + 1);
    driver.turn(&mut Vec::new()).unwrap();
    successor.connect();
}

#[test]
fn d09_interrupted_transfer_resumes_and_excludes_other_transfers() {
    let new = member();
    let (disk, _) = follower(&new);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let clock = Arc::new(JumpingClock(AtomicU64::new(0)));
    let mut driver = driver_with(&disk, &new, clock, vec![Box::new(listener)]);
    let leader = Leader::of(&driver, url);
    driver
        .transport
        .identify(Some(driver.history.local.clone()));

    let (first, meta, _) = snapshot_at(&new, NEW);
    let stream = leader.connect();
    let (_, wanted) = offer(&stream, &mut FrameReader::new(&stream), &first, &meta);
    assert_eq!(wanted.len(), first.chunk_count() as usize);
    let arrived = wanted.len() - 1;
    assert!(arrived > 2);
    send(&stream, &first, &wanted[..arrived]);
    drop(stream);

    // The leader has applied more, and offers what it has now.
    let (second, meta, digest) = snapshot_at(&new, NEW + 10);
    let stream = leader.connect();
    let mut reader = FrameReader::new(&stream);
    let (beats, wanted) = offer(&stream, &mut reader, &second, &meta);
    assert_eq!(wanted.len() + arrived, second.chunk_count() as usize);
    assert!(
        beats >= arrived,
        "{beats} signs of life while {arrived} chunks were read"
    );
    send(&stream, &second, &wanted);
    say(
        &stream,
        &SnapshotMessage::End {
            last: meta.last.index,
        },
    );

    // No other snapshot may use the files until this one is installed.
    let mut batch = Vec::new();
    let snapshot = loop {
        let patience = Duration::from_secs(60);
        driver
            .shared
            .turns
            .inbox
            .wait_and_drain(&mut batch, patience);
        let received = batch.drain(..).find_map(|event| match event {
            Event::SnapshotReceived(snapshot) => Some(snapshot),
            _ => None,
        });
        if let Some(snapshot) = received {
            break snapshot;
        }
    };
    let busy = leader.try_connect().err();
    assert!(
        matches!(busy, Some(ConnectError::Refused(HelloRefusal::Busy))),
        "{busy:?}"
    );
    hear_leader(&mut driver);
    install_whole(&mut driver, *snapshot).unwrap();
    let (_, told) = hear(&mut reader);
    let last = LogIndex(NEW + 10);
    assert_eq!(told, SnapshotMessage::End { last });
    assert_eq!(driver.core.store().digest(), digest);
    drop(leader.connect());
}
