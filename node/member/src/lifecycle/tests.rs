//! Tests which revision log a start uses, and that it deletes none.

use crate::driver::history::HISTORY_DIR;
use crate::driver::tests::install::{self, TERM, log, member, member_at, options, snapshot_at};
use crate::lifecycle::directory::Directory;
use crate::lifecycle::genesis::NewMember;
use quorate_base::env::Disk;
use quorate_base::env::sim::{Fault, Loss, SimDisk};
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::Store;
use quorate_raft::{HardState, MemberId, Persist, PersistId, Restored, Term};
use quorate_storage::revision_log::Options;
use quorate_storage::{Identity, KnownPeers, Wal};
use std::collections::BTreeSet;

/// The last entry that a stopped member has applied.
const APPLIED: u64 = 20;
/// The last entry in its write-ahead log.
pub const LOGGED: u64 = 60;
/// The entry after which a trimmed write-ahead log starts.
pub const TRIMMED: u64 = 10;
const MANIFEST: &str = "history/MANIFEST";

/// Returns the disk of a stopped member whose write-ahead log starts after entry `base`.
pub fn stopped(new: &NewMember, base: u64) -> SimDisk {
    let disk = SimDisk::new(new.member_id);
    let (mut wal, _) = install::wal(&disk, 1);
    let persist = |entries| {
        [Persist {
            id: PersistId(1),
            hard_state: Some(HardState {
                term: Term(TERM),
                vote: None,
            }),
            entries,
        }]
    };
    wal.append(&persist(Vec::new())).unwrap();
    if base > 0 {
        wal.save_base(&snapshot_at(new, base).1).unwrap();
    }
    let entries = log(new, LOGGED).split_off(base as usize);
    wal.append(&persist(entries)).unwrap();
    wal.sync().unwrap();
    wal.note_idle().unwrap();
    drop(install::state(&disk, new, APPLIED));
    disk.sync_dir(HISTORY_DIR).unwrap();
    disk
}

/// Opens a member's directory as a start does.
pub fn start(disk: &SimDisk, new: &NewMember, incarnation: u64) -> (Wal, Store, Restored) {
    try_start(disk, new, incarnation).unwrap()
}

