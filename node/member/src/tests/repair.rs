//! Tests members that have lost part of their write-ahead log or revision log.
//!
//! With other voters, they are repaired automatically. A sole voter uses the copies in its own
//! directory, or else exits and changes nothing.

use super::cluster::TestCluster;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

type Harm = fn(&Path);

/// Returns the path of the write-ahead log segment that is currently being written.
fn newest(dir: &Path) -> PathBuf {
    segments(dir).pop().unwrap()
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    files(&dir.join("wal"), "wal")
}

/// The oldest segment of the history.
fn history(dir: &Path) -> PathBuf {
    files(&dir.join("history"), "rev").remove(0)
}

fn files(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == ending))
        .collect();
    found.sort();
    found
}

fn cut(path: &Path, length: u64) {
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(length).unwrap();
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 0x40;
    fs::write(path, bytes).unwrap();
}

/// Flips a bit in the first occurrence of `key`.
fn flip_key(path: &Path, key: &str) {
    let bytes = fs::read(path).unwrap();
    let at = bytes.windows(key.len()).position(|it| it == key.as_bytes());
    flip(path, at.unwrap());
}

/// Kinds of damage that lose entries which were synced and acknowledged.
const LOG_DAMAGE: &[(&str, Harm)] = &[
    ("a flipped bit", |dir| flip(&newest(dir), 4096 + 300)),
    ("a damaged header", |dir| flip(&newest(dir), 3)),
    ("cut in the middle", |dir| cut(&newest(dir), 4096 + 900)),
    ("emptied", |dir| cut(&newest(dir), 0)),
    ("the only segment gone", |dir| {
        fs::remove_file(newest(dir)).unwrap();
    }),
    ("log damaged, history gone", |dir| {
        cut(&newest(dir), 0);
        fs::remove_dir_all(dir.join("history")).unwrap();
    }),
    ("log damaged, history damaged", |dir| {
        flip(&newest(dir), 4096 + 300);
        flip(&history(dir), 100);
    }),
];

/// Kinds of damage that lose durable data of the state machine.
const HISTORY_DAMAGE: &[(&str, Harm)] = &[
    ("manifest damaged", |dir| {
        flip(&dir.join("history/MANIFEST"), 20);
        flip(&dir.join("history/MANIFEST.copy"), 20);
    }),
    ("manifest gone", |dir| {
        fs::remove_file(dir.join("history/MANIFEST")).unwrap();
    }),
    ("directory gone", |dir| {
        fs::remove_dir_all(dir.join("history")).unwrap();
    }),
    ("first segment damaged", |dir| {
        flip(&history(dir), 100);
    }),
    ("first segment gone", |dir| {
        fs::remove_file(history(dir)).unwrap();
    }),
    ("first segment cut", |dir| {
        cut(&history(dir), 90);
    }),
];

/// Writes a key, and retries through any election.
fn put(cluster: &TestCluster, slot: usize, key: &str) {
    cluster.wait_long_for("a write", || cluster.try_put(slot, key, "x"));
}

/// Waits until a member's first log segment is deleted. It keeps writing, which triggers that.
fn await_release(cluster: &TestCluster, slot: usize) {
    let dir = cluster.dir(slot);
    cluster.wait_long_for("the log to be released", || {
        put(cluster, slot, "tick");
        !segments(&dir)
            .iter()
            .any(|path| path.ends_with("00000001.wal"))
    });
}

/// Waits until a member has deleted everything that a repair of its revision log has left behind.
fn await_one_revision_log(cluster: &TestCluster, slot: usize) {
    cluster.wait_long_for("the old revision logs to be deleted", || {
        let entries = fs::read_dir(cluster.dir(slot)).unwrap();
        let mut names = entries.map(|entry| entry.unwrap().file_name());
        !names.any(|name| name.to_string_lossy().starts_with("history."))
    });
}

