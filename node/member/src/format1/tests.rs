//! Migrates a directory that the release of format 1 wrote, on a simulated disk.

use super::{STAGING, migrate};
use crate::{HISTORY_DIR, LifecycleError, WAL_DIR};
use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_base::env::OpenMode;
use quorate_base::env::sim::{Loss, SimDisk, Tape};
use quorate_kv::{Interval, KeyValue, Members, RangeRequest, Store};
use quorate_raft::{Entry, HardState, Payload};
use quorate_storage::revision_log::Options;
use quorate_storage::{DataDir, Identity, PeersSeen, Wal, WalOptions, format};
use quorate_support::fixtures;
use std::path::Path;

/// The small directory of the fixture. Its member was killed during writes.
fn old_disk() -> SimDisk {
    let unpacked = tempfile::tempdir().unwrap();
    fixtures::unpack("format-1", &["small"], unpacked.path()).unwrap();
    let disk = SimDisk::new(1);
    // The capacity determines the segment size of the new log.
    disk.set_capacity(64 << 20);
    load(&disk, &unpacked.path().join("small"), "");
    disk
}

fn load(disk: &SimDisk, from: &Path, dir: &str) {
    let door = disk.door();
    door.create_dir(dir).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        let path = format!("{dir}/{name}").trim_start_matches('/').to_owned();
        if entry.path().is_dir() {
            load(disk, &entry.path(), &path);
        } else if !name.starts_with("spare-") {
            door.open(&path, OpenMode::CreateNew).unwrap();
            disk.overwrite(&path, std::fs::read(entry.path()).unwrap());
        }
    }
    door.sync_dir(dir).unwrap();
}

fn run(disk: &SimDisk) -> Result<(), LifecycleError> {
    migrate(&disk.door(), &mut Tape::new(7))
}

/// The data that a member finds at startup, and its state after it has applied its entire log.
#[derive(Debug, PartialEq)]
struct Contents {
    identity: Identity,
    hard_state: HardState,
    entries: Vec<Entry>,
    replayed: usize,
    keys: Vec<KeyValue>,
    members: Members,
    digest: u64,
}

fn contents(disk: &SimDisk) -> Contents {
    let door = disk.door();
    assert!(!door.exists(STAGING).unwrap());
    let (dir, _) = DataDir::open(door.clone(), &mut Tape::new(8), 1).unwrap();
    PeersSeen::open(door.clone(), dir.directory_id(), true).unwrap();
    let options = WalOptions {
        was_member: true,
        ..WalOptions::new(dir.directory_id(), dir.incarnation())
    };
    let (_, log) = Wal::open(door.clone(), WAL_DIR, options).unwrap();
    let options = Options {
        background: false,
        ..Options::default()
    };
    let (mut store, _) = Store::open(door, HISTORY_DIR, options).unwrap();
    let applied = store.applied().index;
    let pending: Vec<&Entry> = log
        .entries
        .iter()
        .filter(|it| it.id.index > applied)
        .collect();
    for entry in &pending {
        match &entry.payload {
            Payload::Empty => store.apply_empty(entry.id),
            Payload::Command(command) => drop(store.apply(entry.id, command).unwrap()),
            Payload::Membership {
                membership,
                context,
            } => {
                store
                    .apply_membership(entry.id, membership, context)
                    .unwrap();
            }
        }
    }
    store.end_batch();
    let everything = RangeRequest::new(Interval::From([0][..].into()));
    Contents {
        identity: dir.identity().unwrap(),
        hard_state: log.hard_state,
        replayed: pending.len(),
        keys: store.reader().range(&everything).unwrap().kvs,
        members: Members::clone(&store.reader().members()),
        digest: store.digest(),
        entries: log.entries,
    }
}

fn files(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    let names = disk.files().into_iter().filter(|name| name != "lock");
    names
        .map(|name| (name.clone(), disk.bytes(&name)))
        .collect()
}

#[test]
fn replaying_the_migrated_wal_matches_the_migrated_revision_log() {
    let migrated = old_disk();
    let replayed = old_disk();
    replayed.remove_file("history/MANIFEST");
    let [migrated, replayed] = [migrated, replayed].map(|disk| {
        run(&disk).unwrap();
        contents(&disk)
    });
    assert!(migrated.replayed < replayed.replayed && migrated.keys.len() > 10);
    assert_eq!(replayed.replayed, replayed.entries.len());
    assert_eq!(migrated.members.members.len(), 3);
    // The comparison includes the state digest, which must be equal on all members.
    assert_eq!(
        Contents {
            replayed: 0,
            ..migrated
        },
        Contents {
            replayed: 0,
            ..replayed
        }
    );
}

