//! Fault injection tests for the data directory.
//!
//! The tests truncate, flip or remove every byte of every small file, substitute another member's
//! files, and make the device fail or run out of space at every operation. Each case runs the real
//! recovery of the identity, peers, vote and WAL. Either all acknowledged data must be present, or
//! the damage must be reported: by the verdict, or by an error that names the file and the remedy.

use super::*;
use quorate_base::env::Rng;
use quorate_base::env::sim::{Loss, SimDisk};
use quorate_base::incarnation::{OwnIncarnation, PeerIncarnation};
use quorate_raft::{
    Entry, EntryId, HardState, LogIndex, MemberId, Payload, Persist, PersistId, Term,
};

const WAL: &str = "wal";
const SEGMENT: &str = "wal/00000001.wal";
const IDENTITY: [&str; 2] = ["identity", "identity.copy"];
const SMALL_FILES: [&str; 9] = [
    "identity",
    "identity.copy",
    "peers",
    "peers.copy",
    "lock",
    "wal/vote",
    "wal/vote.copy",
    "wal/watermark",
    "wal/watermark.copy",
];
const ENTRIES: u64 = 12;
const HARD_STATE: HardState = HardState {
    term: Term(3),
    vote: Some(MemberId(2)),
};

/// Returns the given incarnation of the peer's directory, as the peer presents it.
fn told(incarnation: u64) -> PeerIncarnation {
    OwnIncarnation::new([5; 16], incarnation, 77).told_to(1)
}

struct Counter(u64);