/// Stops a follower gracefully, damages its directory, restarts it, and kills another member. Later
/// acknowledgments then depend on the repaired member.
fn repairs_itself(cluster: &mut TestCluster, what: &str, harm: Harm, round: usize) {
    let leader = cluster.await_leader();
    let victim = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    put(cluster, leader, &format!("before-{round}"));
    cluster.current_value(victim, &format!("before-{round}"));
    cluster.stop(victim);
    harm(&cluster.dir(victim));
    put(cluster, leader, &format!("meanwhile-{round}"));
    cluster.start(victim);
    cluster.await_whole(victim);
    cluster.kill(other);
    put(cluster, victim, &format!("after-{round}"));
    for key in ["before", "meanwhile", "after"] {
        let key = format!("{key}-{round}");
        assert_eq!(
            cluster.current_value(victim, &key).as_deref(),
            Some("x"),
            "{what}: {key}"
        );
    }
    // The repair is durable, and leaves nothing behind.
    cluster.kill(victim);
    cluster.start(victim);
    cluster.await_whole(victim);
    await_one_revision_log(cluster, victim);
    let key = format!("after-{round}");
    assert_eq!(
        cluster.current_value(victim, &key).as_deref(),
        Some("x"),
        "{what}"
    );
    cluster.start(other);
    cluster.await_leader();
    let digests: Vec<u32> = (0..3).map(|slot| cluster.hash(slot)).collect();
    assert!(
        digests.iter().all(|digest| *digest == digests[0]),
        "{what}: {digests:x?}"
    );
}

#[test]
fn f10_member_with_a_damaged_log_is_repaired_by_the_leader() {
    let mut cluster = TestCluster::of_static(3);
    cluster.put_many(0, 50);
    for (round, (what, harm)) in LOG_DAMAGE.iter().enumerate() {
        repairs_itself(&mut cluster, what, *harm, round);
    }
}

#[test]
fn f10_damaged_revision_log_is_rebuilt_from_the_wal() {
    let mut cluster = TestCluster::of_static(3);
    cluster.put_many(0, 50);
    for (round, (what, harm)) in HISTORY_DAMAGE.iter().enumerate() {
        repairs_itself(&mut cluster, what, *harm, round);
    }
}

#[test]
fn f10_member_with_damaged_revision_log_and_trimmed_wal_gets_a_snapshot() {
    let mut cluster = TestCluster::of_static(3);
    let some = [HISTORY_DAMAGE[2], LOG_DAMAGE[0], LOG_DAMAGE[6]];
    for (round, (what, harm)) in some.iter().enumerate() {
        // Write more than is kept for followers that lag, until the log on disk is released too.
        let leader = cluster.await_leader();
        let victim = (leader + 1) % 3;
        cluster.put_large(leader);
        await_release(&cluster, victim);
        repairs_itself(&mut cluster, what, *harm, round);
    }
}

#[test]
fn cluster_returns_after_a_released_version_set_every_revision_log_aside() {
    let mut cluster = TestCluster::of_static(3);
    let leader = cluster.await_leader();
    put(&cluster, leader, "early");
    cluster.put_large(leader);
    (0..3).for_each(|slot| await_release(&cluster, slot));
    for slot in 0..3 {
        cluster.stop(slot);
        let dir = cluster.dir(slot);
        fs::rename(dir.join("history"), dir.join("history.damaged")).unwrap();
    }
    (0..3).for_each(|slot| cluster.start(slot));
    cluster.await_leader();
    for slot in 0..3 {
        assert_eq!(cluster.current_value(slot, "early").as_deref(), Some("x"));
        await_one_revision_log(&cluster, slot);
    }
}

#[test]
fn quorum_recovery_rejects_a_revision_log_that_a_start_would_reject() {
    let mut cluster = TestCluster::bootstrapped();
    cluster.put_large(0);
    await_release(&cluster, 0);
    let cluster_uuid = cluster.handle(0).status().cluster_uuid.unwrap();
    cluster.stop(0);
    // The membership is still readable, but synced data is missing.
    cut(&history(&cluster.dir(0)), 90);
    cluster.tell_epoch(0, 2);
    cluster.start(0);
    cluster.await_phase(0, crate::Phase::Fenced);
    let recover = crate::types::Recover {
        cluster_uuid,
        epoch: 2,
        quarantine: None,
    };
    let rejected = cluster.block_on(cluster.handle(0).recover(recover));
    let text = rejected.unwrap_err().to_string();
    assert!(text.contains("its revision log is damaged"), "{text}");
}

/// Returns every file with its contents, except the lock and identity files, which each start
/// changes.
fn tree(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            found.extend(tree(&path));
        } else if name != "lock" && !name.starts_with("identity") {
            found.insert(path.clone(), fs::read(&path).unwrap());
        }
    }
    found
}

