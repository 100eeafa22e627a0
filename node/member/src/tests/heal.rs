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
    let entries = fs::read_dir(cluster.dir(slot).join("history")).unwrap();
    let segments = entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "rev"))
        .map(|path| (fs::metadata(&path).unwrap().len(), path));
    let (len, path) = segments.max().unwrap();
    let file = OpenOptions::new().read(true).write(true).open(path);
    let (file, mut byte) = (file.unwrap(), [0]);
    file.read_exact_at(&mut byte, len / 8).unwrap();
    file.write_all_at(&[byte[0] ^ 0x10], len / 8).unwrap();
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
    cluster.put(1, "after", "y");
    assert_eq!(cluster.get(1, "before").as_deref(), Some("x"));
    assert_eq!(cluster.get(1, "after").as_deref(), Some("y"));
    assert_eq!(cluster.handle(1).status().role, Role::Leader);
}