impl Rng for Counter {
    fn next_u64(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

fn entry(index: u64) -> Entry {
    Entry {
        id: EntryId {
            term: Term(3),
            index: LogIndex(index),
        },
        payload: Payload::Command(vec![index as u8; 40].into()),
    }
}

fn persist(number: u64, indexes: std::ops::RangeInclusive<u64>) -> Persist {
    Persist {
        id: PersistId(number),
        hard_state: Some(HARD_STATE),
        entries: indexes.map(entry).collect(),
    }
}

struct Held {
    identity: Option<Identity>,
    peers: PeersSeen,
    wal: Wal,
    recovered: Recovered,
}

fn start(disk: &SimDisk, seed: u64) -> Result<Held, Error> {
    let (dir, _) = DataDir::open(disk.door(), &mut Counter(seed), 1)?;
    let identity = dir.identity();
    let peers = PeersSeen::open(disk.door(), dir.directory_id(), identity.is_some())?;
    let mut options = WalOptions::new(dir.directory_id(), dir.incarnation());
    options.segment_bytes = wal::SEGMENT_BYTES_MIN;
    options.was_member = identity.is_some();
    let (wal, recovered) = Wal::examine(disk.door(), WAL, options)?.recover()?;
    Ok(Held {
        identity,
        peers,
        wal,
        recovered,
    })
}

/// Creates a member's data directory in which all acknowledged entries are recorded as synced.
fn member(seed: u64) -> SimDisk {
    let disk = SimDisk::new(0);
    let (mut dir, _) = DataDir::open(disk.door(), &mut Counter(seed), 1).unwrap();
    let mut options = WalOptions::new(dir.directory_id(), dir.incarnation());
    options.segment_bytes = wal::SEGMENT_BYTES_MIN;
    let (mut wal, _) = Wal::open(disk.door(), WAL, options).unwrap();
    let mut peers = PeersSeen::open(disk.door(), dir.directory_id(), false).unwrap();
    peers.begin(&["http://127.0.0.1:1".to_owned()]).unwrap();
    dir.become_member([seed as u8; 16], seed, MemberId(seed), 1)
        .unwrap();
    peers.introduce(MemberId(9), told(4), true).unwrap();
    wal.append(&[persist(1, 1..=ENTRIES)]).unwrap();
    wal.sync().unwrap();
    wal.note_idle().unwrap();
    drop(wal);
    disk.lose_power(Loss::Nothing);
    disk
}

/// Asserts that any loss is reported, and that no entry is recovered that was never written.
fn judge(case: &str, outcome: Result<Held, Error>) {
    let mut held = match outcome {
        Err(error) => {
            let text = error.to_string();
            assert!(error.is_refusal(), "{case}: {text}");
            let names_a_file = ["identity", "peers", "wal", "lock", "\"\""];
            assert!(
                names_a_file.iter().any(|name| text.contains(name)),
                "{case}: {text}"
            );
            assert!(text.contains("Nothing was changed"), "{case}: {text}");
            return;
        }
        Ok(held) => held,
    };
    let identity = held
        .identity
        .unwrap_or_else(|| panic!("{case}: the member is gone"));
    assert!(!identity.removed && !identity.stale, "{case}: {identity:?}");
    let forgot = held.peers.introduce(MemberId(9), told(3), true).unwrap();
    assert!(
        matches!(forgot, PeerDecision::Refuse(_)),
        "{case}: a peer is forgotten"
    );
    assert_eq!(held.recovered.hard_state, HARD_STATE, "{case}");
    let whole = &held.recovered.entries;
    let expected: Vec<Entry> = (1..=whole.len() as u64).map(entry).collect();
    assert_eq!(*whole, expected, "{case}: entries that were never written");
    if held.recovered.verdict == Verdict::Corrupt {
        assert!(
            held.wal.is_repairing() && !held.recovered.damaged.is_empty(),
            "{case}"
        );
    } else {
        assert_eq!(whole.len() as u64, ENTRIES, "{case}: {:?}", held.recovered);
    }
}

fn files(disk: &SimDisk) -> Vec<String> {
    disk.files()
        .into_iter()
        .filter(|name| !name.contains("spare"))
        .collect()
}

#[test]
fn n9_fault_tests_cover_every_file_in_the_data_directory() {
    let mut expected: Vec<String> = SMALL_FILES.map(str::to_owned).into();
    expected.push(SEGMENT.to_owned());
    expected.sort();
    let mut found = files(&member(100));
    found.sort();
    assert_eq!(found, expected);
    judge("untouched", start(&member(100), 300));
}

#[test]
fn n8_flipped_bit_in_any_file_causes_no_silent_loss() {
    let original = member(100);
    for file in files(&original) {
        for at in (0..original.bytes(&file).len()).step_by(quorate_support::effort::choose(11, 1)) {
            let disk = original.fork(0);
            disk.flip(&file, at, at as u8);
            judge(&format!("{file}, byte {at} flipped"), start(&disk, 300));
        }
    }
}

#[test]
fn f05_truncated_file_causes_no_silent_loss() {
    let original = member(100);
    for file in files(&original) {
        let bytes = original.bytes(&file);
        for length in (0..bytes.len()).step_by(quorate_support::effort::choose(11, 1)) {
            let disk = original.fork(0);
            disk.overwrite(&file, &bytes[..length]);
            judge(&format!("{file} cut to {length}"), start(&disk, 300));
        }
    }
}

#[test]
fn n9_missing_or_substituted_file_causes_no_silent_loss() {
    let original = member(100);
    let other = member(200);
    let all = files(&original);
    for file in &all {
        let disk = original.fork(0);
        disk.remove_file(file);
        judge(&format!("{file} gone"), start(&disk, 300));
        for source in &all {
            if source == file && file == "lock" {
                continue;
            }
            let disk = original.fork(0);
            disk.overwrite(file, other.bytes(source));
            judge(
                &format!("{source} of another member in place of {file}"),
                start(&disk, 300),
            );
        }
    }
    let both = original.fork(0);
    for file in IDENTITY {
        both.overwrite(file, other.bytes(file));
    }
    let refused = start(&both, 300)
        .err()
        .expect("the log belongs to the one, the identity not");
    assert!(refused.is_refusal(), "{refused}");
}

/// Starts a member, writes across a segment roll, and releases segments. Returns the last
/// acknowledged index.
fn life(disk: &SimDisk) -> (u64, Result<(), Error>) {
    let mut acknowledged = ENTRIES;
    let mut run = || {
        let mut held = start(disk, 300)?;
        for round in 0..4 {
            let first = ENTRIES + 1 + round * 40;
            held.wal.append(&[persist(2 + round, first..=first + 39)])?;
            held.wal.sync()?;
            acknowledged = first + 39;
            held.wal.note_commit(held.wal.last());
            held.wal.note_idle()?;
            held.wal.prepare()?;
        }
        held.wal.release(LogIndex(40))?;
        held.wal.sync()?;
        Ok(())
    };
    let result = run();
    (acknowledged, result)
}

/// Asserts that a start on a healthy device recovers every acknowledged entry.
fn whole_up_to(disk: &SimDisk, acknowledged: u64, case: &str) {
    let held = start(disk, 400).unwrap_or_else(|error| panic!("{case}: {error}"));
    assert_ne!(held.recovered.verdict, Verdict::Corrupt, "{case}");
    assert_eq!(held.recovered.hard_state, HARD_STATE, "{case}");
    let base = held
        .recovered
        .base
        .map_or(LogIndex(0), |base| base.last.index);
    let first = base.next().0;
    let last = base.0 + held.recovered.entries.len() as u64;
    assert!(
        last >= acknowledged,
        "{case}: {last} of {acknowledged} acknowledged"
    );
    let expected: Vec<Entry> = (first..=last).map(entry).collect();
    assert_eq!(held.recovered.entries, expected, "{case}");
}

#[test]
fn f04_a_device_that_fails_at_any_operation_loses_nothing_acknowledged() {
    let original = member(100);
    let whole = original.fork(0);
    let before = whole.operations();
    let (all, result) = life(&whole);
    result.unwrap();
    let operations = whole.operations() - before;
    assert!(
        operations > 60 && all == ENTRIES + 160,
        "{operations} operations, {all} entries"
    );
    for operation in 0..operations {
        for loss in [Loss::Nothing, Loss::Unsynced, Loss::Torn] {
            let case = format!("operation {operation} of {operations} fails, then {loss:?}");
            let disk = original.fork(0);
            disk.stop_after(operation);
            let (acknowledged, result) = life(&disk);
            let error = result
                .err()
                .unwrap_or_else(|| panic!("{case}: the fault was not reported"));
            assert!(error.is_fatal(), "{case}: {error}");
            disk.lose_power(loss);
            whole_up_to(&disk, acknowledged, &case);
        }
    }
}

#[test]
fn f12_append_rejected_on_a_full_disk_can_be_retried() {
    retry_append_without_space(SimDisk::set_free_bytes);
}

#[test]
fn f12_append_rejected_by_a_quota_can_be_retried() {
    retry_append_without_space(SimDisk::set_quota);
}

fn retry_append_without_space(limit: fn(&SimDisk, u64)) {
    for room_for in 0..3 {
        let disk = member(100).fork(0);
        let mut held = start(&disk, 300).unwrap();
        let mut next = ENTRIES + 1;
        let mut number = 2;
        for _ in 0..room_for {
            held.wal
                .append(&[persist(number, next..=next + 99)])
                .unwrap();
            held.wal.sync().unwrap();
            next += 100;
            number += 1;
        }
        limit(&disk, 0);
        let big = persist(number, next..=next + 199);
        let error = held.wal.append(std::slice::from_ref(&big)).unwrap_err();
        assert!(
            matches!(error, Error::NoSpace { .. }) && !error.is_fatal(),
            "{error}"
        );
        assert!(
            error.to_string().contains("Free some disk space"),
            "{error}"
        );
        // The log still syncs while the device is full.
        held.wal.sync().unwrap();
        limit(&disk, u64::MAX);
        held.wal.append(&[big]).unwrap();
        held.wal.sync().unwrap();
        drop(held);
        disk.lose_power(Loss::Unsynced);
        whole_up_to(&disk, next + 199, &format!("room for {room_for}"));
    }
}

#[test]
fn f12_member_starts_on_a_full_disk() {
    let disk = member(100);
    // Simulate a process that died while it was writing the lock file.
    disk.overwrite("lock", Vec::new());
    disk.set_full(true);
    for starts in 0..3 {
        judge(&format!("start {starts} on a full disk"), start(&disk, 300));
    }
    let mut held = start(&disk, 300).unwrap();
    let later = held.peers.introduce(MemberId(9), told(5), true).unwrap();
    assert_eq!(
        later,
        PeerDecision::AcceptNew,
        "a peer that starts is known"
    );
    held.wal
        .append(&[persist(2, ENTRIES + 1..=ENTRIES + 2)])
        .unwrap();
    held.wal.sync().unwrap();
    held.wal.note_idle().unwrap();
    drop(held);
    disk.set_full(false);
    whole_up_to(&disk, ENTRIES + 2, "a full disk");
}
