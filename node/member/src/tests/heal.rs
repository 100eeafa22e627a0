//! Tests damage to the revision log of running members.
//!
//! The damage must be detected without a client read, and repaired automatically without losing
//! quorum.

use super::cluster::TestCluster;
use crate::{AdminError, Role};
use quorate_kv::Revision;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;

const REPLACED: &str = "quorate_history_replaced_total";
const DAMAGED: &str = "quorate_history_damaged";

/// Starts a cluster of `members`. All but the first receive their revision log as a snapshot, so it
/// has sealed segments.
fn with_sealed_histories(members: usize) -> TestCluster {
    let mut cluster = TestCluster::bootstrapped();
    cluster.put_large(0);
    for slot in 1..members {
        cluster.grow(slot);
    }
    cluster
}

/// Flips one bit in the largest segment of a member's history, in place, as a disk does.
fn rot(cluster: &TestCluster, slot: usize) {
    rot_at(cluster, slot, 1);
}

fn rot_at(cluster: &TestCluster, slot: usize, eighths: u64) {
    let entries = fs::read_dir(cluster.dir(slot).join("history")).unwrap();
    let segments = entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "rev"))
        .map(|path| (fs::metadata(&path).unwrap().len(), path));
    let (len, path) = segments.max().unwrap();
    let file = OpenOptions::new().read(true).write(true).open(path);
    let file = file.unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, len / 8 * eighths).unwrap();
    file.write_all_at(&[byte[0] ^ 0x10], len / 8 * eighths)
        .unwrap();
}

/// Makes a member the leader, however many elections that takes.
fn lead(cluster: &TestCluster, slot: usize) {
    let id = cluster.id(slot);
    cluster.wait_long_for("leadership to move", || {
        let leader = cluster.await_leader();
        let moved = cluster.block_on(cluster.handle(leader).transfer_leader(Some(id)));
        match moved {
            Ok(to) => to == id,
            Err(
                AdminError::TransferTimeout | AdminError::ChangePending | AdminError::NotLeader,
            ) => false,
            Err(other) => panic!("{other}"),
        }
    });
}

/// Reads every value that a member stores.
fn read_all(cluster: &TestCluster, slot: usize) -> Result<u32, quorate_kv::Error> {
    let reader = cluster.handle(slot).reader().unwrap();
    reader.hash_kv(Revision(0)).map(|read| read.hash)
}

#[test]
fn f10_bit_rot_in_a_sealed_segment_is_repaired_without_a_client_read() {
    let mut cluster = with_sealed_histories(3);
    lead(&cluster, 0);
    cluster.stop(2);
    rot(&cluster, 2);
    cluster.start(2);
    cluster.wait_long_for("the history to be replaced", || {
        cluster.series(2, REPLACED) >= 1.0
    });
    assert!(cluster.series(2, DAMAGED) < 1.0);
    assert!(cluster.handle(2).reader().unwrap().damage().is_none());
    assert_eq!(cluster.hash(2), cluster.hash(0));
    // The repaired member accepts new writes, and keeps them across a restart.
    cluster.put(2, "after", "x");
    cluster.kill(2);
    cluster.start(2);
    cluster.await_whole(2);
    assert_eq!(cluster.hash(2), cluster.hash(0), "after a restart");
}

#[test]
fn f10_leader_that_finds_damage_gets_its_revision_log_replaced() {
    let cluster = with_sealed_histories(3);
    lead(&cluster, 1);
    rot(&cluster, 1);
    assert!(read_all(&cluster, 1).is_err(), "no wrong value is served");
    cluster.wait_long_for("the history to be replaced", || {
        cluster.series(1, REPLACED) >= 1.0
    });
    assert_eq!(cluster.hash(1), cluster.hash(0));
}

#[test]
fn n6_sole_voter_serves_intact_data_and_reports_the_damage() {
    let cluster = with_sealed_histories(2);
    lead(&cluster, 1);
    let expected = Some(cluster.membership(1).index);
    let handle = cluster.handle(1);
    let alone = cluster.block_on(handle.member_remove(cluster.id(0), expected));
    assert_eq!(alone.unwrap().members.len(), 1);
    cluster.put(1, "before", "x");
    rot(&cluster, 1);
    assert!(read_all(&cluster, 1).is_err());
    cluster.wait_for("the metric to tell", || cluster.series(1, DAMAGED) >= 1.0);
    let damage = cluster.handle(1).reader().unwrap().damage().unwrap();
    assert!(damage.contains(".rev is damaged at byte"), "{damage}");
    // This would block every later write if it were committed.
    let compare = quorate_kv::Compare {
        interval: quorate_kv::Interval::From("large".into()),
        target: quorate_kv::CompareTarget::Value("".into()),
        result: quorate_kv::CompareResult::NotEqual,
    };
    let txn = quorate_kv::Txn {
        compare: vec![compare],
        success: Vec::new(),
        failure: Vec::new(),
    };
    rot_at(&cluster, 1, 7);
    let rejected = cluster.block_on(handle.propose(quorate_kv::Op::Txn(txn)));
    assert!(matches!(rejected, Err(crate::RequestError::Repairing)));
    cluster.put(1, "after", "y");
    assert_eq!(cluster.get(1, "before").as_deref(), Some("x"));
    assert_eq!(cluster.get(1, "after").as_deref(), Some("y"));
    assert_eq!(cluster.handle(1).status().role, Role::Leader);
}