fn try_start(disk: &SimDisk, new: &NewMember, incarnation: u64) -> Option<(Wal, Store, Restored)> {
    let directory = Directory {
        disk: disk.door(),
        identity: Identity {
            cluster_uuid: new.cluster.uuid,
            cluster_id: new.cluster.id,
            member_id: MemberId(new.member_id),
            directory_id: [1; 16],
            incarnation,
            removed: false,
            stale: false,
            epoch: new.epoch,
            recovering: false,
            feature_level: FeatureLevel::FIRST,
        },
        peers: KnownPeers {
            has_seeds: true,
            ..KnownPeers::default()
        },
    };
    let mut log_options = directory.log_options();
    log_options.segment_bytes = 64 << 10;
    let log = directory.examine_log(log_options);
    let opened = log.and_then(|log| directory.open(log, &disk.door(), options()));
    match opened {
        Err(_) if disk.has_failed() => None,
        opened => Some(opened.unwrap()),
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Lost {
    Log,
    State,
}

/// Starts a member, and returns its last applied entry and the repair that it needs.
fn outcome(disk: &SimDisk, new: &NewMember, incarnation: u64) -> (u64, Option<Lost>) {
    let (_, store, restored) = start(disk, new, incarnation);
    let lost = restored.repair.map(|it| {
        if it.state_is_lost {
            Lost::State
        } else {
            Lost::Log
        }
    });
    (store.applied().index.0, lost)
}

/// Returns the contents of the revision log segments whose paths start with `prefix`.
pub fn segments(disk: &SimDisk, prefix: &str) -> BTreeSet<Vec<u8>> {
    let mut files = disk.files();
    files.retain(|path| path.starts_with(prefix) && path.ends_with(".rev"));
    files.iter().map(|path| disk.bytes(path)).collect()
}

/// Damages the manifest, or undoes that damage.
pub fn flip_manifest(disk: &SimDisk) {
    disk.flip(MANIFEST, 20, 0);
}

/// Damages the header of the oldest write-ahead log segment, which records where the log starts.
fn lose_log_start(disk: &SimDisk) {
    for path in disk.files().iter().filter(|path| path.ends_with(".wal")) {
        disk.flip(path, 20, 0);
    }
}

/// Moves the revision log aside and creates an empty one, as version 0.2.0 does.
fn set_aside_as_released(disk: &SimDisk) {
    disk.rename(HISTORY_DIR, "history.damaged").unwrap();
    drop(Store::open(disk.door(), HISTORY_DIR, options()).unwrap());
}

#[test]
fn f05_all_members_keep_their_state_after_their_thin_pool_was_full() {
    let one_segment = Options {
        segment_bytes: 1 << 20,
        ..options()
    };
    for number in 0..3 {
        let new = member_at([1, 2, 3], number);
        let disk = stopped(&new, TRIMMED);
        let (mut store, _) = Store::open(disk.door(), HISTORY_DIR, one_segment).unwrap();
        for entry in &log(&new, LOGGED)[APPLIED as usize..] {
            store.replay(entry).unwrap();
        }
        store.end_batch();
        disk.inject(Fault::PoolIsFull);
        assert!(store.log().flush_all().unwrap_err().is_fatal());
        drop(store);

        let (_, mut store, restored) = start(&disk, &new, 2);
        assert_eq!((restored.applied.0, restored.repair), (APPLIED, None));
        for entry in &restored.entries[(APPLIED - TRIMMED) as usize..] {
            store.replay(entry).unwrap();
        }
        assert_eq!(store.digest(), snapshot_at(&new, LOGGED).2);
    }
}

#[test]
fn damaged_revision_log_stays_in_place_and_is_used_once_it_is_intact() {
    let new = member();
    let disk = stopped(&new, TRIMMED);
    let before = segments(&disk, "history/");
    flip_manifest(&disk);
    for incarnation in 2..5 {
        assert_eq!(outcome(&disk, &new, incarnation), (0, Some(Lost::State)));
        assert!(segments(&disk, "history/") == before, "{:?}", disk.files());
    }
    flip_manifest(&disk);
    assert_eq!(outcome(&disk, &new, 5), (APPLIED, None));
}

#[test]
fn unknown_start_of_the_wal_is_not_mistaken_for_its_first_entry() {
    let new = member();
    let disk = stopped(&new, TRIMMED);
    let before = segments(&disk, "history/");
    lose_log_start(&disk);
    flip_manifest(&disk);
    for incarnation in 2..5 {
        assert_eq!(outcome(&disk, &new, incarnation), (0, Some(Lost::State)));
        assert!(segments(&disk, "history/") == before, "{:?}", disk.files());
    }
    flip_manifest(&disk);
    assert_eq!(outcome(&disk, &new, 5), (APPLIED, Some(Lost::Log)));
}

#[test]
fn intact_log_that_a_released_version_set_aside_returns_despite_crashes() {
    let new = member();
    for repair in [None, Some(Lost::Log)] {
        let original = stopped(&new, TRIMMED);
        set_aside_as_released(&original);
        if repair.is_some() {
            lose_log_start(&original);
        }
        let before = segments(&original, "history.damaged/");
        for operations in 0.. {
            let disk = original.fork(operations);
            disk.stop_after(operations);
            let has_started = try_start(&disk, &new, 2).is_some();
            for disk in disk.crash_states(4) {
                assert_eq!(outcome(&disk, &new, 3), (APPLIED, repair), "{operations}");
                assert!(segments(&disk, "history/") == before, "{operations}");
            }
            if has_started {
                break;
            }
        }
    }
}

#[test]
fn damaged_log_that_a_released_version_set_aside_is_kept() {
    let new = member();
    let disk = stopped(&new, TRIMMED);
    let before = segments(&disk, "history/");
    lose_log_start(&disk);
    flip_manifest(&disk);
    set_aside_as_released(&disk);
    for incarnation in 2..4 {
        drop(start(&disk, &new, incarnation));
        let kept = segments(&disk, "history.damaged/");
        assert!(kept == before, "{:?}", disk.files());
    }
}

#[test]
fn rebuilding_from_the_wal_keeps_every_damaged_log() {
    let new = member();
    let disk = stopped(&new, 0);
    let mut damaged = BTreeSet::new();
    for incarnation in 2..5 {
        damaged.extend(segments(&disk, "history/"));
        flip_manifest(&disk);
        let (_, mut store, restored) = start(&disk, &new, incarnation);
        assert_eq!((restored.applied.0, restored.repair), (0, None));
        for entry in &restored.entries[..incarnation as usize] {
            store.replay(entry).unwrap();
        }
        store.end_batch();
        store.log().flush_all().unwrap();
        drop(store);
        disk.lose_power(Loss::Unsynced);
        let kept = segments(&disk, "history.damaged");
        assert!(kept == damaged, "{:?}", disk.files());
    }
    // The rebuilt log is intact, but far from complete.
    assert_eq!(outcome(&disk, &new, 5), (4, None));
    assert!(segments(&disk, "history.damaged") == damaged);
}

#[test]
fn revision_log_is_not_truncated_before_the_start_of_the_wal() {
    let new = member();
    let last = APPLIED + 1;
    let disk = stopped(&new, last);
    let (mut store, _) = Store::open(disk.door(), HISTORY_DIR, options()).unwrap();
    store.replay(&log(&new, last).pop().unwrap()).unwrap();
    store.end_batch();
    store.log().flush_all().unwrap();
    drop(store);
    // Without the watermark, nothing in the revision log proves that its last batch was synced.
    disk.remove_file("history/WATERMARK");
    disk.remove_file("history/WATERMARK.copy");
    let active = disk
        .files()
        .into_iter()
        .rfind(|path| path.ends_with(".rev"));
    let active = active.unwrap();
    let offset = disk.bytes(&active).len() - 100;
    disk.flip(&active, offset, 0);
    assert_eq!(outcome(&disk, &new, 2), (0, Some(Lost::State)));
    disk.flip(&active, offset, 0);
    assert_eq!(outcome(&disk, &new, 3), (last, None));
}

#[test]
fn f10_damaged_wal_starts_after_the_state_or_keeps_its_entries() {
    let new = member();
    // (damaged entry, start of the log, its last intact entry)
    for (damaged, base, last) in [
        (15, APPLIED, APPLIED),
        (20, APPLIED, APPLIED),
        (40, TRIMMED, 39),
    ] {
        let disk = stopped(&new, TRIMMED);
        let path = "wal/00000002.wal";
        let value = disk
            .bytes(path)
            .windows(100)
            .position(|it| it == [damaged; 100]);
        disk.flip(path, value.unwrap() + 50, 0);
        for incarnation in 2..5 {
            let (wal, _, restored) = start(&disk, &new, incarnation);
            assert_eq!(restored.snapshot, snapshot_at(&new, base).1);
            assert_eq!((wal.last().index.0, restored.applied.0), (last, APPLIED));
            assert!(restored.commit.0 <= APPLIED);
            assert_eq!(restored.repair.unwrap().end.unwrap().index.0, LOGGED);
        }
    }
}

#[test]
fn damaged_replacement_is_kept_and_an_empty_one_is_created() {
    let new = member();
    let disk = stopped(&new, TRIMMED);
    let before = segments(&disk, "history/");
    flip_manifest(&disk);
    disk.rename(HISTORY_DIR, "history.new").unwrap();
    assert_eq!(outcome(&disk, &new, 2), (0, Some(Lost::State)));
    assert!(segments(&disk, "history.damaged/") == before);
}