#[test]
fn a_crash_before_any_operation_of_the_migration_loses_nothing() {
    let old = old_disk();
    let whole = old.fork(0);
    let before = whole.operations();
    run(&whole).unwrap();
    let operations = whole.operations() - before;
    let expected = contents(&whole);
    let original = files(&old);
    let mut formats = Vec::new();
    for done in 0..operations {
        let disk = old.fork(done);
        disk.stop_after(done);
        // The result does not matter: the process is about to die.
        let _ = run(&disk);
        assert!(disk.has_stopped(), "after {done} operations");
        match done % 4 {
            0 => disk.kill_process(),
            1 => disk.lose_power(Loss::Unsynced),
            2 => disk.lose_power(Loss::Torn),
            _ => disk.crash(),
        }
        disk.go_on();
        let format = format::detect(&*disk.door());
        if format == Some(1) {
            // The old version can still start. It restores a missing copy of its identity.
            let changed = original
                .iter()
                .filter(|(name, bytes)| !disk.files().contains(name) || disk.bytes(name) != *bytes);
            let changed: Vec<&String> = changed.map(|(name, _)| name).collect();
            assert!(changed.len() <= 1 && changed.iter().all(|name| name.starts_with("identity")));
        }
        formats.push(format);
        run(&disk).unwrap_or_else(|error| panic!("after {done} operations: {error}"));
        assert_eq!(contents(&disk), expected, "after {done} operations");
    }
    formats.dedup();
    assert_eq!((formats[0], formats.last()), (Some(1), Some(&Some(2))));
}

#[test]
fn migration_rejects_a_damaged_directory_and_leaves_it_unchanged() {
    let old = old_disk();
    for (damaged, named) in [
        (
            &[("wal/00000001.wal", 20)][..],
            "write-ahead log is damaged",
        ),
        (&[("wal/00000001.wal", 4200)], "write-ahead log is damaged"),
        (&[("wal/vote", 33), ("wal/vote", 4096 + 33)], "wal/vote"),
        (&[("history/MANIFEST", 20)], "history/MANIFEST"),
        (&[("identity", 50), ("identity.copy", 50)], "identity file"),
    ] {
        let disk = old.fork(0);
        damaged
            .iter()
            .for_each(|(path, at)| disk.flip(path, *at, 0));
        let before = files(&disk);
        let error = run(&disk).unwrap_err();
        assert!(
            error.is_refusal() && error.to_string().contains(named),
            "{error}"
        );
        assert!(files(&disk) == before, "{damaged:?}");
    }
}

#[test]
fn one_damaged_copy_of_the_identity_or_the_vote_is_tolerated() {
    let old = old_disk();
    let whole = old.fork(0);
    run(&whole).unwrap();
    let expected = contents(&whole);
    for (path, at) in [("identity", 50), ("identity.copy", 50), ("wal/vote", 33)] {
        let disk = old.fork(0);
        disk.flip(path, at, 0);
        run(&disk).unwrap();
        assert_eq!(contents(&disk), expected, "{path}");
    }
}

#[test]
fn a_full_disk_leaves_the_old_directory_and_the_next_start_migrates_it() {
    let disk = old_disk();
    let before = files(&disk);
    disk.set_free_bytes(4096);
    assert!(run(&disk).is_err());
    assert!(files(&disk) == before);
    disk.set_capacity(64 << 20);
    run(&disk).unwrap();
    assert_eq!(contents(&disk).members.members.len(), 3);
}

#[test]
fn newer_disk_format_is_left_unchanged_and_the_error_names_both_versions() {
    let disk = old_disk();
    run(&disk).unwrap();
    let name = disk
        .files()
        .into_iter()
        .find(|name| name.starts_with("identity"))
        .unwrap();
    let mut bytes = disk.bytes(&name);
    let end = 16 + quorate_base::codec::u32_at(&bytes, 12) as usize;
    bytes[7] = 6;
    let crc = crc32c_append(crc32c(&bytes[..8]), &bytes[12..end]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    disk.overwrite(&name, bytes);
    let before = disk.digest();
    let error = run(&disk).unwrap_err();
    let text = "has on-disk format 7, and this version of Quorate uses format 6";
    assert!(
        error.is_refusal() && error.to_string().contains(text),
        "{error}"
    );
    assert_eq!(disk.digest(), before);
}
