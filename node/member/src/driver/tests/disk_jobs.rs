//! Tests the driver and its disk jobs without a disk thread.
//!
//! The test controls time, and how many jobs have completed when the process exits.

use super::install::{driver_with, member, open, running, state, wal};
use crate::auto_compaction::tests::HandClock;
use crate::core::tests::fixture::{entry, put};
use crate::driver::background::BackgroundThread;
use crate::driver::disk::{DiskJob, DiskThread, Owner};
use crate::driver::event::Event;
use crate::driver::room::MessageBudget;
use crate::driver::{Driver, Ended};
use crate::lifecycle::genesis::NewMember;
use crate::peer::PeerMessage;
use quorate_base::env::sim::SimDisk;
use quorate_kv::{Command, Compact, Op, RequestId, Revision};
use quorate_raft::{
    Entry, EntryId, Envelope, HardState, LogIndex, MemberId, Message, Persist, PersistId, Term,
};
use quorate_storage::revision_log::Flushed;
use quorate_support::wait;
use std::sync::Arc;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(100);
/// The last index of both the deposed leader's log and its successor's.
const LAST: u64 = 4;

fn id(term: u64, index: u64) -> EntryId {
    EntryId {
        term: Term(term),
        index: LogIndex(index),
    }
}

/// Returns the entries that the leader of `term` has appended after the first entry.
fn appended(term: u64, value: &[u8]) -> impl Iterator<Item = Entry> {
    (2..=LAST).map(move |index| entry(term, index, &put(term, index, value)))
}

/// Returns the disk of a member that led term 1 until a partition. No other member has its entries.
fn deposed(new: &NewMember) -> SimDisk {
    let disk = SimDisk::new(0);
    let (mut wal, _) = wal(&disk, 1);
    let hard_state = HardState {
        term: Term(1),
        vote: None,
    };
    wal.append(&[Persist {
        id: PersistId(1),
        hard_state: Some(hard_state),
        entries: new
            .first_entry
            .clone()
            .into_iter()
            .chain(appended(1, b"x"))
            .collect(),
    }])
    .unwrap();
    wal.sync().unwrap();
    drop(state(&disk, new, 1));
    disk
}

/// Returns an append from the leader of term 2 that replaces those entries and commits its own.
fn replaced(new: &NewMember) -> Event {
    replaced_by(new, b"x")
}

fn replaced_by(new: &NewMember, value: &[u8]) -> Event {
    committed(new, appended(2, value).collect())
}

fn committed(new: &NewMember, entries: Vec<Entry>) -> Event {
    let leader = MemberId(new.member_id ^ 1);
    let envelope = Envelope {
        from: leader,
        to: MemberId(new.member_id),
        term: Term(2),
        message: Message::Append {
            prev: id(1, 1),
            entries,
            commit: LogIndex(LAST),
        },
    };
    Event::Messages {
        from: leader,
        messages: vec![PeerMessage::Raft(envelope)],
        held: MessageBudget::default().take(1, 0).unwrap(),
    }
}

/// Restarts the member on `disk`, without a disk thread.
fn started(disk: &SimDisk, new: &NewMember) -> (Driver, Owner, Arc<HandClock>) {
    let clock = Arc::new(HandClock::default());
    let begin = DiskThread::without_thread;
    let (driver, owner) = running(disk, new, clock.clone(), Vec::new(), begin);
    (driver, owner, clock)
}

/// Runs the member until `jobs_max` disk jobs are done, and restarts it. Returns the last entry
/// that it applies after the restart, and the number of jobs that were done.
fn applied_after(base: &SimDisk, new: &NewMember, jobs_max: usize) -> (EntryId, usize) {
    let disk = base.fork(0);
    let (mut driver, mut owner, clock) = started(&disk, new);
    let mut batch = vec![replaced(new)];
    let mut jobs = Vec::new();
    let mut done = 0;
    for _ in 0..4 {
        clock.advance(TICK);
        driver.turn(&mut batch).unwrap();
        owner.queue.wait_and_drain(&mut jobs, Duration::ZERO);
        jobs.truncate(jobs_max - done);
        done += jobs.len();
        owner.carry_out(&mut jobs).unwrap();
        let completions = &driver.shared.turns.inbox;
        completions.wait_and_drain(&mut batch, Duration::ZERO);
    }
    // Stopping writes a final record of how far the log is synced and committed.
    owner.carry_out(&mut vec![DiskJob::Stop]).unwrap();
    drop((driver, owner));
    let (_, mut core) = open(&disk, new, 3);
    core.tick();
    core.collect();
    core.apply(&mut |_, _| {}).unwrap();
    (core.applied(), done)
}