/// Flips a bit in the stored copy of `value`, in the subdirectory `log` of a member.
fn rot_value(cluster: &TestCluster, slot: usize, log: &str, value: &str) {
    cluster.wait_long_for("the value to reach the disk", || {
        let mut files = fs::read_dir(cluster.dir(slot).join(log)).unwrap();
        files.any(|entry| {
            let path = entry.unwrap().path();
            let bytes = fs::read(&path).unwrap_or_default();
            let found = bytes
                .windows(value.len())
                .take(1 << 20)
                .position(|it| it == value.as_bytes());
            found.is_some_and(|at| {
                let file = OpenOptions::new().write(true).open(path).unwrap();
                file.write_all_at(&[bytes[at] ^ 1], at as u64).is_ok()
            })
        })
    });
}

const VALUES: [&str; 3] = ["first-value", "second-value", "third-value"];

fn with_three_values() -> TestCluster {
    let cluster = TestCluster::of_static(3);
    for (key, value) in ["a", "b", "c"].into_iter().zip(VALUES) {
        cluster.wait_long_for("a write", || cluster.try_put(0, key, value));
    }
    (0..3).for_each(|slot| drop(cluster.current_value(slot, "absent")));
    cluster
}

fn assert_recovers(cluster: &TestCluster) {
    cluster.wait_long_for("every member to be intact", || {
        (0..3).map(|slot| cluster.handle(slot)).all(|handle| {
            let reader = handle.reader();
            reader.is_some_and(|it| it.hash_kv(Revision(0)).is_ok()) && handle.damage().is_none()
        })
    });
    for (slot, key) in ["a", "b", "c"].into_iter().enumerate() {
        cluster.wait_long_for("a write", || cluster.try_put(slot, "after", "x"));
        assert_eq!(cluster.current_value(slot, key).unwrap(), VALUES[slot]);
    }
}

#[test]
fn n5_cluster_starts_although_every_member_has_lost_another_entry() {
    for logs in [&["wal"][..], &["wal", "history"]] {
        let mut cluster = with_three_values();
        for (slot, value) in VALUES.into_iter().enumerate() {
            cluster.stop(slot);
            logs.iter()
                .for_each(|log| rot_value(&cluster, slot, log, value));
        }
        (0..3).for_each(|slot| cluster.start(slot));
        assert_recovers(&cluster);
    }
}

#[test]
fn n5_running_members_rebuild_their_damaged_active_segments() {
    let mut cluster = with_three_values();
    // After a restart, the values are read from the disk.
    (0..3).for_each(|slot| cluster.stop(slot));
    (0..3).for_each(|slot| cluster.start(slot));
    for (slot, value) in VALUES.into_iter().enumerate() {
        cluster.await_whole(slot);
        rot_value(&cluster, slot, "history", value);
    }
    assert_recovers(&cluster);
    assert!((0..3).all(|slot| cluster.series(slot, REPLACED) >= 1.0));
}

#[test]
fn n6_members_name_an_entry_that_all_have_lost_and_keep_their_files() {
    let mut cluster = with_three_values();
    for slot in 0..3 {
        cluster.stop(slot);
        rot_value(&cluster, slot, "wal", VALUES[1]);
        rot_value(&cluster, slot, "history", VALUES[1]);
    }
    (0..3).for_each(|slot| cluster.start(slot));
    for slot in 0..3 {
        cluster.wait_long_for("the report", || {
            let damage = cluster.handle(slot).damage();
            damage.is_some_and(|it| it.report.matches("has no intact copy").count() == 2)
        });
        assert!(cluster.handle(slot).reader().is_none());
        // This finds the value in the discarded segment.
        rot_value(&cluster, slot, "", VALUES[2]);
    }
}

#[test]
fn n5_sole_voter_takes_a_damaged_value_from_its_wal() {
    let mut cluster = TestCluster::bootstrapped();
    let limits = crate::Limits {
        segment_bytes: 1,
        ..crate::Limits::default()
    };
    cluster.limit(0, limits);
    cluster.await_leader();
    cluster.put(0, "a", VALUES[0]);
    cluster.stop(0);
    rot_value(&cluster, 0, "history", VALUES[0]);
    cluster.start(0);
    cluster.wait_long_for("the repair", || cluster.series(0, REPLACED) >= 1.0);
    assert_eq!(cluster.current_value(0, "a").unwrap(), VALUES[0]);
}