#[test]
fn n6_a_single_voter_with_a_damaged_log_halts_and_touches_nothing() {
    // The state contains the entry with the flipped bit, and a lost header names no entry.
    for (what, harm) in &LOG_DAMAGE[2..] {
        let mut cluster = TestCluster::bootstrapped();
        for key in 0..20 {
            cluster.put(0, &format!("key-{key}"), "x");
        }
        cluster.stop(0);
        harm(&cluster.dir(0));
        let before = tree(&cluster.dir(0));
        for _ in 0..2 {
            let error = cluster.start_and_fail(0);
            assert!(error.is_refusal(), "{what}: {error}");
            let text = error.to_string();
            for part in ["only voter", ".wal", "backup", "was not changed"] {
                assert!(text.contains(part), "{what}: {part} in {text}");
            }
            assert_eq!(tree(&cluster.dir(0)), before, "{what}");
        }
    }
}

#[test]
fn sole_voter_with_every_record_starts_and_can_begin_an_epoch() {
    let in_both: (&str, Harm) = ("an early entry and a late record", |dir| {
        flip_key(&newest(dir), "early");
        flip_key(&history(dir), "many-49");
    });
    let harms = [LOG_DAMAGE[0], LOG_DAMAGE[1], HISTORY_DAMAGE[1], in_both];
    for ((what, harm), is_recovery) in harms.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut cluster = TestCluster::bootstrapped();
        cluster.put(0, "early", "x");
        cluster.put_many(0, 50);
        let cluster_uuid = cluster.handle(0).status().cluster_uuid.unwrap();
        cluster.stop(0);
        harm(&cluster.dir(0));

        if is_recovery {
            cluster.tell_epoch(0, 2);
        }
        cluster.start(0);
        if is_recovery {
            cluster.await_phase(0, crate::Phase::Fenced);
            let recover = crate::types::Recover {
                cluster_uuid,
                epoch: 2,
                quarantine: None,
            };
            cluster
                .block_on(cluster.handle(0).recover(recover))
                .unwrap();
        }

        cluster.await_whole(0);
        for key in ["early", "many-49"] {
            let value = cluster.current_value(0, key);
            assert_eq!(value.as_deref(), Some("x"), "{what}: {key}");
        }
    }
}

#[test]
fn n5_members_repair_each_other_although_the_damage_hides_their_addition() {
    let mut cluster = TestCluster::managed(3).bootstrap();
    cluster.put_many(0, 30);
    (1..3).for_each(|slot| cluster.grow(slot));
    put(&cluster, 0, "last");
    (0..3).for_each(|slot| _ = cluster.current_value(slot, "last"));

    (0..3).for_each(|slot| cluster.stop(slot));
    for slot in 0..3 {
        let dir = cluster.dir(slot);
        let key = format!("many-1{slot}");
        for file in [segments(&dir).remove(0), history(&dir)] {
            flip_key(&file, &key);
        }
    }

    (0..3).for_each(|slot| cluster.start(slot));
    for slot in 0..3 {
        assert_eq!(cluster.current_value(slot, "last").as_deref(), Some("x"));
    }
}

#[test]
fn sole_voter_rebuilds_a_damaged_revision_log_or_exits() {
    for (number, (what, harm)) in HISTORY_DAMAGE.iter().enumerate() {
        let mut cluster = TestCluster::bootstrapped();
        cluster.put_many(0, 50);
        cluster.stop(0);
        harm(&cluster.dir(0));
        cluster.start(0);
        cluster.await_leader();
        assert_eq!(
            cluster.current_value(0, "many-49").as_deref(),
            Some("x"),
            "{what}"
        );
        // A flipped bit in a segment is always repaired, so the segment must be missing.
        if number % 4 != 0 {
            continue;
        }
        // Once the start of the WAL is deleted, the revision log cannot be rebuilt from it.
        cluster.put_large(0);
        await_release(&cluster, 0);
        cluster.stop(0);
        harm(&cluster.dir(0));
        let before = tree(&cluster.dir(0));
        let error = cluster.start_and_fail(0);
        assert!(error.is_refusal(), "{what}: {error}");
        let text = error.to_string();
        assert!(
            text.contains("revision log") && text.contains("backup"),
            "{what}: {text}"
        );
        let after = tree(&cluster.dir(0));
        let in_history = |path: &&PathBuf| path.to_string_lossy().contains("history");
        assert_eq!(
            after
                .iter()
                .filter(|(path, _)| in_history(path))
                .collect::<Vec<_>>(),
            before
                .iter()
                .filter(|(path, _)| in_history(path))
                .collect::<Vec<_>>(),
            "{what}"
        );
    }
}