#[test]
fn exit_between_any_two_disk_jobs_applies_nothing_uncommitted() {
    let new = member();
    let base = deposed(&new);
    let (applied, jobs) = applied_after(&base, &new, usize::MAX);
    assert_eq!(
        applied,
        id(2, LAST),
        "the next start knows what is committed"
    );
    assert!(jobs > 1, "{jobs} jobs");
    for jobs_max in 0..jobs {
        let (applied, _) = applied_after(&base, &new, jobs_max);
        assert!(
            applied == id(1, 1) || applied.term == Term(2),
            "ended after {jobs_max} of {jobs} jobs, it applies {applied}, which is not committed"
        );
    }
}

#[test]
fn f12_process_pause_does_not_count_toward_the_disk_timeout() {
    let new = member();
    let (mut driver, _owner, clock) = started(&deposed(&new), &new);
    driver.turn(&mut vec![replaced(&new)]).unwrap();
    // The process is paused for an hour during a sync.
    clock.advance(Duration::from_secs(3600));
    driver.turn(&mut Vec::new()).unwrap();
    // A disk that does not respond while the process is running counts as hung.
    let mut run = |ticks| {
        (0..ticks).find_map(|_| {
            clock.advance(TICK);
            driver.turn(&mut Vec::new()).err()
        })
    };
    assert!(run(590).is_none(), "it waits for a minute");
    let ended = run(20);
    let Some(Ended::Failed(why)) = ended else {
        panic!("the disk hangs, but the member keeps running: {ended:?}");
    };
    assert!(why.contains("is not responding"), "{why}");
}

#[test]
fn f12_member_with_a_full_disk_waits_for_space_instead_of_exiting() {
    let new = member();
    let disk = deposed(&new);
    let clock = Arc::new(HandClock::default());
    let mut driver = driver_with(&disk, &new, clock.clone(), Vec::new());
    disk.set_full(true);
    // These entries do not fit in the rest of the current segment.
    let large = replaced_by(&new, &[b'x'; 60_000]);
    driver.turn(&mut vec![large]).unwrap();
    wait::until("a full disk", Duration::from_secs(60), || {
        driver.disk.lacks_room()
    })
    .unwrap();
    for _ in 0..700 {
        clock.advance(TICK);
        driver.turn(&mut Vec::new()).expect("it does not hang");
    }
    assert!(driver.core.raft().durable() < LogIndex(LAST));
    disk.set_full(false);
    let mut batch = Vec::new();
    while driver.core.raft().durable() < LogIndex(LAST) {
        let completions = &driver.shared.turns.inbox;
        completions.wait_and_drain(&mut batch, Duration::from_secs(10));
        assert!(!batch.is_empty(), "the log did not advance");
        clock.advance(TICK);
        driver.turn(&mut batch).expect("nor does it now");
    }
}

#[test]
fn f12_revision_log_that_exceeds_a_quota_does_not_count_as_a_hung_disk() {
    let new = member();
    let disk = deposed(&new);
    let clock = Arc::new(HandClock::default());
    let mut driver = driver_with(&disk, &new, clock.clone(), Vec::new());
    driver.turn(&mut vec![replaced(&new)]).unwrap();
    let mut batch = Vec::new();
    while driver.core.raft().durable() < LogIndex(LAST) {
        let completions = &driver.shared.turns.inbox;
        completions.wait_and_drain(&mut batch, Duration::from_secs(10));
        assert!(!batch.is_empty(), "the log did not advance");
        driver.turn(&mut batch).unwrap();
    }
    disk.set_quota(0);
    for _ in 0..700 {
        let flushed = driver.core.store().log().flush_step();
        assert_ne!(flushed.unwrap(), Flushed::Worked);
        clock.advance(TICK);
        driver.turn(&mut Vec::new()).expect("it does not hang");
    }
    disk.set_quota(u64::MAX);
    let log = driver.core.store().log();
    assert_eq!(log.flush_step().unwrap(), Flushed::Worked);
    assert_eq!(log.synced(), id(2, LAST));
}

#[test]
fn applied_compaction_wakes_the_compactor() {
    let new = member();
    let (mut driver, mut owner, clock) = started(&deposed(&new), &new);
    let (stepped, steps) = std::sync::mpsc::sync_channel(2);
    let step = move || stepped.try_send(()).ok().map(|()| Duration::from_hours(1));
    driver.background = vec![BackgroundThread::start("compaction", step).unwrap()];
    steps.recv().unwrap();

    let compact = Op::Compact(Compact {
        revision: Revision(2),
        physical: false,
    });
    let request = RequestId {
        member: 2,
        counter: LAST,
    };
    let mut entries = Vec::from_iter(appended(2, b"x").take(2));
    entries.push(entry(2, LAST, &Command::new(request, compact).encode()));

    let mut batch = vec![committed(&new, entries)];
    let mut jobs = Vec::new();
    for _ in 0..4 {
        clock.advance(TICK);
        driver.turn(&mut batch).unwrap();
        owner.queue.wait_and_drain(&mut jobs, Duration::ZERO);
        owner.carry_out(&mut jobs).unwrap();
        (driver.shared.turns.inbox).wait_and_drain(&mut batch, Duration::ZERO);
    }
    steps.recv_timeout(Duration::from_secs(60)).unwrap();
}
