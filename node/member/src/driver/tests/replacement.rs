//! Tests how a damaged revision log is replaced, and when it is deleted.

use super::install::{
    LEADER, NEW, TERM, arrived_at, driver, hear_leader, install_whole, member, snapshot_at,
};
use crate::core::input::Input;
use crate::driver::Driver;
use crate::driver::history::{HISTORY_DIR, leftovers};
use crate::lifecycle::tests::{LOGGED, TRIMMED, flip_manifest, segments, start, stopped};
use crate::peer::PeerMessage;
use quorate_base::env::Disk;
use quorate_base::env::sim::SimDisk;
use quorate_raft::{Envelope, LogIndex, Message, Term};
use std::collections::BTreeSet;

/// Runs the event loop until it has nothing left to do.
fn settle(driver: &mut Driver) {
    while driver.turn(&mut Vec::new()).unwrap() {}
}

/// Lets the member apply its log up to `commit`.
fn apply(driver: &mut Driver, commit: u64) {
    let heartbeat = Envelope {
        from: LEADER,
        to: driver.core.id(),
        term: Term(TERM),
        message: Message::Heartbeat {
            commit: LogIndex(commit),
            round: 1,
        },
    };
    driver.core.input(Input::Messages {
        from: LEADER,
        messages: vec![PeerMessage::Raft(heartbeat)],
    });
    settle(driver);
    assert_eq!(driver.core.applied().index, LogIndex(commit));
}

/// Makes the applied state durable, and runs the event loop.
fn sync(driver: &mut Driver) {
    driver.core.store().log().flush_all().unwrap();
    settle(driver);
}

/// Returns the disk of a member that needs a snapshot, and the segments of its damaged log.
fn damaged() -> (SimDisk, BTreeSet<Vec<u8>>) {
    let disk = stopped(&member(), TRIMMED);
    flip_manifest(&disk);
    let before = segments(&disk, "history/");
    (disk, before)
}

#[test]
fn damaged_log_is_deleted_only_when_the_rebuilt_one_is_complete_and_durable() {
    let new = member();
    let disk = stopped(&new, 0);
    disk.create_dir("history.damaged.mine").unwrap();
    flip_manifest(&disk);
    let before = segments(&disk, "history/");
    let mut driver = driver(&disk, &new);
    apply(&mut driver, LOGGED - 1);
    sync(&mut driver);
    assert!(segments(&disk, "history.damaged/") == before, "incomplete");
    apply(&mut driver, LOGGED);
    assert!(segments(&disk, "history.damaged/") == before, "not synced");
    sync(&mut driver);
    assert!(!disk.exists("history.damaged").unwrap());
    assert!(disk.exists("history.damaged.mine").unwrap());
}

#[test]
fn damaged_log_is_kept_after_a_snapshot_that_may_lack_its_last_entries() {
    let new = member();
    let (disk, before) = damaged();
    let mut driver = driver(&disk, &new);
    hear_leader(&mut driver);
    let (snapshot, meta, digest) = snapshot_at(&new, LOGGED - 5);
    let arrived = arrived_at(&driver, &snapshot, &meta);
    assert!(segments(&disk, "history/") == before);
    install_whole(&mut driver, arrived).unwrap();
    sync(&mut driver);
    assert_eq!(driver.core.store().digest(), digest);
    assert_eq!(driver.shared.history_dir(), HISTORY_DIR);
    assert_eq!(leftovers(&disk).unwrap(), ["history.damaged"]);
    assert!(segments(&disk, "history.damaged/") == before);
}

#[test]
fn d03_crash_during_a_replacement_loses_neither_the_old_log_nor_the_snapshot() {
    let new = member();
    let (original, before) = damaged();
    let (snapshot, meta, digest) = snapshot_at(&new, NEW);
    let mut outcomes = BTreeSet::new();
    for operations in 0.. {
        let disk = original.fork(operations);
        let mut driver = driver(&disk, &new);
        hear_leader(&mut driver);
        let arrived = arrived_at(&driver, &snapshot, &meta);
        disk.stop_after(operations);
        drop(install_whole(&mut driver, arrived));
        let is_interrupted = disk.has_failed();
        drop(driver);
        for disk in disk.crash_states(3) {
            let (_, store, restored) = start(&disk, &new, 3);
            assert!(
                segments(&disk, "history").is_superset(&before),
                "{operations}"
            );
            let is_replaced = restored.repair.as_ref().is_none_or(|it| !it.state_is_lost);
            if is_replaced {
                assert_eq!(store.digest(), digest, "{operations}");
            } else {
                assert!(is_interrupted);
                assert!(segments(&disk, "history/") == before, "{operations}");
            }
            outcomes.insert(is_replaced);
        }
        if !is_interrupted {
            break;
        }
    }
    assert_eq!(outcomes.len(), 2);
}

#[test]
fn failed_installation_leaves_the_damaged_log_in_place_for_the_next_attempt() {
    let new = member();
    let (disk, before) = damaged();
    let mut driver = driver(&disk, &new);
    hear_leader(&mut driver);
    let (snapshot, meta, digest) = snapshot_at(&new, NEW);
    let arrived = arrived_at(&driver, &snapshot, &meta);
    let part = disk.files().into_iter().find(|it| it.ends_with(".part"));
    disk.remove_file(&part.unwrap());
    install_whole(&mut driver, arrived).unwrap();
    assert_eq!(driver.core.applied().index, LogIndex(0));
    assert!(segments(&disk, "history/") == before);

    let arrived = arrived_at(&driver, &snapshot, &meta);
    install_whole(&mut driver, arrived).unwrap();
    assert_eq!(driver.core.store().digest(), digest);
}
